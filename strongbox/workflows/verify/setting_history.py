"""Finds out who changed a setting and when, from the Git history of the cluster's folder."""

from __future__ import annotations

import datetime
import re
import subprocess
from collections.abc import Iterable, Sequence
from pathlib import Path

from strongbox.engine.removed_settings import RENAMED_SETTINGS
from strongbox.operator_io.child_process import run_until_exit
from strongbox.operator_io.text import escape_unprintable
from strongbox.operator_io.unattended_command import find_last_error_line
from strongbox.workflows.verify.report_history import SettingCommit

_TIMEOUT_S = 60


class GitHistoryError(Exception):
    """The Git history is not available. The message gives the reason in one line."""


def find_setting_commits(
    inventory: Path, settings: Iterable[str]
) -> dict[str, list[SettingCommit]]:
    """Return the commits that changed a line with each of `settings`, newest first.

    Searches the inventory, and ``group_data`` both next to it and in the current directory.

    :raises GitHistoryError: if git is missing, or the folder is not in a repository with commits.
    """
    inventory = inventory.resolve()
    folder = inventory.parent
    top = Path(_run_git(folder, "rev-parse", "--show-toplevel").strip())
    _run_git(folder, "rev-parse", "--verify", "--quiet", "HEAD")
    declared = [inventory, folder / "group_data", Path("group_data").resolve()]
    paths = [path for path in declared if path.is_relative_to(top)]
    return {setting: _search_git_log(folder, setting, paths) for setting in settings}


def _search_git_log(folder: Path, setting: str, paths: Sequence[Path]) -> list[SettingCommit]:
    current = RENAMED_SETTINGS.get(setting, setting)
    names = "|".join([current, *(old for old, new in RENAMED_SETTINGS.items() if new == current)])
    options = [f"-G{names}", "-p", "--unified=0", "--no-color", "--no-ext-diff", "--no-textconv"]
    log_format = "--format=%x00%h%x01%an%x01%aI%x01%s%x01"
    log = _run_git(folder, "log", *options, log_format, "--", *map(str, paths))
    commits = []
    for text in log.split("\0")[1:]:
        id, author, time, subject, changes = text.split("\1", 4)
        signs = re.findall(rf"(?m)^([+-])(?!\1\1 ).*\b(?:{names})\b", changes)
        if signs:
            net_added = signs.count("+") - signs.count("-")
            action = "declared" if net_added > 0 else "withdrew" if net_added < 0 else "changed"
            at = datetime.datetime.fromisoformat(time)
            commits.append(
                SettingCommit(
                    id, escape_unprintable(author), at, escape_unprintable(subject), action
                )
            )
    return commits


def _run_git(folder: Path, *words: str) -> str:
    try:
        process = run_until_exit(["git", "-C", str(folder), *words], timeout=_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise GitHistoryError(f"git could not be run: {error}") from None
    if process.returncode:
        raise GitHistoryError(
            find_last_error_line(process.stderr)
            if process.stderr.strip()
            else "the Git repository has no commits"
        )
    return process.stdout.decode(errors="replace")
