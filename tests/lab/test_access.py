"""Listeners for applications that use SCRAM, a certificate from an external CA, or OIDC.

These tests leave the cluster with other listeners, so conftest.py runs them last.
"""

from __future__ import annotations

import datetime
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from lab import network
from lab.state import GATEWAY
from strongbox.protocol import kafka_api
from strongbox.protocol.connection import make_tls_client_context, open_transport
from strongbox.protocol.kafka_api import ProtocolError
from strongbox.roles.clients.standalone.oauth import authenticate_with_token
from tests.support.clients.lab_clients import exchange, forget
from tests.support.cluster.fencing import fenced
from tests.support.cluster.lab_cluster import SITE, Cluster, lab_with
from tests.support.cluster.run_results import nothing_lost, said
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.leaks.secret_search import _LEFT, assert_none, sshd_pids, traced
from tests.support.oidc.identity_provider import Provider
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY, Signer, pem
from tests.support.verification.verify_runs import VERIFY, answers
from tests.unit.tls_support import canary

pytestmark = takes_long

ACCESS = "deploys/access.py"
PAYROLL = "CN=payroll,O=Bank AG"
START = datetime.datetime.now(datetime.UTC) - DAY
ROOT, SUCCESSOR = (signing_ca.root(name, START) for name in ("Bank root", "Bank root 2"))
_SEARCHED = f"""{_LEFT}
cd /srv/strongbox/kafka
find logs tmp /etc/strongbox /etc/systemd /run/strongbox-kafka -type f -exec cat {{}} + || :
"""


@dataclass
class Declared:
    """An inventory with more listeners, and the files that it names."""

    folder: Path
    settings: dict[str, Any]

    @property
    def inventory(self) -> Path:
        return self.folder / "lab.py"

    def write(self, **settings: Any) -> None:
        self.settings |= settings
        lab_with(self.folder, **self.settings)

    def password(self, name: str) -> str:
        """Write a new password to a file, and return its path."""
        path = self.folder / name
        path.touch(0o600)
        path.write_text(canary())
        return str(path)

    def trust(self, *authorities: Signer) -> None:
        (self.folder / "company.pem").write_bytes(pem(*(item.root for item in authorities)))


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


def bundle(
    cluster: Cluster, declared: Declared, out: str, name: str, listener: str, *options: str
) -> Path:
    words = ("client", "-i", str(declared.inventory), "--out", str(declared.folder / out), name)
    made = cluster.python("-m", "strongbox", *words, "--listener", listener, *options)
    assert made.returncode == 0, made.stderr
    assert "canary" not in made.stdout + made.stderr
    return declared.folder / out / name


def certified(folder: Path, by: Signer) -> Path:
    """Add a key and a certificate from the external CA to an application's bundle."""
    subject = x509.Name.from_rfc4514_string(PAYROLL)
    (folder / "own.pem").write_bytes(by.identity(subject, START))
    return folder


def run(cluster: Cluster, inventory: Path, *options: str, deploy: str = SITE) -> str:
    result = cluster.python("-m", "pyinfra", str(inventory), deploy, "-y", *options)
    assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
    return result.stdout + result.stderr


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
    cluster.kafka("configs", "--alter", "--entity-type", "users", "--entity-name",
                  borrowed["sasl.username"], "--add-config",
                  f"SCRAM-SHA-512=[password={borrowed['sasl.password']}]")  # fmt: skip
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
    cluster: Cluster, declared: Declared, tmp_path: Path
) -> None:
    secret, inventory = {(declared.folder / "billing").read_text()}, str(declared.inventory)
    trace = tmp_path / "execve"
    with traced(sshd_pids(cluster, cluster.hosts), trace):
        output = "".join(
            run(cluster, declared.inventory, "-vvv", "--debug", "--diff", *limit)
            for limit in (("--limit", "kafka1"), ())  # at first the others lack the SCRAM listener
        )
    assert_none(output, secret, "pyinfra's output")
    assert "set the password of billing" in output
    assert "strongbox" in trace.read_text(), "the trace saw nothing"
    assert_none(trace.read_text(), secret, "argv or environment on a host")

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
    for host, text in cluster.everywhere(_SEARCHED, cluster.brokers).items():
        assert "sasl.enabled.mechanisms" in text, "its files were not read"
        assert_none(text, secret, f"a log or file of {host}")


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
            renew = ("--renew", "--mechanism", "sha256")
            after = [
                bundle(cluster, declared, "after", "billing", "PARTNERS", *renew),
                certified(
                    bundle(cluster, declared, "after", "payroll", "COMPANY", "--renew"), SUCCESSOR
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
        output = said(cluster.python(*site))
        assert "set the password of billing" in output and outdated in output
        skipping = run(cluster, declared.inventory, "--data", "skip_hosts=kafka1")
        assert "nothing changed" in skipping, "the others have the password"
        declared.write(kafka_users={}, kafka_users_complete=True)
        output = said(cluster.python(*site))
        assert "remove the password of billing" in output and outdated in output
    assert "nothing changed" in run(cluster, declared.inventory)


def test_oidc_principal_loses_access_when_it_is_revoked_or_removed(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Others keep their access. On Kafka 4, a removal takes effect only at the next login."""
    declared = Declared(tmp_path, {})
    names = ("leaver", "mover", "stayer")  # used only here, as a revocation is permanent
    with ThreadPoolExecutor(1) as there, ExitStack() as ends:
        there.submit(network.enter, cluster.lab).result()
        provider = there.submit(Provider, tmp_path, GATEWAY).result()
        there.submit(provider.start).result()
        ends.callback(provider.stop)
        proof = {"application_proof": {"sub": "service-{azp}"}}
        staff = {"port": 9098, "auth": "oidc", "provider": provider.declared() | proof}

        def let_in(*applications: str) -> None:
            listed = {"applications": {name: f"{name}-id" for name in applications}}
            declared.write(
                kafka_listeners={"STAFF": staff | listed},
                kafka_users={},
                access_topics={"tokens": {}},
                access_rights={name: {"consumes": ["tokens"]} for name in names},
            )
            run(cluster, declared.inventory)

        def connected(name: str) -> Any:
            """Return a function that sends requests over one authenticated connection."""
            opened = open_transport(
                cluster.address("kafka1"), 9098, make_tls_client_context(), HANGS_S
            )
            ask = there.submit(ends.enter_context, opened).result()
            authenticate_with_token(ask, provider.token(f"{name}-id", exp=int(time.time()) + 3000))
            return ask

        def may(ask: Any) -> bool:
            try:
                return (
                    "tokens"
                    in kafka_api.parse_metadata(
                        ask(kafka_api.metadata_request(["tokens"]))
                    ).operations
                )
            except ProtocolError:
                return False

        let_in(*names)
        run(cluster, declared.inventory, deploy=ACCESS)
        leaver, mover, stayer = map(connected, names)
        until(lambda: may(leaver) and may(mover) and may(stayer), "the ACLs")
        revoke = ("revoke", "-i", str(declared.inventory), "leaver")
        revoked = cluster.python("-m", "strongbox", *revoke)
        assert revoked.returncode == 0, revoked.stderr
        assert not may(leaver)
        assert may(mover) and may(stayer)
        let_in("leaver", "stayer")
        with pytest.raises(OSError):  # the broker closes the connection at its first request
            may(connected("mover"))
        assert may(stayer) and may(connected("stayer"))
