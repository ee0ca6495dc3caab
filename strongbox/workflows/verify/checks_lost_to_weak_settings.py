"""Lists the checks that each security-weakening setting switches off, wholly or in part.

Such a check cannot pass, so no requirement that cites it is shown as met. If it still runs, its
findings are reported.
"""

from __future__ import annotations

from collections.abc import Mapping

_KERNEL = ("host.system", "host.core-pattern", "host.suid-dumpable", "host.ptrace", "host.sysctls")

#: Ids of checks, by the current name of the setting. Every weaker setting has an entry.
SWITCHED_OFF: Mapping[str, tuple[str, ...]] = {
    "hardening_kdump_allowed": ("host.system",),
    "hardening_kernel_unprotected": _KERNEL,
    "kafka_apache_classes": ("service.faults",),
    "kafka_reviewed_classes": ("service.faults",),
    "kafka_client_auth": ("wire.certificate", "wire.authority"),
    "volumes_extra_keyslots": ("volumes.keys",),
    "volumes_unencrypted": (
        "volumes.encrypted", "volumes.declared", "volumes.keys", "volumes.tried",
    ),
    "volumes_unlock_on_ssh_key": (),  # no check covers it: see the known gap stolen-root-disk
    "volumes_unlock_sealed_by": ("volumes.keys",),
    "zookeeper_quorum_reverse_dns": ("wire.name", "service.faults"),
    # These concern availability, which no check covers.
    "evidence_allow_crashes": (),
    "kafka_allow_acks_from_memory": (),
    "kafka_allow_acks_from_one_replica": (),
    "kafka_allow_unsafe_restart": (),
    # A listener that trusts another CA or an OIDC issuer still authenticates every client.
    "kafka_listeners": (),
    # Every check still applies to the worker and to the broker.
    "connect_beside_broker": (),
}  # fmt: skip

#: Checks switched off during a takeover: by a plaintext port, and by a ZooKeeper without TLS.
BY_PLAINTEXT_PORT = (
    "wire.plaintext", "wire.certificate", "wire.cipher", "wire.version", "kafka.acls",
    "access.declared", "access.revoked",
)  # fmt: skip
BY_PLAINTEXT_ZOOKEEPER = ("wire.plaintext", "zookeeper.acls")
