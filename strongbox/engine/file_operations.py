"""The operation that gives files and folders their content, owner and mode, with its diffs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cache, partial
from itertools import groupby
from pathlib import Path

from pyinfra import host, logger, state
from pyinfra.api.command import (
    StringCommand,
)
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_changes, should_print_changes, show_diff
from strongbox.engine.commands import Commands, merge_commands
from strongbox.engine.current_host import host_error, require_fact
from strongbox.engine.fact_cache import (
    make_probe_query,
    query_uncached,
)
from strongbox.engine.file_commands import (
    create_directory_command,
    merge_file_writes,
    set_owner_and_mode_command,
    write_file_command,
)
from strongbox.engine.file_plan import (
    ManagedDirectory,
    ManagedFile,
    PathChange,
    PathKind,
    PathState,
    PlanError,
    plan_path_changes,
)
from strongbox.engine.host.text_file_probes import read_files_masking_secrets
from strongbox.engine.operations import once_per_run
from strongbox.engine.path_queries import read_cached_paths_or_recheck
from strongbox.operator_io.change import Change
from strongbox.operator_io.mask_secrets import mask_config_secrets

# A run creates this folder with its first change, whichever that is, to record its version.
_STATE_FOLDER = "/etc/strongbox"


def _show_file_diffs(steps: list[PathChange]) -> None:
    changed = {
        step.item: not step.is_new
        for step in steps
        if step.write and isinstance(step.item, ManagedFile)
    }
    readable = [file.path for file, present in changed.items() if present and not file.secret]
    query = make_probe_query(
        read_files_masking_secrets, readable, on_new_host=dict[str, list[str]]()
    )
    old = (
        require_fact(query_uncached(query, host.name), "the files that change") if readable else {}
    )
    for file in changed:
        if file.secret:
            logger.info(f"{host.print_prefix}{file.path}: secret content differs (not shown)")
            continue
        new = mask_config_secrets(file.content).decode(errors="replace").splitlines()
        # Comments that are in strongbox's templates are public, whatever words they have.
        written = file.content.decode(errors="replace").splitlines()
        public = {
            mask_config_secrets(line.encode()).decode(): line
            for line in written
            if line in _read_template_comments()
        }
        before, after = (
            [public.get(line, line) for line in lines] for lines in (old.get(file.path, []), new)
        )
        show_diff(file.path, before, after)


@cache
def _read_template_comments() -> frozenset[str]:
    paths = (it for it in Path(__file__).parents[1].glob("**/templates/*") if it.is_file())
    lines = (line for path in paths for line in path.read_text("utf-8", "replace").splitlines())
    return frozenset(line for line in lines if line.lstrip().startswith("#"))


def _merge_path_changes(steps: Iterable[PathChange]) -> Commands:
    """Yield few commands that make the changes in order, and stop at the first failure."""
    commands = [(step.item.path, _path_change_command(step)) for step in steps]
    for has_stdin, consecutive in groupby(commands, lambda it: bool(it[1].connector_arguments)):
        if has_stdin:
            yield from merge_file_writes(consecutive)
        else:
            yield from merge_commands(command for _, command in consecutive)


@operation()
def ensure_files_and_folders(
    wanted: Sequence[ManagedDirectory | ManagedFile], after: Sequence[str] = ()
) -> Commands:
    """Give files and folders exactly the desired content, owner, group and mode.

    + wanted: the desired paths, each folder before the files in it
    + after: commands that run if anything was changed, such as ``systemctl daemon-reload``
    """
    plan = partial(_plan_after_earlier_steps, wanted)
    try:
        steps = plan(read_cached_paths_or_recheck([item.path for item in wanted], plan))
    except PlanError as error:
        raise host_error(str(error)) from None
    if not steps:
        host.noop("files and folders are up to date")
        return
    for step in steps:
        _predict_path(step.item)
    listed = [it for it in steps if not (it.write and it.item.path == _STATE_FOLDER)]
    report_changes([Change(f"{step.item.path}: {step.reason}") for step in listed])
    if state.config.DIFF and should_print_changes():
        _show_file_diffs(steps)
    yield from _merge_path_changes(steps)
    for command in after:
        yield StringCommand(command)


def _get_predicted_paths() -> dict[str, PathState]:
    """Return what the plan's steps so far leave on the current host; nothing in the execution."""
    return {} if state.is_executing else once_per_run(f"predicted paths of {host.name}", dict)


def _predict_path(item: ManagedDirectory | ManagedFile) -> None:
    """Have the plan's later steps assume that the current host has this file or folder."""
    if isinstance(item, ManagedFile):
        predicted = PathState(PathKind.FILE, item.owner, item.group, item.mode, item.sha256)
    else:
        predicted = PathState(PathKind.DIRECTORY, item.owner, item.group, item.mode)
    _get_predicted_paths()[item.path] = predicted


def is_planned_to_change(path: str) -> bool:
    """Return whether an earlier step of the plan changes a path; False in the execution."""
    return path in _get_predicted_paths()


def _plan_after_earlier_steps(
    desired: Sequence[ManagedDirectory | ManagedFile], observed: Mapping[str, PathState]
) -> list[PathChange]:
    return plan_path_changes(desired, {**observed, **_get_predicted_paths()})


def _path_change_command(step: PathChange) -> StringCommand:
    item = step.item
    if isinstance(item, ManagedFile):
        rewrite = step.write or item.owner != "root"
        return write_file_command(item) if rewrite else set_owner_and_mode_command(item)
    return create_directory_command(item) if step.write else set_owner_and_mode_command(item)
