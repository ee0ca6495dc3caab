"""What a verification consists of: claims, what is declared of a host, and answers. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from cryptography import x509

from strongbox.roles.common.assets import Listing
from strongbox.roles.common.claims import Check as Check
from strongbox.roles.common.claims import CouldNotLook as CouldNotLook
from strongbox.roles.common.claims import Judgement as Judgement
from strongbox.roles.common.claims import Observed as Observed
from strongbox.roles.common.claims import RoleClaim as RoleClaim
from strongbox.roles.common.cryptoperiods import Cryptoperiods
from strongbox.roles.common.listener import Listener
from strongbox.roles.common.plan import ManagedDirectory, ManagedFile


class Outcome(StrEnum):
    """In the order in which a report shows them."""

    FINDING = "finding"
    UNKNOWN = "could not tell"
    OFF = "switched off"
    HOLDS = "holds"


def worst(outcomes: Iterable[Outcome]) -> Outcome:
    return min(outcomes, key=list(Outcome).index)


@dataclass(frozen=True)
class Answer:
    """
    :param evidence: deviations, reasons, settings or observations, depending on the outcome.
    :param remainder: of a check that is switched off in part: the evidence that the rest passed.
    """

    check: Check
    host: str
    outcome: Outcome
    evidence: tuple[str, ...]
    remainder: str = ""


@dataclass(frozen=True)
class KeyStore:
    """A key store of a host; ``password`` is the path of its password, empty with PEM."""

    keystore: str
    password: str = ""


@dataclass(frozen=True)
class ExpectedBroker:
    """What a running broker is asked about.

    :param port: of its INTERNAL listener.
    :param zookeeper: name and port of one server, for the one broker that asks it.
    :param chroot: the brokers' folder in ZooKeeper.
    :param owner: of what lies in it, as an ACL names it.
    :param levels: of its loggers, by name; ``root`` is that of all others.
    """

    id: int
    hostname: str
    port: int
    zookeeper: tuple[str, int] | None
    chroot: str
    owner: str
    properties: Mapping[str, str]
    levels: Mapping[str, str]


@dataclass(frozen=True)
class Expected:
    """A host as it is meant to be.

    :param hostname: under which the others reach it.
    :param roots: folders that belong to the service with all that is in them.
    :param folders: those that it writes to, which must lie on encrypted volumes.
    :param guard: script that says whether they do; empty where that is not declared.
    :param command: arguments that the service's process has.
    :param started_with: what the unit records at its start, by name.
    :param stores: key and trust stores of which the process says whether it uses them.
    :param issuers: certificates of each authority, those that have not expired; none when they
        cannot be read.
    :param renew_fraction: of a certificate's lifetime; with less left it is due for renewal.
    :param ports: more ports that may be open, as ``tcp/22``.
    :param metrics: folder on the host for what Prometheus is to know of the verification; empty
        where it knows nothing.
    :param weaker: what settings permit that is weaker than the default.
    :param accepted: the ``reason`` for such a choice, and ``until`` when it is right, by setting.
    :param texts: that the company answers to: keys of `requirements.TEXTS`.
    :param installed: folders with software, each of which a run has written down.
    :param switched_off: the checks that weaker settings switch off on it, with those settings.
    :param short_of: by the code of a requirement, the settings that ask for less than it does.
    :param external_roots: in PEM, by the authority whose certificates an external CA signs instead;
        empty when they cannot be read.
    :param assets: asks its roles for their entries in the inventory.
    """

    name: str
    hostname: str
    unit: str
    user: str
    java: str
    software: str
    managed: Sequence[ManagedDirectory | ManagedFile]
    roots: Sequence[str]
    folders: Sequence[str]
    command: Sequence[str]
    started_with: Mapping[str, str]
    listeners: Sequence[Listener]
    identities: Mapping[str, KeyStore]
    stores: Sequence[str] = ()
    issuers: Mapping[str, Sequence[x509.Certificate]] = field(default_factory=dict)
    renew_fraction: float = 0.0
    guard: str = ""
    ports: frozenset[str] = frozenset()
    questions: Sequence[RoleClaim] = ()
    metrics: str = ""
    broker: ExpectedBroker | None = None
    weaker: Sequence[str] = ()
    accepted: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    texts: Sequence[str] = ("pci-dss", "hipaa", "nist-800-53")
    installed: Sequence[str] = ()
    switched_off: Mapping[Check, Sequence[str]] = field(default_factory=dict)
    external_roots: Mapping[str, str] = field(default_factory=dict)
    short_of: Mapping[str, Sequence[str]] = field(default_factory=dict)
    assets: Callable[[], Listing] = Listing
    cryptoperiods: Cryptoperiods = field(default_factory=Cryptoperiods)


def setting_of(choice: str) -> str:
    """The setting that a line of `Expected.weaker` is about."""
    found = re.match(r"\w*", choice)
    return found[0] if found else ""


@dataclass(frozen=True)
class Looked:
    """What a host said, None where it said nothing.

    :param host: of `roles/evidence/probes/look.py`, and under ``paths`` what lies at those that are
        declared.
    :param wire: of `roles/evidence/probes/ask.py`, in the order of the ports that were asked.
    :param answers: of other roles' questions.
    :param problem: why there is nothing.
    :param assets: its entries in the inventory.
    """

    host: Mapping[str, Any] | None = None
    wire: Mapping[str, Any] | None = None
    answers: Sequence[Answer] = ()
    problem: str = ""
    assets: Listing = field(default_factory=Listing)
