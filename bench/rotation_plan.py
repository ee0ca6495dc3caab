"""Measures the time and memory for planning a rotation of many hosts. Needs no lab.

python -m bench.rotation_plan [--hosts 1000]
"""

from __future__ import annotations

import datetime
import time
import tracemalloc
from pathlib import Path

from bench.figures import options
from strongbox.pki import ca_lifecycle, certificate_profiles, private_keys
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CertificateAuthority, ClusterCas
from strongbox.pki.private_keys import KeyType
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls.keystore_diff import DesiredStore, ObservedStore
from strongbox.roles.tls.plan import decide_keystore_action
from strongbox.roles.tls.rotation.ca_plan import simulate_ca_rotation
from strongbox.roles.tls.rotation.participants import build_ca_rotation_states
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec

CLUSTER, YEAR = "payments", datetime.timedelta(days=365)
Seen = dict[str, dict[str, ObservedStore]]


def make(
    count: int, now: datetime.datetime
) -> tuple[ClusterCas, dict[str, HostCertificates], Seen]:
    """Return brokers with three stores each, as the probe reports them."""
    issuers = {name: private_keys.generate_private_key(KeyType.EC_P256) for name in CaName}
    generations = {
        name: (
            CertificateAuthority(
                name, 1, ca_lifecycle.build_ca_certificate(CLUSTER, name, 1, key, 3650, now),
                Path(f"{name}-g1.key.age"),
            ),
        )
        for name, key in issuers.items()
    }  # fmt: skip
    hosts: dict[str, HostCertificates] = {}
    seen: Seen = {}
    for number in range(count):
        name = f"kafka{number}"
        specs = {
            "internal": certificate_profiles.broker_internal(CLUSTER, name),
            "client": certificate_profiles.broker_client_listener(CLUSTER, name),
            "zookeeper": certificate_profiles.zookeeper_client_cert_spec(CLUSTER),
        }
        hosts[name] = HostCertificates(
            name,
            CLUSTER,
            name,
            "java",
            TlsSettings(),
            "kafka",
            {store: StoreSpec(spec) for store, spec in specs.items()},
        )
        seen[name] = {}
        for store, spec in specs.items():
            issuer = generations[spec.ca_name][0].certificate
            made = certificate_profiles.issue_leaf_certificate(
                spec, issuer, issuers[spec.ca_name], YEAR, now
            )
            seen[name][store] = ObservedStore(
                True, (made.certificate,), private_keys.spki_sha256(made.key), True, (issuer,)
            )  # fmt: skip
    return ClusterCas(CLUSTER, Path("ca"), generations), hosts, seen


def plan(
    cas: ClusterCas, hosts: dict[str, HostCertificates], seen: Seen, now: datetime.datetime
) -> int:
    """What `roles.tls.rotation.deploy` does between reading the hosts and printing the table."""
    due = set()
    for name, item in hosts.items():
        for base, store in item.stores.items():
            spec = store.spec
            wanted = DesiredStore(
                spec, cas.get_host_cert_issuer(spec.ca_name, now).certificate, cas.all_certificates(),
                cas.trusted_certificates(spec.ca_name, now), YEAR, 1 / 3,
            )  # fmt: skip
            if decide_keystore_action(seen[name][base], wanted, now).issue:
                due.add((name, base))
    found = build_ca_rotation_states(cas, hosts, seen, [], now)
    forecasts = [
        simulate_ca_rotation(item, due & item.stores.keys(), True) for item in found.values()
    ]
    return sum(len(places) for item in forecasts for places in item.steps.values())


def main() -> None:
    count = options(__doc__, hosts=1000).hosts
    now = datetime.datetime.now(datetime.UTC)
    made = make(count, now)
    began = time.process_time()
    changes = plan(*made, now)
    seconds = time.process_time() - began
    tracemalloc.start()
    plan(*made, now)
    peak = tracemalloc.get_traced_memory()[1]
    print(f"{count} hosts: {changes} changes planned in {seconds:.2f} s of CPU, "
          f"{peak / 2**20:.0f} MiB at most")  # fmt: skip


if __name__ == "__main__":
    main()
