"""Logins, access changes and audit queries that several files try on the cluster."""

from __future__ import annotations

import datetime
import json
import re
import subprocess
from collections import Counter
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient
from cryptography import x509

from strongbox.engine.host_calls import host_call
from strongbox.pki import certificate_profiles
from strongbox.pki.keystores import encode_pem_keystore
from strongbox.protocol.connection import make_tls_client_context
from strongbox.roles.access.host.acl_propagation import UnconfirmedBrokers, wait_for_acls
from strongbox.roles.access.host.reconcile import compare_access, confirm_access
from strongbox.roles.access.operations import make_access_change_call
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.audit.host import search
from strongbox.roles.kafka.shell_commands import build_broker_connection
from strongbox.services.host.own_broker import BrokerState
from strongbox.wiring.access import desired_access_state
from strongbox.workflows.verify.host import peer_tls_port_scan
from strongbox.workflows.verify.host.port_scan_types import ScanTarget
from tests.support.execution.speed import HANGS_S, until
from tests.support.hosts.call_replies import call_locally
from tests.support.local.access import NAME
from tests.support.local.brokers.cluster import COMPANY, START, Running
from tests.support.pki.signing_ca import Signer
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster
from tests.support.roles.access.settings import cluster


def gets_in(settings: dict[str, str]) -> bool:
    """Return whether a client with these settings gets metadata before it reports any error."""
    errors: list[KafkaError] = []
    quiet = {"log_level": "0", "broker.address.family": "v4", "error_cb": errors.append}
    with suppress(KafkaException):  # librdkafka itself rejects some settings
        client = AdminClient(settings | quiet)
        while not errors:
            with suppress(KafkaException):
                client.list_topics(timeout=1)
                return True
            client.poll(0)
    return False


def untrusted_keystore() -> bytes:
    """Return a broker's PEM keystore, issued by a CA that no broker trusts."""
    now, spec = (
        datetime.datetime.now(datetime.UTC),
        certificate_profiles.broker_internal(CLUSTER, NAME),
    )
    authorities, keyring = make_cluster(now)
    issuer = authorities.get_host_cert_issuer(spec.ca_name, now)
    return encode_pem_keystore(keyring.issue_certificate(spec, issuer, YEAR, now))


def signed(
    folder: Path, subject: x509.Name, by: Signer = COMPANY, start: datetime.datetime = START
) -> Path:
    """Write a key and a two-day certificate from an external CA; return the file's path."""
    path = folder / f"{len(list(folder.iterdir()))}.pem"
    path.write_bytes(by.identity(subject, start, days=2))
    return path


def let_in(broker: Running, port: int, identity: Path) -> bool:
    target = ScanTarget(NAME, NAME, port, "kafka", "", False, False, False)
    answer = peer_tls_port_scan.attempt_tls_handshake(
        target, make_tls_client_context(str(identity))
    )
    assert answer.let_in is not None, answer
    return answer.let_in


def declared_access(keeps_acls: bool = True, **settings: Any) -> DesiredAccess:
    """Return the desired state for these access_* settings, given without their prefix.

    :param keeps_acls: leave those of other tests alone, as they share the brokers.
    """
    desired = desired_access_state(
        cluster(**{f"access_{key}": value for key, value in settings.items()})
    )
    return replace(desired, complete=desired.complete - {"acls"}) if keeps_acls else desired


def access(broker: Running, step: str, declared: DesiredAccess) -> dict[str, Any]:
    """Return how the cluster differs from *declared*. The step ``change`` applies it first."""
    connection = build_broker_connection(broker.node)
    if step == "change":
        call_locally(make_access_change_call(connection, declared))
        both = connection.to(*(it.bootstrap_servers[0] for it in (broker.first, broker.node)))
        assert wait_for_acls(both, declared) == UnconfirmedBrokers([], [])
        assert confirm_access(both, declared, HANGS_S).state is BrokerState.CURRENT
    return asdict(call_locally(host_call(compare_access, connection, declared)))


def run(*words: str | Path, text: str = "") -> str:
    result = subprocess.run(words, input=text, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout


def wait_for_loaded_stores(folder: Path) -> None:
    """Wait until every server in *folder* has loaded the stores that are on disk."""
    listed = (
        re.findall(r"(?m)^(?:listener.*[.])?ssl[.]\w+store[.]location=(.*)", config.read_text())
        for config in folder.glob("*.properties")
    )
    wanted = {
        subprocess.run(
            f"sha256sum {' '.join(sorted({*files}))} | sha256sum | cut -c1-64",
            shell=True, capture_output=True, text=True, check=True,
        ).stdout.strip()
        for files in filter(None, listed)
    }  # fmt: skip
    until(
        lambda: {path.read_text().split()[1] for path in folder.glob("run*/stores")} == wanted,
        "everybody uses the stores on disk",
    )


def read_audit_lines(broker: Running) -> list[bytes]:
    """Return the audit log lines of all servers."""
    return [*search.read_log_lines(sorted(broker.log.parent.glob("*/*/audit/audit-*.jsonl")))]


def count_api_events(broker: Running) -> Counter[tuple[Any, ...]]:
    """Count API audit events by (principal, client ID, operation, *resources, was allowed)."""
    return Counter(
        (
            record["actor"]["user"].get("name", ""),
            record["src_endpoint"].get("name", ""),
            record["api"]["operation"],
            *sorted(f"{item['type']} {item['name']}" for item in record["resources"]),
            record["status_id"] == 1,
        )
        for record in map(json.loads, read_audit_lines(broker))
        if record["class_uid"] == 6003 and "count" not in record
    )
