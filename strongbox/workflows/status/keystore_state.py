"""Compares the hosts' keystores and truststores with the folder, for ``strongbox status``."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from strongbox.operator_io.errors import OperatorError
from strongbox.pki.cluster_cas import ClusterCas
from strongbox.roles.tls.expiry_report import CertificateStatus
from strongbox.roles.tls.facts import parse_host_keystore_report
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.keystore_planning import build_desired_stores
from strongbox.roles.tls.missed_renewals import has_missed_renewal, parse_missed_renewals
from strongbox.roles.tls.plan import StoreDecision, decide_keystore_action
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.wiring import HostContext
from strongbox.workflows.certs.certificate_listing import report_host_keystores
from strongbox.workflows.status.findings import HostStatus
from strongbox.workflows.status.service_state import ObservedHost

_DOWN = ("stopped", "restarting", "not responding")


@dataclass
class KeystoreReview:
    """The state of the stores on all hosts whose volumes are open and services installed.

    :param stores: by host and base path.
    :param missed_renewal: the hosts that a replacement of the keys has not reached.
    :param changes: what a deploy would change, by host and store name.
    :param start_blockers: why a service that is down cannot start, by host and unit.
    :param problem: why stores could not be compared with the folder.
    """

    stores: dict[str, Mapping[str, ObservedStore]] = field(default_factory=dict)
    certificates: list[CertificateStatus] = field(default_factory=list)
    missed_renewal: list[str] = field(default_factory=list)
    changes: dict[str, dict[str, StoreDecision]] = field(default_factory=dict)
    start_blockers: dict[tuple[str, str], list[str]] = field(default_factory=dict)
    problem: str = ""

    def add_to(self, state: HostStatus) -> HostStatus:
        """Return a service's state with the faults of its stores."""
        changes = self.changes.get(state.name, {})
        return replace(
            state,
            outdated_stores=[
                (f"keystore {name} is outdated: {change}", change.waits)
                for name, change in changes.items()
            ],
            has_faulty_store=any(change.shows_fault for change in changes.values()),
            start_blockers=self.start_blockers.get((state.name, state.unit), []),
        )


def review_keystores(
    contexts: Mapping[str, HostContext],
    observed: Mapping[str, ObservedHost],
    states: Sequence[HostStatus],
    cas: ClusterCas,
    now: datetime.datetime,
) -> KeystoreReview:
    records = (line for host in observed.values() for line in host.stores.missed_renewals)
    missed_renewals = parse_missed_renewals(records, now)
    incomplete = {state.name for state in states if not _is_mounted_and_installed(state)}
    review = KeystoreReview()
    for name, context in contexts.items():
        if name not in observed or name in incomplete:
            continue
        declared = context.certificates
        on_disk = parse_host_keystore_report(observed[name].stores)
        certificates = [*report_host_keystores(name, declared, on_disk, cas, now)]
        review.certificates += certificates
        review.stores[name] = on_disk.stores

        lost_stores: set[str] = set()
        for service in _list_down_services(context, states):
            blockers = _find_start_blockers(service, on_disk.stores)
            review.start_blockers[name, service.node.unit] = [*blockers.values()]
            lost_stores.update(blockers)

        if has_missed_renewal(declared, on_disk.stores, missed_renewals):
            review.missed_renewal.append(name)

        without_finding = {
            base: store
            for (base, store), certificate in zip(on_disk.stores.items(), certificates, strict=True)
            if not certificate.problem and base not in lost_stores
        }
        try:
            review.changes[name] = dict(_compare_stores(declared, without_finding, now))
        except OperatorError as error:
            review.problem = str(error)
    return review


def _is_mounted_and_installed(state: HostStatus) -> bool:
    return not state.has_closed_volume and state.service != "not installed"


def _list_down_services(host: HostContext, states: Sequence[HostStatus]) -> list[HostContext]:
    units = {state.unit for state in states if state.name == host.name and state.service in _DOWN}
    return [service for service in host.services if service.node.unit in units]


def _find_start_blockers(
    service: HostContext, stores: Mapping[str, ObservedStore]
) -> dict[str, str]:
    """Return, by base path, why a service cannot load a keystore and its truststore.

    If both are missing, they may only be newly declared, and the service then starts without them.
    """
    needed = service.service_role_input.keystore_and_truststore_files
    blockers = {}
    for base, store in stores.items():
        paths = service.certificates.get_store_paths(base)
        is_incomplete = bool(store.chain) != bool(store.trusted) and not store.left_over
        if is_incomplete and paths.keystore in needed:
            lost = f"truststore {paths.truststore}" if store.chain else f"keystore {paths.keystore}"
            blockers[base] = f"its {lost} is missing or unreadable"
    return blockers


def _compare_stores(
    declared: HostCertificates, stores: Mapping[str, ObservedStore], now: datetime.datetime
) -> Iterator[tuple[str, StoreDecision]]:
    """Yield the name of each of these stores that a deploy would change, and how."""
    desired = build_desired_stores(declared, now)
    for base, store in stores.items():
        decision = decide_keystore_action(store, desired[base], now)
        if not decision.is_up_to_date:
            yield base.rpartition("/")[2], decision
