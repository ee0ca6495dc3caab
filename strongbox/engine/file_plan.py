"""Compares the desired and observed state of files and folders, and plans the changes. Pure.

`operations.py` turns the changes into commands. Also defines types that all services share: how to
start a service, why it cannot be stopped, and the stages of a procedure that takes several runs.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, IntEnum
from typing import Self


class PlanError(Exception):
    """A path is in a state that must not be changed automatically; the message says what to do."""


@dataclass(frozen=True)
class ManagedDirectory:
    """A folder with exactly this owner, group and mode (octal digits, such as ``"700"``)."""

    path: str
    owner: str
    group: str
    mode: str


@dataclass(frozen=True)
class ManagedFile:
    """A file with exactly this content, owner, group and mode (octal digits).

    ``secret`` content is never shown in a diff and never fetched from a host.
    """

    path: str
    content: bytes
    owner: str
    group: str
    mode: str = "640"
    secret: bool = False

    @property
    def sha256(self) -> str:
        return hashlib.sha256(self.content).hexdigest()

    def __repr__(self) -> str:
        # The content may be secret, and pyinfra prints the repr of arguments in places.
        return f"ManagedFile({self.path!r}, {self.owner}:{self.group} {self.mode})"


class PathKind(Enum):
    FILE = "regular file"
    DIRECTORY = "directory"
    LINK = "symbolic link"
    OTHER = "other"
    ABSENT = "absent"


@dataclass(frozen=True)
class PathState:
    """The observed type, owner and mode of a path.

    ``sha256`` is set only for regular files. ``acl`` says whether the path has a POSIX ACL.
    """

    kind: PathKind
    owner: str = ""
    group: str = ""
    mode: str = ""
    sha256: str = ""
    acl: bool = False


@dataclass(frozen=True)
class PathChange:
    """A planned change to one file or folder, with the reason to show to the operator.

    With ``write`` the item is created or rewritten; otherwise only its owner and mode are set.
    ``is_new`` is set if it does not exist yet.
    """

    item: ManagedDirectory | ManagedFile
    reason: str
    write: bool = False
    is_new: bool = field(default=False, compare=False)


def _describe_attribute_diff(actual: PathState, desired: ManagedFile | ManagedDirectory) -> str:
    differences = []
    if (actual.owner, actual.group) != (desired.owner, desired.group):
        differences.append(
            f"owner {actual.owner}:{actual.group} -> {desired.owner}:{desired.group}"
        )
    if actual.mode != desired.mode:
        differences.append(f"mode {actual.mode} -> {desired.mode}")
    return ", ".join(differences)


def plan_path_changes(
    wanted: Sequence[ManagedDirectory | ManagedFile], observed: Mapping[str, PathState]
) -> list[PathChange]:
    """Return the changes that bring each path to its desired state, in the order given.

    :raises PlanError: for a path that was not observed, or that is of another type: replacing a
        link or a device by a file could write outside the encrypted volume.
    """
    steps = []
    for desired in wanted:
        actual = observed.get(desired.path)
        if actual is None:
            raise PlanError(
                f"{desired.path}: could not be read, so it is left unchanged: check it on the host "
                f"with `sudo ls -ld {desired.path}`, then run again"
            )
        expected = PathKind.FILE if isinstance(desired, ManagedFile) else PathKind.DIRECTORY
        if actual.kind is PathKind.ABSENT:
            steps.append(PathChange(desired, "create", write=True, is_new=True))
            continue
        if actual.kind is not expected:
            kind = "device, socket or pipe" if actual.kind is PathKind.OTHER else actual.kind.value
            raise PlanError(
                f"{desired.path} is a {kind}, but must be a {expected.value}: inspect it, "
                "move it away, then run again"
            )
        reason = _describe_attribute_diff(actual, desired)
        if isinstance(desired, ManagedFile) and actual.sha256 != desired.sha256:
            steps.append(
                PathChange(desired, ", ".join(filter(None, ("content", reason))), write=True)
            )
        elif reason:
            steps.append(PathChange(desired, reason))
    return steps


class StartAction(Enum):
    """What a deploy must do to get a service ready: nothing, start, wait or restart. The value is
    the message for the operator.
    """

    NOTHING = "{} is running"
    START = "start {}"
    WAIT = "wait for {}: it is running, but not ready"
    RESTART = "restart {}: it is not ready, and its configuration changed"


@dataclass(frozen=True)
class NodeRefusal:
    """The reason why a server cannot be stopped or started now. It prints as one line
    with the fix.
    """

    server: str
    reason: Enum
    detail: str
    verb: str = "restarted"

    def __str__(self) -> str:
        return f"{self.server}: not {self.verb}, as {self.reason.value}: {self.detail}"


def majority_size(voters: int) -> int:
    return voters // 2 + 1


def empty_volumes_error_message(name: str) -> str:
    """Return the error message for a host whose volumes turned out to be empty when they were
    unlocked.
    """
    return (
        f"{name}: not started, as its volumes turned out to be empty when they were unlocked: run "
        "`strongbox run site`, which checks whether it can safely start without its data"
    )


class ProcedurePhase(IntEnum):
    """Base enum for the ordered stages of a procedure that takes several runs, such as the
    migration to KRaft. Each member has a description.
    """

    meaning: str

    def __new__(cls, number: int, meaning: str = "") -> Self:
        member = int.__new__(cls, number)
        member._value_, member.meaning = number, meaning
        return member


class TakeoverPhase(ProcedurePhase):
    """The stages of moving an existing Kafka cluster, which strongbox did not install, onto new
    hosts.

    The first run reaches `JOINED` (new brokers are members), the next `LEAD` (they lead all
    partitions), and so on. A rollback passes through `FOLLOW` (old brokers lead again) to `JOINED`.
    """

    APART = 0, "some new brokers have not joined the old cluster yet"
    JOINED = 1, "all new brokers have joined the old cluster"
    FOLLOW = 2, "the new brokers have replicas, and the old brokers still lead partitions"
    LEAD = 3, "the new brokers lead all partitions, and the old brokers keep their replicas"
    MOVED = 4, "the new brokers have all replicas, and the old brokers have none"
    SHARED = 5, "the new controllers are voters beside the old ones"
    KEPT = 6, "the new controllers hold the metadata, and the old ones are no longer voters"
    ALONE = 7, "the old brokers are gone, and inter-broker traffic uses TLS"
    CLOSED = 8, "the plaintext ports are closed, and ACLs are enforced"
    OWN = (
        9,
        (
            "the old cluster is gone: remove kafka_joins once runs no longer ask you to finalise "
            "metadata.version"
        ),
    )
