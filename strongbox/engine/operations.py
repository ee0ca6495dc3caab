"""pyinfra operations that all roles use: managing files, accounts and archives, and making hosts
wait for each other.
"""

from __future__ import annotations

import base64
import difflib
import secrets
import shlex
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from itertools import groupby, islice
from pathlib import Path, PurePosixPath
from typing import Any, TypeVar

from gevent.lock import RLock
from pyinfra import host, inventory, logger, state
from pyinfra.api.command import (
    FileUploadCommand,
    FunctionCommand,
    QuoteString,
    StringCommand,
)
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation
from pyinfra.api.output import format_text
from pyinfra.context import ctx_inventory

from strongbox.engine.approval import record_or_require_approval
from strongbox.engine.fact_cache import (
    HostQuery,
    cached_probe_results,
    clear_fact_cache,
    get_cached_or_query,
    make_probe_query,
    peek_cached_result,
    query_fresh_before_change,
    query_uncached,
)
from strongbox.engine.facts import (
    ExistingAccounts,
    Missing,
    MissingPrerequisites,
    UnavailablePackages,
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
from strongbox.engine.host.path_probes import probe_paths
from strongbox.engine.host.text_file_probes import probe_properties_file, read_files_masking_secrets
from strongbox.engine.run_state import get_connection_state, get_run_state
from strongbox.engine.service_accounts import Account, create_account_command, explain_refusals
from strongbox.operator_io.change import DESTRUCTIVE_MARK, Change
from strongbox.operator_io.mask_secrets import mask_config_secrets
from strongbox.system.archive_spec import ZOOKEEPER, Archive, ArchiveError, verify_local_archive
from strongbox.system.distros import Distro, explain_unsupported_hosts, find_distro

T = TypeVar("T")
Command = StringCommand | FunctionCommand | FileUploadCommand
Commands = Generator[Command, None, None]
# A run creates this folder with its first change, whichever that is, to record its version.
_STATE_FOLDER = "/etc/strongbox"
_MOST_JOINED = 50  # an argument can have at most 128 KiB
# An audit event has the first 300 characters of a command, which begins with the operator's name.
_MOST_PATH_CHARACTERS = 170


def is_host_in_limit(name: str) -> bool:
    """Return whether the run may change a host. It reads all hosts, but ``--limit`` excludes some
    from changes.
    """
    return bool(state.is_host_in_limit(inventory.get_host(name)))


def host_error(reason: str) -> OperationError:
    """Return an error that names the current host. Raising it stops the whole run."""
    return OperationError(f"{host.name}: {reason}")


def require_fact(value: T | None, what: str) -> T:
    """Return a fact's value, or stop the run if it could not be read: unknown is not absent."""
    if value is None:
        raise host_error(
            f"{what} could not be read, so nothing was changed here; see the error above"
        )
    return value


def read_cached_or_recheck(question: HostQuery[T], what: str, due: Callable[[T], bool]) -> T:
    """Return the cached result of a query to the current host; if it shows that a change is needed,
    query the host again to be sure.

    :param what: describes the query in an error message.
    :param due: returns whether a result means that the host needs a change.
    """
    cached = peek_cached_result(question)
    return (
        require_fact(query_fresh_before_change(question), what)
        if cached is None or due(cached)
        else cached
    )


def should_print_changes() -> bool:
    """Return whether to print the diffs and warnings of changes now: always while pyinfra plans,
    and during execution only if the plan was not shown, as with ``-y``.
    """
    if not state.is_executing or get_run_state().is_plan_hidden:
        return True
    return not state.should_check_for_changes()  # type: ignore[no-untyped-call]


@dataclass
class ChangeCounts:
    """The numbers in a run's last line.

    :param restarts: those of brokers, controllers, ZooKeeper servers and Connect workers.
    """

    changes: int = 0
    restarts: int = 0
    destructive: int = 0

    def add(self, other: ChangeCounts) -> None:
        self.changes += other.changes
        self.restarts += other.restarts
        self.destructive += other.destructive


class _CountsByOperation(dict[object, ChangeCounts]):
    """The counts of one run."""


def get_change_counts(operation: str = "", name: str = "") -> ChangeCounts:
    """Return what an operation has counted on a host: in the plan or, once that is over, in its
    execution. Without arguments, return what belongs to no single operation.
    """
    counts = get_run_state().get_part(_CountsByOperation)
    return counts.setdefault(operation and (operation, name, state.is_executing), ChangeCounts())


def count_changes(changes: int = 0, restarts: int = 0, destructive: int = 0) -> None:
    """Count what the current operation does beyond its calls of `report_change`.

    Call it before the first command, at which planning stops. An operation that runs a command and
    counts no change has made one.
    """
    if operation := getattr(host, "current_op_hash", None):
        get_change_counts(operation, host.name).add(ChangeCounts(changes, restarts, destructive))


def warn_of_destructive_change(what: str, approved_by: tuple[str, ...] = ()) -> None:
    """Announce and count, once, a destructive effect of the whole run.

    :param approved_by: as in `Change`.
    :raises OperationError: during the execution, if it is not approved.
    """
    change = Change(what, is_destructive=True, is_cluster_wide=True, approved_by=approved_by)

    def warn() -> None:
        record_or_require_approval("", [change])
        logger.warning(f"{what}. This cannot be undone{DESTRUCTIVE_MARK}", extra={"change": change})
        get_change_counts().add(ChangeCounts(changes=1, destructive=1))

    once_per_run(what, warn)


def report_change(what: str | Change) -> None:
    """Announce and count one change that an operation is about to make on the current host, and
    clear the fact cache. Call it before the operation's first command, at which planning stops.

    :param what: a text is a change that is not destructive.
    :raises OperationError: if it is destructive, and the approved plan lacks it.
    """
    _report_changes([Change(what) if isinstance(what, str) else what])


def _report_changes(changes: Sequence[Change]) -> None:
    """Do what `report_change` does for several changes, with at most one question."""
    record_or_require_approval(host.name, changes)
    clear_fact_cache()
    for change in changes:
        count_changes(1, destructive=change.is_destructive)
        log = partial(logger.info, extra={"change": change})
        if change.former:
            host.log(change.former, log)
        host.log(str(change), log)


def write_file_command(
    file: ManagedFile, convert: Callable[[str, str], Sequence[str]] | None = None
) -> StringCommand:
    """Return a command that writes a file atomically, without ever exposing its content to other
    users.

    The content travels on the command's stdin. The new file has its owner and mode before it
    replaces the old one. If the disk is full or the connection ends early, the old file stays as it
    was.

    A service's file is in a folder that the service can write to, so it is written as the service's
    user: root would follow any link placed there.

    :param convert: given both paths, returns a command that turns the received content into the
        file. For content that needs something only the host knows.
    """
    temporary = f"{file.path}.strongbox-new"
    converted = f"{temporary}.converted"
    new = QuoteString(temporary)
    steps = [
        StringCommand("base64 -d >", new),
        StringCommand('[ "$(stat -c %s', new, f')" = {len(file.content)} ]'),
    ]
    if convert:
        steps += [
            StringCommand("rm -f", QuoteString(converted)),
            StringCommand(*map(QuoteString, convert(temporary, converted))),
            StringCommand("mv -fT", QuoteString(converted), new),
        ]
    if file.owner == "root":
        steps.append(StringCommand("chown", QuoteString(f"{file.owner}:{file.group}"), new))
    steps += [
        StringCommand("chmod", file.mode, new),
        StringCommand("sync -d", new),
        StringCommand("mv -fT", new, QuoteString(file.path)),
    ]
    write = StringCommand(*steps, _separator=" && ")
    clean_up = StringCommand("rm -f", new, QuoteString(converted))
    script = StringCommand(
        "umask 077 && rm -f", new, "&& {", write, "|| {", clean_up, "; exit 1; }; }"
    )
    sent = base64.b64encode(file.content).decode()
    if file.owner == "root":
        return StringCommand(script, _stdin=sent)
    user = QuoteString(f"--reuid={file.owner}"), QuoteString(f"--regid={file.group}")
    return StringCommand(
        "setpriv", *user, "--clear-groups -- sh -c", QuoteString(script), _stdin=sent
    )


def create_directory_command(directory: ManagedDirectory) -> StringCommand:
    """Return a command that creates a folder. Missing parents are created for root, with
    mode 755.
    """
    parent = QuoteString(str(PurePosixPath(directory.path).parent))
    return StringCommand(
        StringCommand("umask 022 && mkdir -p", parent),
        StringCommand("&& umask 077 && mkdir", QuoteString(directory.path)),
        StringCommand("&&", set_owner_and_mode_command(directory)),
    )


def set_owner_and_mode_command(item: ManagedFile | ManagedDirectory) -> StringCommand:
    """Return a command that sets a path's owner and mode. Its folder must be root's: see
    `write_file_command`.
    """
    path = QuoteString(item.path)
    owner = QuoteString(f"{item.owner}:{item.group}")
    return StringCommand("chown -h", owner, path, "&& chmod", f"0{item.mode}", path)


def show_diff(path: str, old: list[str], new: list[str]) -> None:
    for line in difflib.unified_diff(old, new, f"{path} (now)", f"{path} (wanted)", lineterm=""):
        colour = {"+": "green", "-": "red", "@": "cyan"}.get(line[:1])
        logger.info(f"{host.print_prefix}{format_text(line, colour) if colour else line}")


def _show_file_diffs(steps: list[PathChange]) -> None:
    changed = {
        step.item: not step.is_new
        for step in steps
        if step.write and isinstance(step.item, ManagedFile)
    }
    readable = [file.path for file, present in changed.items() if present and not file.secret]
    query = make_probe_query(read_files_masking_secrets, readable, blank=dict[str, list[str]]())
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


def make_paths_probe(paths: Sequence[str]) -> HostQuery[dict[str, PathState]]:
    nothing = dict.fromkeys(paths, PathState(PathKind.ABSENT))
    return make_probe_query(probe_paths, [*paths], blank=nothing)


def make_properties_probe(file: str, names: Sequence[str]) -> HostQuery[dict[str, str]]:
    """Return the query for the named keys of a properties file; its result is empty without the
    file.
    """
    return make_probe_query(probe_properties_file, file, [*names], blank={})


def get_path_states(
    paths: Sequence[str], now: bool = False, name: str = ""
) -> Mapping[str, PathState]:
    """Return the state of paths on a host, from any cached probe that covers them all.

    :param now: read them again, to decide on a change.
    :param name: the host; by default the current one.
    """
    if not now and (cached := _find_cached_path_states(paths, name)):
        return cached
    fetch = query_fresh_before_change if now else get_cached_or_query
    return require_fact(fetch(make_paths_probe(paths), name), ", ".join(paths[:3]))


def _find_cached_path_states(
    paths: Sequence[str], name: str = ""
) -> Mapping[str, PathState] | None:
    return next(
        (
            states
            for states in cached_probe_results(probe_paths, name)
            if states.keys() >= set(paths)
        ),
        None,
    )


def _read_cached_paths_or_recheck(
    paths: Sequence[str], due: Callable[[Mapping[str, PathState]], object]
) -> Mapping[str, PathState]:
    """Return the cached state of paths on the host; if it shows that a change is needed, read it
    again to be sure.
    """
    cached = _find_cached_path_states(paths)
    return get_path_states(paths, now=True) if cached is None or due(cached) else cached


def _merge_commands(commands: Iterable[StringCommand]) -> Commands:
    """Join commands that have no stdin with ``&&``, as each costs an SSH session and a sudo."""
    remaining = iter(commands)
    while joined := [*islice(remaining, _MOST_JOINED)]:
        yield StringCommand(*joined, _separator=" && ")


def merge_file_writes(writes: Iterable[tuple[str, StringCommand]]) -> Commands:
    """Join commands of `write_file_command`, as each also costs a start of Python.

    :param writes: each file's path and command. The joined command begins with the paths, and has
        only as many as its audit event can name.
    """
    batches: list[dict[str, StringCommand]] = []
    for path, command in writes:
        if not batches or len(shlex.join([*batches[-1], path])) > _MOST_PATH_CHARACTERS:
            batches.append({})
        batches[-1][path] = command
    for batch in batches:
        # `set` and `printf` are built into the shell, so no process has a content as its argument.
        steps = [StringCommand(": write", shlex.join(batch), "&& set -- $(cat)")]
        contents = []
        for command in batch.values():
            contents.append(f":{command.connector_arguments['_stdin']}")  # a word even if empty
            steps.append(StringCommand('printf %s "${1#:}" | (', command, ") && shift"))
        yield StringCommand(*steps, _separator=" && ", _stdin=" ".join(contents))


def _merge_path_changes(steps: Iterable[PathChange]) -> Commands:
    """Yield few commands that make the changes in order, and stop at the first failure."""
    commands = [(step.item.path, _path_change_command(step)) for step in steps]
    for has_stdin, consecutive in groupby(commands, lambda it: bool(it[1].connector_arguments)):
        if has_stdin:
            yield from merge_file_writes(consecutive)
        else:
            yield from _merge_commands(command for _, command in consecutive)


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
        steps = plan(_read_cached_paths_or_recheck([item.path for item in wanted], plan))
    except PlanError as error:
        raise host_error(str(error)) from None
    if not steps:
        host.noop("files and folders are up to date")
        return
    for step in steps:
        _predict_path(step.item)
    listed = [it for it in steps if not (it.write and it.item.path == _STATE_FOLDER)]
    _report_changes([Change(f"{step.item.path}: {step.reason}") for step in listed])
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


def _is_planned_to_change(path: str) -> bool:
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


def host_distro(name: str = "") -> Distro:
    """Return the distribution that a host reported when the run began.

    A host that was never asked, such as a recorded one in tests, counts as Debian.

    :param name: the host; by default the current one.
    :raises OperationError: if it is unsupported, naming all unsupported hosts of the run.
    """
    is_run = ctx_inventory.get() is not None  # type: ignore[no-untyped-call]
    if distro := find_distro(
        _reported_os_release(inventory.get_host(name) if name and is_run else host)
    ):
        return distro
    others = {
        other.name: _reported_os_release(other)
        for other in inventory
        if is_host_in_limit(other.name)
    }
    raise OperationError("\n    ".join(explain_unsupported_hosts(others)))


def _reported_os_release(of: Any) -> str:
    return get_connection_state(of).os_release or "debian 12"


def make_prerequisites_query(
    packages: Sequence[str], accounts: Sequence[str]
) -> HostQuery[Missing]:
    """Return the query for missing packages and accounts that
    `ensure_packages_and_accounts` uses.
    """
    distro = host_distro()
    arguments = {
        "packages": distro.resolve_package_names(packages),
        "accounts": list(accounts),
        "manager": distro.manager,
    }
    return HostQuery(MissingPrerequisites, arguments)


def require_available_packages(packages: Sequence[str], accounts: Sequence[str] = ()) -> None:
    """Stop the run if a missing package is in none of the host's repositories.

    Call it during planning with the arguments of `ensure_packages_and_accounts`, so that both share
    one query.
    """
    missing, _ = require_fact(
        get_cached_or_query(make_prerequisites_query(packages, accounts)), "installed packages"
    )
    if not missing:
        return
    arguments = {"packages": missing, "manager": host_distro().manager}
    unknown, unfetched = require_fact(
        query_fresh_before_change(HostQuery(UnavailablePackages, arguments)),
        "the host's package repositories",
    )
    if unknown:
        reached = f" that the host can reach ({unfetched[0]})" if unfetched else ""
        raise host_error(
            f"no package repository{reached} has {' or '.join(unknown)}: see "
            "`strongbox help prepare-hosts`"
        )


def install_packages_command(packages: Sequence[str]) -> str:
    """Return the shell command that installs packages on the current host.

    :param packages: named as the query for missing packages returns them.
    """
    return host_distro().manager.install(packages)


def make_accounts_query(names: Sequence[str]) -> HostQuery[tuple[Account, ...]]:
    """Return the query for the users and groups that a host has under these names."""
    return HostQuery(ExistingAccounts, {"names": [*names]})


def require_usable_accounts(accounts: Iterable[Account]) -> None:
    """Stop the run if an existing user or group of the current host cannot be a service's."""
    if reasons := [line for account in accounts for line in explain_refusals(account)]:
        raise host_error(f"\n    {host.name}: ".join(reasons))


@operation()
def ensure_packages_and_accounts(packages: Sequence[str], accounts: Sequence[str]) -> Commands:
    """Install missing packages, and create locked system accounts for the services.

    + packages: each a `PackageNeed` or a package name; of alternatives separated by '|', one is
    enough + accounts: user names, each with a group of the same name, no shell and no home
    """
    missing, absent = read_cached_or_recheck(
        make_prerequisites_query(packages, accounts), "installed packages", any
    )
    if not missing and not absent:
        host.noop("packages and accounts are present")
        return
    existing: Sequence[Account] = ()
    if absent:
        query = make_accounts_query(accounts)
        existing = require_fact(query_fresh_before_change(query), "service accounts")
        require_usable_accounts(existing)
    if missing:
        report_change(f"install {' '.join(missing)}")
    new = [account for account in existing if account.name in absent and not account.user]
    for account in new:
        report_change(f"create system account {account.name}")
    if missing:
        yield StringCommand(install_packages_command(missing))
    yield from _merge_commands(StringCommand(shlex.join(create_account_command(it))) for it in new)


def is_host_lock_lost(of: Any) -> bool:
    """Whether the process that holds the host's lock for this run has ended."""
    lock = get_connection_state(of).lock
    return lock is not None and (lock.channel.closed or lock.channel.exit_status_ready())


def fail_operation(state: Any, host: Any, why: str) -> bool:
    """Log a reason and fail the operation on this host. For use in a FunctionCommand.

    pyinfra passes *state* and *host* only to functions whose arguments have these names.
    """
    host.log(why, logger.error)
    return False


def lock_holder_pid(of: Any) -> str:
    """Return the PID of the host's process that holds this run's lock, or an empty string.

    It lives as long as the run's connection. Without a terminal, nothing else tells a command on
    the host that its run has ended.
    """
    return get_connection_state(of).lock_holder_pid


@operation()
def barrier(label: str) -> Commands:
    """Hold every host here until all have arrived, and stop them all if one has failed.

    pyinfra otherwise interleaves the operations of different groups.

    + label: the state that has been reached, for the message
    """
    failed = sorted(item.name for item in state.failed_hosts)
    why = ""
    if is_host_lock_lost(host):
        why = (
            f"this run's lock on {host.name} is gone, so another run may be active: make sure that "
            "none is, then run again"
        )
    elif failed:
        why = f"{', '.join(failed)} failed"
    if state.is_executing and why:
        yield FunctionCommand(fail_operation, (f"stopped before {label!r}: {why}",), {})
    else:
        host.noop(f"all hosts have reached {label!r}")


def once_per_run(key: str, compute: Callable[[], T]) -> T:
    """Compute a value once per run, and return the same value to every host.

    Deploy code runs in one greenlet for each host; the first to arrive computes, and the others
    wait.
    """
    run = get_run_state()
    with run.computing.setdefault(key, RLock()):
        if key not in run.computed:
            run.computed[key] = compute()
    value: T = run.computed[key]
    return value


# Redirects must stay on https too. A download that stalls for a minute is aborted.
_CURL = "curl --proto =https --fail --silent --show-error --location --speed-time 60"
# The trap drains stdin, as the sender of the jars sees the error only once all of them have been
# read.
_UNPACK = """\
set -eu; umask 022; work=; trap 'cat >/dev/null; rm -rf "$work" {upload}' EXIT
mkdir -p {base}; rm -rf {base}/.incoming.*
work=$(mktemp -d {base}/.incoming.XXXXXX)
{fetch}
echo '{sha512}  '"$work/archive" | sha512sum --check --quiet - || {{ \
echo 'SHA-512 is not the expected one: nothing was installed' >&2; exit 1; }}
mkdir "$work/dist"
{unpack}
test -e "$work/dist/{holds}" || {{ echo 'the archive has no {holds} in it' >&2; exit 1; }}
(cd "$work/dist" && {renew})
chmod 755 "$work/dist"; sync -f "$work/dist"
mv -T "$work/dist" {target}"""


@operation()
def ensure_archive_installed(archive: Archive) -> Commands:
    """Unpack a software archive into a folder named by its digest. A wrong digest installs nothing.

    + archive: a local path or URL, and its expected SHA-512
    """
    marker = archive.installed_marker_path
    # The folder appears by one rename after the digest was checked, so if it exists it is complete.
    seen = _read_cached_paths_or_recheck(
        [marker], lambda seen: seen[marker].kind is PathKind.ABSENT
    )
    if seen[marker].kind is not PathKind.ABSENT:
        if should_print_changes():
            _warn_of_old_zookeeper(archive)
        host.noop(f"{archive.directory} is installed")
        return
    check_archive_before_upload(archive)
    report_change(f"install {archive.source} into {archive.directory}")
    yield from install_archive_commands(archive)
    if state.is_executing:
        _warn_of_old_zookeeper(archive)


def check_archive_before_upload(archive: Archive) -> None:
    """Raise OperationError if a local archive is absent or has the wrong digest.

    A dry run only warns of an absent archive, so that it can report the drift.
    """
    if archive.is_absent and not state.is_executing:
        warning = f"{archive.source} is not on this machine: download it before you install it"
        once_per_run(warning, lambda: logger.warning(warning))
    elif not archive.is_url:
        try:
            once_per_run(f"digest of {archive.source}", lambda: verify_local_archive(archive))
        except ArchiveError as error:
            raise host_error(str(error)) from None


def install_archive_commands(archive: Archive) -> Commands:
    """Yield the commands that bring an archive to the host, check its digest and unpack it."""
    # A random name, and root checks the digest of its own copy: nobody can swap it in between.
    upload = f"/tmp/strongbox-{secrets.token_hex(8)}"  # noqa: S108
    if archive.is_url:
        url = shlex.quote(archive.source)
        # Through a pipe, as an AppArmor profile may refuse curl a file there, even an open one.
        fetch = (
            f'{{ {_CURL} {url} || : >"$work/failed"; }} | cat >"$work/archive"; '
            'test ! -e "$work/failed"'
        )
    else:
        yield FileUploadCommand(archive.source, upload)
        fetch = f'cp --no-preserve=all {upload} "$work/archive"; rm -f {upload}'
    script = _UNPACK.format(
        base=archive.install_base_dir,
        upload=upload,
        fetch=fetch,
        sha512=archive.sha512,
        unpack=archive.unpack_command,
        renew=archive.replace_zookeeper_jars_command,
        target=archive.directory,
        holds=archive.holds,
    )
    yield StringCommand(script, _stdin=archive.packed_zookeeper_jars)


def _warn_of_old_zookeeper(archive: Archive) -> None:
    """Warn if an archive that the host downloaded itself contains ZooKeeper 3.8.4, which cannot
    reload certificates and trusts reverse DNS.
    """
    jar = archive.old_zookeeper_jar
    if archive.is_url and get_path_states([jar])[jar].kind is PathKind.FILE:
        host.log(
            f"{jar} needs a restart to load new certificates, and trusts reverse DNS: download "
            f"{archive.source} to this machine and give its path, so that strongbox replaces the "
            f"jar with {ZOOKEEPER}",
            logger.warning,
        )
