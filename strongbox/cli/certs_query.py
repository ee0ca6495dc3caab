"""Collects all certificates of a cluster for ``strongbox certs``, with two read-only commands a
host.
"""

from __future__ import annotations

import datetime
from typing import Any

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.roles.tls import expiry_report
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.expiry_report import Entry, Overview
from strongbox.roles.tls.facts import (
    HostStores,
    Served,
    read_stores,
    served_question,
    stores_question,
)
from strongbox.roles.tls.pki import authority, external_ca, issued_certificates
from strongbox.roles.tls.pki.authority import Authorities
from strongbox.roles.tls.store_state import spread, strangers
from strongbox.runtime.adhoc_queries import Unanswered, opened
from strongbox.wiring import fleet

#: A host's stores, and the certificates that its ports present. None if they could not be read.
_Seen = tuple[HostStores | None, dict[int, Served] | None]


def look(inventory: str, now: datetime.datetime) -> Overview:
    """Return an overview of the CAs, the issued client certificates, and all hosts' stores and
    ports.
    """
    with opened(inventory) as hosts:
        all_hosts = fleet(hosts.cluster)
        desired = {**all_hosts.hosts, **all_hosts.absent}
        settings = hosts.cluster.shared.tls
        authorities = authority.load(settings.authority_dir, hosts.cluster.name)
        issued = issued_certificates.load(authorities.folder)
        stores = [store for item in desired.values() for store in item.stores.values()]
        files = sorted({store.issuers for store in stores if store.issuers})
        external_issuers = {file: external_ca.issuers(file) for file in files}
        answers = hosts.ask_all(hosts.cluster.nodes, lambda host: _read(host, desired[host.name]))
    entries = [
        *expiry_report.of_authorities(authorities, settings, now),
        *(
            entry
            for file, issuers in external_issuers.items()
            for entry in expiry_report.of_issuers(file, issuers, settings, now)
        ),
        *expiry_report.of_identities(issued, authorities, settings.renew_fraction, now),
    ]
    unknown: dict[str, str] = {}
    for name, answer in answers.items():
        if isinstance(answer, Unanswered):
            unknown[name] = str(answer).removeprefix(f"{name}: ")
            continue
        host_entries, problem = _of_host(name, desired[name], answer, authorities, now)
        entries += host_entries
        if problem:
            unknown[name] = problem
    return Overview(hosts.cluster.name, now, tuple(entries), unknown)


def _read(host: Any, certificates: HostCertificates) -> _Seen:
    raw_stores = stores_question(certificates).of(host, _ignore_errors=True)
    disk = read_stores(raw_stores) if raw_stores else None
    return disk, served_question(certificates).of(host, _ignore_errors=True)


def _of_host(
    name: str,
    certificates: HostCertificates,
    answer: _Seen,
    authorities: Authorities,
    now: datetime.datetime,
) -> tuple[list[Entry], str]:
    """Return a host's overview entries, and a message about anything that could not be read."""
    disk, ports = answer
    if disk is None or ports is None:
        return [], "its certificates could not be read, see above"
    observed = disk.stores
    fraction = spread(certificates.settings.renew_fraction, certificates.hostname)
    foreign = strangers(certificates, observed, authorities, now)
    silent_ports = expiry_report.silent(certificates.listeners, ports)
    return [
        *expiry_report.of_stores(name, observed, fraction, now, foreign, authorities.retired()),
        *expiry_report.of_ports(name, observed, certificates.listeners, ports),
    ], f"no answer on port {', '.join(map(str, silent_ports))}" if silent_ports else ""
