"""Retired from `strongbox.roles.tls.facts`."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any

from strongbox.compat.retired.engine_facts import parse_paths
from strongbox.compat.retired.inline_calls import OptionalCallFact
from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.engine.facts import lines_with_prefix
from strongbox.engine.host_calls import HostCall, HostCallError, host_call
from strongbox.roles.tls.clock_offset import offset_beyond_round_trip
from strongbox.roles.tls.facts import (
    ObservedHostStores,
    _spki_sha256,
    make_csr_call,
    make_handshakes_call,
    parse_handshake_reports,
    parse_host_keystore_report,
    parse_pem_or_empty,
)
from strongbox.roles.tls.host.clock_probe import ClockReading, read_clock
from strongbox.roles.tls.host.keystore_probe import HostStoresReport, StoreQuery, probe_stores
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.pki import keystores
from strongbox.roles.tls.pki.certificate_profiles import LeafSpec
from strongbox.roles.tls.pki.keystores import StorePaths, StoreType
from strongbox.roles.tls.store_specs import HostCertificates


class ClockOffset(OptionalCallFact):
    def make_call(self) -> HostCall[ClockReading]:
        self.asked = time.time()
        return host_call(read_clock)

    def convert(self, result: ClockReading) -> float:
        return offset_beyond_round_trip(result.seconds, self.asked)


CLOCK: HostQuery[float] = HostQuery(ClockOffset, {})


class SigningRequest(OptionalCallFact):
    def make_call(self, base: str, spec: LeafSpec) -> HostCall[bytes]:
        return make_csr_call(base, spec)


class PortHandshakes(OptionalCallFact):
    def make_call(
        self, hostname: str, ports: Sequence[tuple[int, StorePaths | None]]
    ) -> HostCall[Any]:
        return make_handshakes_call(hostname, ports)

    def convert(self, result: Any) -> Any:
        parsed = parse_handshake_reports(self.call.arguments[1], result)
        return None if isinstance(parsed, HostCallError) else parsed


def parse(
    lines: list[str], kinds: Mapping[str, StoreType], asked: float, answered: float
) -> ObservedHostStores:
    sections: dict[str, str] = defaultdict(str)
    for line in lines:
        what, _, value = line.partition("\t")
        sections[what] += f"{value}\n"
    paths = lines_with_prefix(lines, "path")
    there = parse_paths(paths, [path.partition("\t")[0] for path in paths])
    stores = {}
    for base, kind in kinds.items():
        store = keystores.build_store_paths(base, kind)
        stores[base] = ObservedStore(
            keystore=store.keystore in there,
            chain=parse_pem_or_empty(sections[f"pem {store.keystore}"].encode()),
            key_spki_sha256=_spki_sha256(sections[f"key {base}"]),
            truststore=store.truststore in there,
            trusted=parse_pem_or_empty(sections[f"pem {store.truststore}"].encode()),
            left_over=f"left {base}" in sections,
            new_spki_sha256=_spki_sha256(sections[f"new {base}"]),
        )
    all_there = {path.rpartition("-trust.")[0] for path in lines_with_prefix(lines, "store")}
    return ObservedHostStores(stores, there, sorted(all_there - kinds.keys()))


def _make_store_query(base: str, kind: StoreType) -> StoreQuery:
    paths = keystores.build_store_paths(base, kind)
    (other,) = (keystores.build_store_paths(base, it) for it in StoreType if it is not kind)
    new_key = keystores.key_awaiting_cert_path(base)
    return StoreQuery(
        paths.keystore, paths.truststore, paths.password, new_key, [*other.all_paths()]
    )


class StoresState(OptionalCallFact):
    def make_call(self, kinds: Mapping[str, StoreType]) -> HostCall[HostStoresReport]:
        queries = {base: asdict(_make_store_query(base, kind)) for base, kind in kinds.items()}
        return host_call(probe_stores, queries)

    def convert(self, result: HostStoresReport) -> ObservedHostStores:
        return parse_host_keystore_report(result)


def question(certificates: Any, *arguments: Any, **options: Any) -> HostQuery[Any]:
    """Return the query for a host's stores. Later releases had `make_probe_query` here."""
    if not isinstance(certificates, HostCertificates):
        return make_probe_query(certificates, *arguments, **options)
    kinds = {base: certificates.get_store_type(base) for base in certificates.stores}
    return HostQuery(StoresState, {"kinds": kinds})
