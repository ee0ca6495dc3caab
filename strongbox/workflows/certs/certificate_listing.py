"""Collects all certificates of a cluster for ``strongbox certs``.

It runs two read-only commands on each host.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from typing import Any

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.engine.call_format import NoResponseError
from strongbox.pki import cluster_cas, external_ca, issued_client_certs
from strongbox.pki.cluster_cas import ClusterCas
from strongbox.roles.tls import expiry_report
from strongbox.roles.tls.expiry_report import CertificateReport, CertificateStatus
from strongbox.roles.tls.facts import (
    ObservedHostStores,
    PortHandshake,
    make_handshake_probe,
    make_keystores_probe,
    parse_host_keystore_report,
)
from strongbox.roles.tls.keystore_planning import (
    find_ca_directory_mismatches,
    jitter_renew_fraction,
)
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.roles.volumes.operations import make_volume_state_probe
from strongbox.runtime.cli_host_queries import open_inventory_connections
from strongbox.wiring import HostContext, get_host_context
from strongbox.wiring.client_certificates import list_certificates_in_use
from strongbox.wiring.host_context import build_rotation_hosts
from strongbox.wiring.locked_hosts import list_locked_volumes

#: A host's stores, and the certificates that its ports present. None if they could not be read.
_ObservedCertificates = tuple[ObservedHostStores | None, dict[int, PortHandshake] | None]


def collect_certificates(inventory: str, now: datetime.datetime) -> CertificateReport:
    """Return the status of the CA certificates, the issued client certificates, and those in the
    hosts' keystores and on their TLS ports.
    """
    with open_inventory_connections(inventory) as hosts:
        all_hosts = build_rotation_hosts(hosts.cluster)
        desired = {**all_hosts.hosts, **all_hosts.absent}
        settings = hosts.cluster.any_host.tls
        cas = cluster_cas.load_cluster_cas(settings.ca_dir, hosts.cluster.name)
        issued = issued_client_certs.load_issued_cert_records(cas.folder)
        stores = [store for item in desired.values() for store in item.stores.values()]
        files = sorted({store.issuers for store in stores if store.issuers})
        external_issuers = {file: external_ca.read_external_client_cas(file) for file in files}
        answers = hosts.query_all(
            hosts.cluster.nodes,
            lambda host: _read_host_certificates(host, get_host_context(hosts.cluster, host.name)),
        )
    entries = [
        *expiry_report.report_ca_certificates(cas, settings, now),
        *(
            entry
            for file, issuers in external_issuers.items()
            for entry in expiry_report.report_trusted_external_cas(file, issuers, settings, now)
        ),
        *expiry_report.report_client_certificates(issued, cas, settings.renew_fraction, now),
    ]
    unknown: dict[str, str] = {}
    for name, answer in answers.items():
        if isinstance(answer, NoResponseError):
            unknown[name] = str(answer).removeprefix(f"{name}: ")
            continue
        host_entries, problem = _build_host_certificate_entries(
            name, desired[name], answer, cas, now
        )
        entries += host_entries
        if problem:
            unknown[name] = problem
    uses = {
        name: answer[0].uses
        for name, answer in answers.items()
        if isinstance(answer, tuple) and answer[0]
    }
    in_use = list_certificates_in_use(hosts.cluster, uses, now)
    return CertificateReport(hosts.cluster.name, now, tuple(entries), unknown, in_use)


def _read_host_certificates(host: Any, context: HostContext) -> _ObservedCertificates:
    """Return a host's stores and the certificates on its ports.

    :raises NoResponseError: if its keystores are on a locked volume.
    """
    certificates = context.certificates
    raw_stores = make_keystores_probe(certificates).run_on(host, _ignore_errors=True)
    disk = parse_host_keystore_report(raw_stores) if raw_stores else None
    if disk and not disk.files and not context.volumes.settings.unencrypted:
        volumes = make_volume_state_probe(context.volumes).run_on(host, _ignore_errors=True)
        if volumes and (locked := list_locked_volumes(context, volumes)):
            raise NoResponseError(f"locked: volume {', '.join(locked)}: run `strongbox run unlock`")
    return disk, make_handshake_probe(certificates).run_on(host, _ignore_errors=True)


def report_host_keystores(
    name: str,
    declared: HostCertificates,
    disk: ObservedHostStores,
    cas: ClusterCas,
    now: datetime.datetime,
) -> Iterator[CertificateStatus]:
    """Yield the status of the certificate in each of a host's keystores."""
    fraction = jitter_renew_fraction(declared.settings.renew_fraction, declared.hostname)
    foreign = find_ca_directory_mismatches(declared, disk.stores, cas, now)
    return expiry_report.report_keystore_certificates(
        name, disk.stores, fraction, now, foreign, cas.retired_certificates()
    )


def _build_host_certificate_entries(
    name: str,
    certificates: HostCertificates,
    answer: _ObservedCertificates,
    cas: ClusterCas,
    now: datetime.datetime,
) -> tuple[list[CertificateStatus], str]:
    """Return the status of each certificate in a host's keystores and on its ports, and a message
    about any that could not be read.
    """
    disk, ports = answer
    if disk is None or ports is None:
        return [], "its certificates could not be read, see above"
    observed = disk.stores
    silent_ports = expiry_report.find_unresponsive_ports(certificates.listeners, ports)
    return [
        *report_host_keystores(name, certificates, disk, cas, now),
        *expiry_report.report_port_certificates(name, observed, certificates.listeners, ports),
    ], f"no answer on port {', '.join(map(str, silent_ports))}" if silent_ports else ""
