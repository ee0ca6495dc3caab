"""Listeners for applications that use SCRAM, a certificate from an external CA, or OIDC.

These tests leave the cluster with other listeners, so conftest.py runs them last.
"""

from __future__ import annotations

import datetime
import json
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from tests.support.clients.added_listeners import (
    Declared,
    assert_no_password_in_files,
    assert_oidc_principals_lose_access,
    bundle,
    install_without_leaks,
    run,
)
from tests.support.clients.lab_clients import exchange, forget
from tests.support.clients.scram_passwords import set_password_by_hand
from tests.support.cluster.fencing import fenced
from tests.support.cluster.lab_cluster import SITE, Cluster
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.execution.thorough import takes_long
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY, Signer
from tests.support.verification.verify_runs import VERIFY, answers

pytestmark = takes_long

PAYROLL = "CN=payroll,O=Bank AG"
START = datetime.datetime.now(datetime.UTC) - DAY
ROOT, SUCCESSOR = (signing_ca.root(name, START) for name in ("Bank root", "Bank root 2"))


@pytest.fixture(scope="module")
def declared(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Declared:
    folder = tmp_path_factory.mktemp("declared")
    company = {"issuers": str(folder / "company.pem"), "applications": {"payroll": PAYROLL}}
    listeners = {
        "PARTNERS": {"port": 9095, "auth": "scram", "names": ["kafka.partners.example"]},
        "EDGE": {"port": 9096, "advertised": "kafka{id}.lab.test:9096"},
        "COMPANY": {"port": 9097, **company},
    }
    made = Declared(folder, {"kafka_listeners": listeners, "kafka_reauth_s": 10})
    made.write(kafka_users={"billing": {"sha512_file": made.password("billing")}})
    made.trust(ROOT)
    forget(cluster, "billing")  # another test's certificate would collide with the user
    return made


def certified(folder: Path, by: Signer) -> Path:
    """Add a key and a certificate from the external CA to an application's bundle."""
    subject = x509.Name.from_rfc4514_string(PAYROLL)
    (folder / "own.pem").write_bytes(by.identity(subject, START))
    return folder


_LIST = """
import json, sys
from pathlib import Path
from confluent_kafka.admin import AdminClient
from lab.load import read_properties
settings = {**read_properties(Path(sys.argv[1])), **json.loads(sys.argv[2])}
AdminClient(settings).list_topics(timeout=int(sys.argv[3]))
"""


def assert_lists(cluster: Cluster, properties: Path, lists: bool, **changes: str) -> None:
    """Assert whether a client can list topics. A rejected one retries until its timeout."""
    words = (str(properties), json.dumps(changes), "1800" if lists else "10")
    result = cluster.within(sys.executable, "-c", _LIST, *words)
    assert (result.returncode == 0) is lists, (properties, changes, result.stderr[-1000:])


def refuses_everybody_else(cluster: Cluster, properties: Path) -> None:
    borrowed = {"sasl.username": "admin@operators", "sasl.password": "borrowed-by-a-test"}
    set_password_by_hand(cluster, borrowed["sasl.username"], borrowed["sasl.password"])
    refused = [
        {"sasl.password": "another-password"},
        {"sasl.mechanism": "PLAIN"},
        {"security.protocol": "sasl_plaintext"},
        {"security.protocol": "plaintext"},
        borrowed,
    ]
    for changes in ({}, *refused):
        assert_lists(cluster, properties, changes == {}, **changes)
    cluster.kafka("configs", "--alter", "--entity-type", "users", "--entity-name",
                  borrowed["sasl.username"], "--delete-config", "SCRAM-SHA-512")  # fmt: skip


def test_clients_use_added_scram_and_mtls_listeners_and_no_password_leaks(
    cluster: Cluster, declared: Declared
) -> None:
    inventory = str(declared.inventory)
    # At first the others lack the SCRAM listener.
    install_without_leaks(cluster, declared, ("--limit", "kafka1"), ())

    drift = cluster.python("-m", "strongbox", "drift", inventory, SITE)
    assert drift.returncode == 0, (drift.stdout + drift.stderr)[-3000:]

    for name, listener in (("billing", "PARTNERS"), ("edge", "EDGE"), ("payroll", "COMPANY")):
        folder = bundle(cluster, declared, "clients", name, listener)
        if name == "payroll":
            certified(folder, ROOT)
        exchange(cluster, f"of-{name}", "through an added listener", folder)

    refuses_everybody_else(cluster, declared.folder / "clients/billing/librdkafka.properties")
    certificates = cluster.python("-m", "strongbox", "certs", inventory)
    assert certificates.returncode == 0, certificates.stdout + certificates.stderr
    for words in ("9095 partners", "9097 company", "Bank root"):
        assert words in certificates.stdout
    verified = cluster.python("-m", "pyinfra", inventory, VERIFY, "--json")
    assert verified.stdout, verified.stderr[-3000:]
    report = json.loads(verified.stdout)
    assert answers(report, "finding") == answers(report, "could not tell") == {}
    assert "port 9095" in answers(report, "holds")["wire.password", "kafka1"][0]
    assert "port 9097" in answers(report, "holds")["wire.authority", "kafka1"][0]
    assert_no_password_in_files(cluster, declared)


def test_scram_passwords_and_an_external_client_ca_are_rotated_under_load_without_restart(
    cluster: Cluster, declared: Declared, tmp_path: Path
) -> None:
    """Clients that follow the manual's order of steps see no error."""
    old, new = declared.settings["kafka_users"]["billing"], declared.password("new")
    forget(cluster, "billing", "edge", "payroll")
    run(cluster, declared.inventory)
    pids = cluster.pids()

    def loads(clients: ExitStack, step: str, *folders: Path) -> list[dict[str, Any]]:
        return [
            clients.enter_context(
                cluster.under_load(
                    f"{item.name}-{step}", tmp_path / f"{item.name}-{step}", 100,
                    "--client", str(item / "librdkafka.properties"),
                    "--principal", f"User:{item.name}",
                )
            )
            for item in folders
        ]  # fmt: skip

    before = [
        bundle(cluster, declared, "before", "billing", "PARTNERS"),
        certified(bundle(cluster, declared, "before", "payroll", "COMPANY"), ROOT),
    ]
    with ExitStack() as after_clients:
        with ExitStack() as before_clients:
            reports = loads(before_clients, "before", *before)
            declared.write(kafka_users={"billing": {**old, "sha256_file": new}})
            declared.trust(ROOT, SUCCESSOR)
            sign = ("ca", "sign", "--yes", "-i", str(declared.inventory))
            signed = cluster.python("-m", "strongbox", *sign)
            assert signed.returncode == 0, signed.stderr
            run(cluster, declared.inventory)
            sha256 = ("--mechanism", "sha256")
            after = [
                bundle(cluster, declared, "after", "billing", "PARTNERS", *sha256, verb="renew"),
                certified(
                    bundle(cluster, declared, "after", "payroll", "COMPANY", verb="renew"),
                    SUCCESSOR,
                ),
            ]
            reports += loads(after_clients, "after", *after)
        declared.write(kafka_users={"billing": {"sha256_file": new}})
        declared.trust(SUCCESSOR)
        run(cluster, declared.inventory)
    for report in reports:
        nothing_lost(report)
    assert cluster.pids() == pids, "something was restarted"
    for folder, lists in [*((item, False) for item in before), *((item, True) for item in after)]:
        assert_lists(cluster, folder / "librdkafka.properties", lists)
    scram_changes_fail_until_a_cut_off_broker_has_them(cluster, declared)


def scram_changes_fail_until_a_cut_off_broker_has_them(
    cluster: Cluster, declared: Declared
) -> None:
    site = ("-m", "pyinfra", str(declared.inventory), SITE, "-y")
    outdated = "kafka1 has not confirmed the SCRAM passwords"
    with fenced(cluster, 1):
        declared.password("new")
        output = failure_output(cluster.python(*site))
        assert "set the password of billing" in output and outdated in output
        skipping = run(cluster, declared.inventory, "--data", "skip_hosts=kafka1")
        assert "nothing changed" in skipping, "the others have the password"
        declared.write(kafka_users={})
        output = failure_output(cluster.python(*site))
        assert "remove the password of billing" in output and outdated in output
    assert "nothing changed" in run(cluster, declared.inventory)


def test_oidc_principal_loses_access_when_it_is_revoked_or_removed(
    cluster: Cluster, tmp_path: Path
) -> None:
    assert_oidc_principals_lose_access(cluster, tmp_path)
