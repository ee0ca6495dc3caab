"""The revocation list: revoked principals, in the trust anchor.

A revocation is stored twice, here and as DENY ACLs in Kafka, and each copy restores the other.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import decode_text
from strongbox.pki.revoked_clients import (
    PRINCIPALS,
    locate_anchored_revocations,
    write_anchored_revocations,
)
from strongbox.pki.trust_anchor import TrustError
from strongbox.protocol.any_server_query import BROKER_PRINCIPAL
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.plan import find_revocation_acls, revocation_acls
from strongbox.services.node_names import CONTROLLER_PRINCIPAL

#: The list of earlier releases, in the CA directory. It counts too, as it only denies.
FILE = "revoked.txt"
# An application, SCRAM user, operator or e-mail address; never `*`, which would deny everybody.
_PRINCIPAL = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._+'-]{0,63}(@[A-Za-z0-9.-]{1,253})?")


class RevocationListError(OperatorError):
    """The revocation list cannot be read or written."""


@dataclass(frozen=True)
class RevocationList:
    """The parsed list.

    :param principals: without ``User:``.
    :param invalid: numbers of the lines that name no principal that can be revoked.
    """

    path: Path
    principals: frozenset[str] = frozenset()
    invalid: tuple[int, ...] = ()

    @property
    def deny_acls(self) -> frozenset[Acl]:
        """The DENY ACLs that block the listed principals."""
        return frozenset(acl for name in self.principals for acl in revocation_acls(f"User:{name}"))

    def find_principals_lacking_deny_acls(self, acls: Collection[Acl]) -> list[str]:
        """Return the listed principals that lack any of their DENY ACLs in *acls*."""
        return sorted(self.principals - revoked_principals(acls))

    def find_unlisted_revoked_principals(
        self, acls: Iterable[Acl], declared: Collection[Acl]
    ) -> list[str]:
        """Return the principals that DENY ACLs in Kafka block completely, but that the list lacks.

        Principals that the ``access_acls`` setting already blocks completely are left out.
        """
        in_kafka = revoked_principals({*acls, *declared}) - revoked_principals(declared)
        return sorted(in_kafka - self.principals)


def is_revocable(principal: str) -> bool:
    """Whether a principal can be revoked: its name is valid, and it is not the brokers' or
    controllers' own.
    """
    own = (BROKER_PRINCIPAL, CONTROLLER_PRINCIPAL)
    return bool(_PRINCIPAL.fullmatch(principal)) and principal not in own


def revoked_principals(acls: Iterable[Acl]) -> set[str]:
    """Return the revocable principals that have all DENY ACLs of a revocation."""
    users = {
        acl.principal for acl in find_revocation_acls(acls) if acl.principal.startswith("User:")
    }
    return set(filter(is_revocable, (name.removeprefix("User:") for name in users)))


def load(folder: Path, anchor: Path) -> RevocationList:
    """Read the list of a cluster's CA folder and trust anchor. A missing file is an empty list."""
    listed = _read_file(locate_anchored_revocations(anchor, PRINCIPALS))
    unmoved = _read_file(folder / FILE)
    principals = listed.principals | unmoved.principals
    return replace(unmoved if unmoved.invalid else listed, principals=principals)


def _read_file(path: Path) -> RevocationList:
    # Git stores links, and one to a secret would have it printed and committed as a principal.
    if path.is_symlink():
        raise RevocationListError(
            f"{path} is a symbolic link: find out who made it, and restore the file from Git"
        )
    try:
        content = read_file(path)
    except FileNotFoundError:
        return RevocationList(path)
    except OSError as error:
        raise RevocationListError(
            f"{path}: {error.strerror}: make it a readable file (it is the list of revoked "
            "principals)"
        ) from None
    try:
        text = decode_text(content, "replace")
    except ValueError:  # binary lines are invalid like any others
        text = content.decode(errors="replace")
    lines = enumerate((line.partition("#")[0].strip() for line in text.splitlines()), 1)
    entries = {number: line for number, line in lines if line}
    return RevocationList(
        path,
        frozenset(filter(is_revocable, entries.values())),
        tuple(number for number, line in entries.items() if not is_revocable(line)),
    )


def update(folder: Path, anchor: Path, add: Iterable[str] = (), remove: Iterable[str] = ()) -> None:
    """Add and remove principals, and drop invalid lines. Writes only on a change."""
    principals = load(folder, anchor).principals.union(filter(is_revocable, add)).difference(remove)
    try:
        write_anchored_revocations(anchor, PRINCIPALS, principals)
        (folder / FILE).unlink(missing_ok=True)  # it would undo a removal
    except TrustError as error:
        raise RevocationListError(str(error)) from None
    except OSError as error:
        raise RevocationListError(
            f"{folder / FILE} cannot be removed ({error.strerror}): make its folder writable, then "
            "run again"
        ) from None
