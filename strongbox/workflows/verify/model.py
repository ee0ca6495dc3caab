"""The data types of a verification: a host's expected state, probe results and outcomes. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from cryptography import x509

from strongbox.compliance.check_types import (
    Check,
    CheckOutcome,
    RoleCheck,
)
from strongbox.compliance.crypto_assets import AssetListing
from strongbox.compliance.cryptoperiods import Cryptoperiods
from strongbox.compliance.gap_types import Risk
from strongbox.compliance.report_signing import ReportSigning
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.tls_port_spec import Listener
from strongbox.workflows.verify.host.host_state import HostState
from strongbox.workflows.verify.host.port_scan_types import PortScan, UnreachablePort
from strongbox.workflows.verify.library_scan import LibraryScanner

#: The ID of the check that the inventory has all of the cluster's servers.
MEMBERS_CHECK = "cluster.members"


def worst_outcome(outcomes: Iterable[CheckOutcome]) -> CheckOutcome:
    return min(outcomes, key=list(CheckOutcome).index)


@dataclass(frozen=True)
class CheckAnswer:
    """The outcome of one check on one host, with its evidence.

    :param evidence: deviations, reasons, settings or observations, depending on the outcome.
    :param remainder: if the check is switched off in part, the evidence that the rest passed.
    :param baseline: see `CheckResult`.
    """

    check: Check
    host: str
    outcome: CheckOutcome
    evidence: tuple[str, ...]
    remainder: str = ""
    baseline: Sequence[str] | None = None


def select_membership_gaps(answers: Iterable[CheckAnswer]) -> list[CheckAnswer]:
    """Return the answers by which the cluster has, or may have, servers outside the inventory."""
    return [
        it
        for it in answers
        if it.check.id == MEMBERS_CHECK and it.outcome is not CheckOutcome.HOLDS
    ]


@dataclass(frozen=True)
class KeyStore:
    """The path of a host's keystore and of its password file. ``password`` is empty for PEM."""

    keystore: str
    password: str = ""


@dataclass(frozen=True)
class ExpectedBroker:
    """The declared state of a broker, and the addresses at which to query it.

    :param port: the port of the INTERNAL listener.
    :param zookeeper: host name and port of a ZooKeeper server. Set only for the one broker that
        reads the znode ACLs.
    :param chroot: the brokers' chroot path in ZooKeeper.
    :param owner: the identity that must own the znodes there, as an ACL names it.
    :param levels: log levels by logger name; ``root`` is the default.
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
class ExpectedHost:
    """The declared state of a host, with which a verification compares the observed state.

    :param hostname: the name under which other hosts reach it.
    :param roots: folders that belong to the service, with all their content.
    :param folders: folders that the service writes to, which must be on encrypted volumes.
    :param guard: the pre-start script that tests that the folders are encrypted; empty if volumes
        are unencrypted.
    :param command: the arguments of the service's process.
    :param started_with: the configuration digests that the systemd unit must have recorded at its
        start, by name.
    :param stores: keystores and truststores that the process must report as loaded.
    :param issuers: the unexpired certificates of each CA; empty if they cannot be read.
    :param renew_fraction: a certificate is due for renewal when less than this fraction of its
        lifetime is left.
    :param ports: further ports that may be open, such as ``tcp/22``.
    :param role_checks: the checks that the host's roles contribute.
    :param metrics: the host's folder for the verification's Prometheus metrics; empty for none.
    :param weaker: a line for each setting that is weaker than its default.
    :param accepted: the ``reason`` and ``until`` date of each accepted security-weakening setting,
        by its name.
    :param frameworks: the compliance frameworks to report on, as keys of
        `compliance_controls.FRAMEWORKS`.
    :param installed: software folders, for each of which a run has recorded checksums.
    :param switched_off: the checks that security-weakening settings switch off on the host, with
        those settings.
    :param short_of: by requirement code, the settings that fall short of the requirement.
    :param external_roots: root certificates in PEM, by the name of the CA that an external CA
        replaces; empty if they cannot be read.
    :param company_roots: root certificates in PEM, by the name of the CA that chains to them.
    :param assets: returns the entries of the host's roles in the cryptographic inventory.
    :param ebs_only_volumes: the IDs of the volumes that EBS encrypts without LUKS.
    :param other_services: the other services of a shared host. Only their fields that describe a
        service are used; those of this object that describe the host cover all services.
    :param is_only_host: the cluster has no other host, so this one scans its own ports.
    :param is_root_on_encrypted_ebs: asks AWS, if the host is there; None if that is unknown.
    :param risks: the known gaps that apply to the cluster, the worst first.
    :param controller: like ``broker``, if the service is a KRaft controller.
    :param other_units: the units that strongbox writes beside those of the services, such as the
        exporter's and the audit forwarder's, each with the path of its file.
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
    role_checks: Sequence[RoleCheck] = ()
    metrics: str = ""
    broker: ExpectedBroker | None = None
    weaker: Sequence[str] = ()
    accepted: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    frameworks: Sequence[str] = ("pci-dss", "hipaa", "nist-800-53")
    installed: Sequence[str] = ()
    switched_off: Mapping[Check, Sequence[str]] = field(default_factory=dict)
    external_roots: Mapping[str, str] = field(default_factory=dict)
    short_of: Mapping[str, Sequence[str]] = field(default_factory=dict)
    assets: Callable[[], AssetListing] = AssetListing
    cryptoperiods: Cryptoperiods = field(default_factory=Cryptoperiods)
    ebs_only_volumes: Sequence[str] = ()
    signing: ReportSigning | None = None
    other_services: Sequence[ExpectedHost] = ()
    is_only_host: bool = False
    scanner: LibraryScanner | None = None
    company_roots: Mapping[str, str] = field(default_factory=dict)
    is_root_on_encrypted_ebs: Callable[[], bool | None] = lambda: False
    risks: Sequence[Risk] = ()
    controller: ExpectedBroker | None = None
    other_units: Mapping[str, str] = field(default_factory=dict)

    @property
    def services(self) -> list[ExpectedHost]:
        """The declared state of each of the host's services, the main one first."""
        return [self, *self.other_services]


def parse_setting_name(choice: str) -> str:
    """Return the setting's name from a report line that describes a security-weakening setting."""
    found = re.match(r"\w*", choice)
    return found[0] if found else ""


@dataclass(frozen=True)
class HostInspection:
    """The results of all probes on one host. ``host`` and ``wire`` are None if probing failed.

    :param wire: the host's scans of other hosts' ports, in the order of `list_ports_to_scan`.
    :param answers: the results of the checks that other roles contribute.
    :param problem: why the host could not be inspected.
    :param assets: the host's entries in the cryptographic inventory.
    :param outage: the finding, with its fix, if the host is unreachable, refused or locked.
    :param other_service_states: the state of a shared host's other services, by unit.
    :param identity_place: where it keeps the key with which it has proved its pin, if it has.
    :param is_root_on_encrypted_ebs: None if that is unknown.
    :param has_failed_proof: the host has a pin, and has not presented that certificate.
    :param claims_tpm_fault: it blames a known fault of its TPM for that.
    """

    host: HostState | None = None
    wire: Sequence[PortScan | UnreachablePort] | None = None
    answers: Sequence[CheckAnswer] = ()
    problem: str = ""
    assets: AssetListing = field(default_factory=AssetListing)
    outage: str = ""
    other_service_states: Mapping[str, HostState] = field(default_factory=dict)
    identity_place: str = ""
    is_root_on_encrypted_ebs: bool | None = False
    has_failed_proof: bool = False
    claims_tpm_fault: bool = False
