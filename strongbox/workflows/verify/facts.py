"""Calls the verification's probes on a host, and requires each reply to be about what was asked.

A call that fails raises `InspectionError`, and does not end the run for that host.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from strongbox.compliance.check_types import InspectionError
from strongbox.engine.call_format import HostCallError
from strongbox.engine.fact_cache import get_prefetched, prefetch_calls
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.system.archive_spec import SOFTWARE, checksum_list_path
from strongbox.workflows.verify import broker_checks
from strongbox.workflows.verify.host.cipher_suites import (
    LocalPort,
    TlsSupport,
    enumerate_local_ports,
)
from strongbox.workflows.verify.host.collect_state import inspect_host
from strongbox.workflows.verify.host.host_state import (
    HostState,
    HostStateQuery,
    TreeRule,
    Unreadable,
)
from strongbox.workflows.verify.host.peer_tls_port_scan import scan_peer_ports
from strongbox.workflows.verify.host.port_scan_types import (
    NO_CA,
    PortScan,
    ScanTarget,
    UnreachablePort,
)
from strongbox.workflows.verify.model import ExpectedHost

#: A broker may have millions of files, and a firewall may let each port's connection time out.
PROBE_LIMIT_S = 2 * 3600


def make_host_state_query(declared: ExpectedHost, is_main: bool = True) -> HostStateQuery:
    """Return the unit, paths and services to inspect on a host.

    :param is_main: False for a further service, whose query leaves out what all services share.
    """
    user = declared.user
    trees = {
        **{root: TreeRule(["root", user], ["root", user], 0o007) for root in declared.roots},
        # Folders that the service writes to must belong to it alone, as in `roles.hardening`.
        **{
            item.path: TreeRule([user], [user], 0o777 & ~int(item.mode, 8))
            for item in declared.managed
            if isinstance(item, ManagedDirectory) and item.owner == user
        },
        # This folder holds the pipe for the process's output.
        f"/run/strongbox-{declared.unit}": TreeRule([user], [user], 0o077, pipes=True),
    }
    if is_main:
        groups = ["root", *(item.user for item in declared.services)]
        trees["/etc/strongbox"] = TreeRule(["root"], groups, 0o022)
        trees[SOFTWARE] = TreeRule(["root"], ["root"], 0o022)
    return HostStateQuery(
        unit=declared.unit,
        user=user,
        java=declared.java,
        software=declared.software,
        roots=[*declared.roots],
        folders=[*declared.folders],
        guard=declared.guard,
        command=[*declared.command],
        stores=[*declared.stores],
        paths=[item.path for item in declared.managed],
        trees=trees,
        installed={folder: checksum_list_path(folder) for folder in declared.installed},
        kafka=broker_checks.make_broker_query(declared),
        zookeeper=broker_checks.make_znode_query(declared),
        with_jars=is_main,
        other_units=[*declared.other_units],
    )


def prefetch_inspection(declared: ExpectedHost, targets: Sequence[ScanTarget]) -> None:
    """Make the calls of this module's other functions in one process, which saves their starts."""
    calls: list[HostCall[Any]] = [
        *(
            host_call(inspect_host, make_host_state_query(service, service is declared))
            for service in (declared, *declared.other_services)
        ),
        _make_tls_support_call(declared),
        _make_scan_call(declared, targets),
    ]
    with _explaining_failure():
        prefetch_calls(declared.name, *(call.within(PROBE_LIMIT_S) for call in calls))


def _make_scan_call(
    declared: ExpectedHost, targets: Sequence[ScanTarget]
) -> HostCall[list[PortScan | UnreachablePort]]:
    identities = {name: (it.keystore, it.password) for name, it in declared.identities.items()}
    return host_call(scan_peer_ports, identities, [*targets])


def _make_tls_support_call(declared: ExpectedHost) -> HostCall[list[TlsSupport]]:
    ports = [LocalPort(declared.hostname, item.port, item.protocol) for item in declared.listeners]
    return host_call(enumerate_local_ports, ports)


def fetch_host_state(host: Any, declared: ExpectedHost, is_main: bool = True) -> HostState:
    """Return the state of a pyinfra host's service, process, files and sockets."""
    query = make_host_state_query(declared, is_main)
    state = _call_probe(host, host_call(inspect_host, query))
    _require_requested(
        "paths",
        (isinstance(state.paths, Unreadable) or {*state.paths} == {*query.paths})
        and (isinstance(state.installed, Unreadable) or {*state.installed} == {*query.installed})
        and (isinstance(state.below, Unreadable) or {*state.below} <= {*query.trees}),
    )
    jars = state.jars if isinstance(state.jars, list) else []
    _require_requested("jars", all(re.fullmatch("[0-9a-f]{64}", jar.sha256) for jar in jars))
    return state


def fetch_port_scans(
    host: Any, declared: ExpectedHost, targets: Sequence[ScanTarget]
) -> list[PortScan | UnreachablePort]:
    """Have a host scan other hosts' ports, and return the results in the order of *targets*."""
    scans = _call_probe(host, _make_scan_call(declared, targets))
    _require_requested("ports", len(scans) == len(targets))
    used = {it.other.ca_name for it in scans if isinstance(it, PortScan) and it.other}
    _require_requested("CAs", used <= {*declared.identities, NO_CA})
    return scans


def fetch_tls_support(host: Any, declared: ExpectedHost) -> list[TlsSupport]:
    """Return what each of a host's own listeners accepts. A failure is each one's ``error``."""
    try:
        found = _call_probe(host, _make_tls_support_call(declared))
        _require_requested("ports", len(found) == len(declared.listeners))
    except InspectionError as error:
        return [TlsSupport({}, error=str(error))] * len(declared.listeners)
    return found


def _call_probe[T](host: Any, call: HostCall[T]) -> T:
    call = call.within(PROBE_LIMIT_S)
    with _explaining_failure():
        earlier = get_prefetched(call, host.name)
        return call.run_on(host) if earlier is None else earlier


@contextmanager
def _explaining_failure() -> Iterator[None]:
    try:
        yield
    except HostCallError as error:
        raise InspectionError(
            f"the probe failed on the host: {error.reason}; check SSH access to it and that "
            "python3 runs there as root, then run again"
        ) from None


def _require_requested(what: str, is_requested: bool) -> None:
    if not is_requested:
        raise InspectionError(
            f"the host reported on other {what} than were requested: run again, and if it "
            "persists, examine the host"
        )
