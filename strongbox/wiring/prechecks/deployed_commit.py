"""Records on the hosts from which commit they were last changed, and finds a clone that lacks it.

This shows outdated settings, which no key or certificate on a host does. It prevents mistakes: the
record is a host's word, so it can only stop a run. A folder without Git does not use it.
"""

from __future__ import annotations

import hashlib
import re
import socket
from collections.abc import Collection
from contextlib import suppress
from dataclasses import asdict, dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from gevent.pool import Pool
from pyinfra import logger, state
from pyinfra.api.state import BaseStateCallback

from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import is_host_lock_lost
from strongbox.engine.fact_cache import HostQuery
from strongbox.engine.host.shell_command import run_shell
from strongbox.engine.host_calls import host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.engine.path_queries import make_properties_probe
from strongbox.engine.run_options import get_run_options
from strongbox.engine.run_session import hosts_changed_by_operation
from strongbox.operator_io.git import GitError, find_work_tree, run_git

_FILE = "/etc/strongbox/deployed-commit"
_SOURCE = Path(__file__).resolve().parents[3]
_HASH = "[0-9a-f]{40,64}"
_PATTERNS = {
    "commit": _HASH,
    "tree": _HASH,
    "authorship": "[0-9a-f]{16}",
    "committed": "[0-9]{1,12}",
    "edited_in": "([0-9a-f]{16})?",
    "edits_bind": "(yes)?",
}
_LOG = ("log", "--no-show-signature", "--format=%H %T %ct %at %ae %s")


@dataclass(frozen=True)
class _Commit:
    """A commit, with what identifies it after the history was rewritten.

    :param tree: survives a squash.
    :param authorship: a digest of its author, date and subject, which survive a rebase.
    :param committed: the time, in seconds since 1970.
    :param edited_in: identifies the clone, if that had uncommitted settings on top of the commit.
    :param edits_bind: whether those edits stop other clones. Not in the record of a renewal or of
        release 638c391c, as a timer's clone has uncommitted edits for good.
    """

    commit: str
    tree: str
    authorship: str
    committed: str
    edited_in: str = ""
    edits_bind: str = "yes"

    def is_older_than(self, other: _Commit) -> bool:
        return int(self.committed) < int(other.committed)

    def stands_for(self, other: _Commit) -> bool:
        """Return whether this is the other commit, or what a squash or rebase has made of it."""
        if self.is_older_than(other):  # the other amends it, or reverts to it
            return False
        return self.tree == other.tree or self.authorship == other.authorship


def _parse_record(record: dict[str, str]) -> _Commit | None:
    if not all(re.fullmatch(it, record.get(key, "")) for key, it in _PATTERNS.items()):
        return None
    return _Commit(**{key: record.get(key, "") for key in _PATTERNS})


@dataclass
class Clone:
    """The Git clone that has the cluster folder."""

    folder: Path
    head: _Commit
    is_shallow: bool
    has_edits: bool

    @property
    def _id(self) -> str:
        return _digest(f"{socket.gethostname()} {self.folder}")

    @cached_property
    def _history(self) -> list[_Commit]:
        return _list_commits(self.folder)

    def describe_missing(self, record: dict[str, str]) -> str:
        """Return what a host with this record has and the clone lacks; empty if nothing."""
        if not (last := _parse_record(record)):
            return ""
        if last.commit == self.head.commit:
            if last.edited_in in ("", self._id) or not last.edits_bind:
                return ""
            return "was last changed with settings that another clone had not committed at the time"
        try:
            if last.tree == self.head.tree or any(it.stands_for(last) for it in self._history):
                return ""
        except GitError as error:
            _warn_of_no_comparison(error)
            return ""
        if self.is_shallow and not self.head.is_older_than(last):  # it may not have been fetched
            return ""
        return f"was last changed from commit {last.commit[:12]}, which this branch does not have"

    def has_commit_of(self, record: dict[str, str]) -> bool:
        """Return whether the clone is known to be no older than a record, and may replace it."""
        if not (last := _parse_record(record)) or last.commit == self.head.commit:
            return True
        if self.is_shallow and not self.head.is_older_than(last):
            return True
        with suppress(GitError):  # `describe_missing` warns of it
            return any(it.stands_for(last) for it in self._history)
        return False

    def has_settings_of(self, record: dict[str, str]) -> bool:
        """Return whether the clone is known to lack nothing that a host with this record has."""
        if (last := _parse_record(record)) and last.tree == self.head.tree:
            return last.edited_in in ("", self._id)
        return self.has_commit_of(record)

    def format_record(self) -> str:
        record = asdict(self.head) | {"edited_in": self._id if self.has_edits else ""}
        return "".join(f"{key}={value}\n" for key, value in record.items())


def find_clone() -> Clone | None:
    """Return the run's clone; None if the folder has no commit, or Git fails."""
    return once_per_run("clone", lambda: _inspect_folder(Path.cwd().resolve()))


def is_in_git(folder: Path) -> bool:
    # The history of strongbox's own clone, in which the lab runs, is not that of a cluster.
    return bool(find_work_tree(folder)) and folder != _SOURCE


def _inspect_folder(folder: Path) -> Clone | None:
    if not is_in_git(folder):
        return None
    try:
        has_commit = run_git(folder, "rev-parse", "--verify", "--quiet", "HEAD", ok=(0, 1))
        if not (has_commit and run_git(folder, "ls-tree", "HEAD")):
            return None
        is_shallow = b"true" in run_git(folder, "rev-parse", "--is-shallow-repository")
        edits = run_git(folder, "--no-optional-locks", "status", "--porcelain", "-uno", "*.py")
        return Clone(folder, _list_commits(folder, "-1")[0], is_shallow, bool(edits))
    except GitError as error:
        _warn_of_no_comparison(error)
        return None


def _warn_of_no_comparison(error: GitError) -> None:
    text = f"could not check that this clone has the last deployed commit: {error}"
    once_per_run(text, partial(logger.warning, text))


def _list_commits(folder: Path, *options: str) -> list[_Commit]:
    commits = []
    for line in run_git(folder, *_LOG, *options, "HEAD", "--").splitlines():
        with suppress(ValueError):  # the rest of a subject that has a carriage return
            commit, tree, committed, authorship = line.decode(errors="replace").split(" ", 3)
            commits.append(_Commit(commit, tree, _digest(authorship), committed))
    return commits


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:16]


def make_commit_probe() -> HostQuery[dict[str, str]]:
    """Return the query for a host's record, which is empty if it has none."""
    return make_properties_probe(_FILE, [*_PATTERNS])


def record_commit(clone: Clone, names: Collection[str], is_forced: bool = False) -> None:
    """Have the named hosts record the clone's commit, once the run has changed any host.

    :param is_forced: also if it changes nothing.
    """
    if not get_run_options().dry:
        state.add_callback_handler(_Recorder(clone, names, is_forced))  # type: ignore[no-untyped-call]


class _Recorder(BaseStateCallback):
    def __init__(self, clone: Clone, names: Collection[str], is_forced: bool) -> None:
        self._names = names
        self._has_binding_edits = clone.has_edits and bool(clone.head.edits_bind)
        self._record, self._is_forced, self._is_done = clone.format_record(), is_forced, False

    def operation_end(self, of: Any, operation: str) -> None:  # type: ignore[override]
        if not self._is_done and (self._is_forced or hosts_changed_by_operation(of, operation)):
            self._write_all(of)

    def before_sharing_locks(self, of: Any) -> None:
        """Record the commit now: later, it could replace the newer one of an urgent run."""
        if not self._is_done:
            self._write_all(of)

    def _write_all(self, of: Any) -> None:
        self._is_done = True
        if self._has_binding_edits:
            add_next_step("commit the inventory and settings that this run has applied")
        hosts = [it for it in of.active_hosts if of.is_host_in_limit(it) and it.name in self._names]
        # Without the lock, another run may have recorded a newer commit.
        locked = [it for it in hosts if not is_host_lock_lost(it)]
        Pool(of.config.PARALLEL or None).map(self._write, locked)

    def _write(self, host: Any) -> None:
        command = (
            f"umask 022 && mkdir -p {Path(_FILE).parent} && cat >{_FILE}.new && "
            f"mv -fT {_FILE}.new {_FILE}"
        )
        try:
            result = host_call(run_shell, command, self._record).run_on(host)
            reason = f"exit code {result.status}" if result.status else ""
        except HostCallError as error:
            reason = error.reason
        if reason:
            logger.warning(
                f"{host.name}: {_FILE} could not be written ({reason}), so this host cannot "
                "reveal an outdated clone until its next change"
            )
