"""What a host's files, folders and service should be, and the steps from what was observed to that.

Pure: no pyinfra, no host. `operations.py` turns the steps into commands.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import Self


class PlanError(Exception):
    """A state that must not be changed automatically; the message says what to do."""


@dataclass(frozen=True)
class ManagedDirectory:
    """A folder with exactly this owner, group and mode (octal digits, such as ``"700"``)."""

    path: str
    owner: str
    group: str
    mode: str = "700"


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


class Kind(Enum):
    FILE = "regular file"
    DIRECTORY = "directory"
    LINK = "symbolic link"
    OTHER = "other"
    ABSENT = "absent"


@dataclass(frozen=True)
class PathState:
    """What lies at a path. ``sha256`` only for regular files; ``acl`` is whether a list there says
    who else may use it."""

    kind: Kind
    owner: str = ""
    group: str = ""
    mode: str = ""
    sha256: str = ""
    acl: bool = False


@dataclass(frozen=True)
class Change:
    """One change: a reason for the operator, and whether to write the item or only to give it its
    owner and mode."""

    item: ManagedDirectory | ManagedFile
    reason: str
    write: bool = False


def _attributes_differ(seen: PathState, wanted: ManagedFile | ManagedDirectory) -> str:
    differences = []
    if (seen.owner, seen.group) != (wanted.owner, wanted.group):
        differences.append(f"owner {seen.owner}:{seen.group} -> {wanted.owner}:{wanted.group}")
    if seen.mode != wanted.mode:
        differences.append(f"mode {seen.mode} -> {wanted.mode}")
    return ", ".join(differences)


def plan_paths(
    wanted: Sequence[ManagedDirectory | ManagedFile], observed: Mapping[str, PathState]
) -> list[Change]:
    """Steps that make each wanted path so, in the order given (folders before their files).

    :raises PlanError: for a path that was not observed, or that is of another kind: replacing a
        link or a device by a file could write outside the encrypted volume.
    """
    steps = []
    for item in wanted:
        seen = observed.get(item.path)
        if seen is None:
            raise PlanError(
                f"{item.path}: could not be read, so it is left unchanged: check it on the host "
                f"with `sudo ls -ld {item.path}`, then run again"
            )
        expected = Kind.FILE if isinstance(item, ManagedFile) else Kind.DIRECTORY
        if seen.kind is Kind.ABSENT:
            steps.append(Change(item, "create", write=True))
            continue
        if seen.kind is not expected:
            kind = "device, socket or pipe" if seen.kind is Kind.OTHER else seen.kind.value
            raise PlanError(
                f"{item.path} is a {kind}, but must be a {expected.value}: inspect it, "
                "move it away, then run again"
            )
        reason = _attributes_differ(seen, item)
        if isinstance(item, ManagedFile) and seen.sha256 != item.sha256:
            steps.append(Change(item, ", ".join(filter(None, ("content", reason))), write=True))
        elif reason:
            steps.append(Change(item, reason))
    return steps


class Start(Enum):
    """What a host's service needs so that it serves; the value says it to the operator."""

    NOTHING = "{} is running"
    START = "start {}"
    WAIT = "wait for {}: it is running, but not ready"
    RESTART = "restart {}: it is not ready, and its configuration changed"


@dataclass(frozen=True)
class Refusal:
    """Why a server cannot be spared or started now, in one line, which says what to do."""

    server: str
    reason: Enum
    detail: str
    verb: str = "restarted"

    def __str__(self) -> str:
        return f"{self.server}: not {self.verb}, as {self.reason.value}: {self.detail}"


def majority(voters: int) -> int:
    return voters // 2 + 1


def empty_after_all(name: str) -> str:
    """The message for a host whose volumes turned out to be empty once they were open."""
    return (
        f"{name}: not started, as its volumes turned out to be empty when they were unlocked: run "
        "deploys/site.py, which checks whether it can safely start without its data"
    )


class Phase(IntEnum):
    """Of what takes several runs, in their order, each with its meaning for the operator."""

    meaning: str

    def __new__(cls, number: int, meaning: str = "") -> Self:
        made = int.__new__(cls, number)
        made._value_, made.meaning = number, meaning
        return made


class Takeover(Phase):
    """Of a cluster that somebody else installed, on its way to our hosts.

    A run goes to `JOINED`, the next to `LEAD` and so on; the way back is by `FOLLOW` to `JOINED`.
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
