"""The cryptographic inventory in a report and as a CBOM, tested with real TLS servers."""

import datetime
import hashlib
import json
import socket
import struct
import threading
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import paramiko
import pytest

from strongbox.compliance import stored_reports
from strongbox.compliance.crypto_assets import AssetListing
from strongbox.engine.host_calls import host_call
from strongbox.engine.tls_port_spec import Listener
from strongbox.protocol import tls_hello
from strongbox.roles.connectors.crypto_assets import list_connector_assets
from strongbox.roles.connectors.settings import ConnectorsSettings
from strongbox.roles.volumes.crypto_assets import list_luks_key_inventory_entries
from strongbox.roles.volumes.token import Purpose
from strongbox.wiring import get_host_context
from strongbox.workflows.verify import ssh_assets, tls_port_crypto_assets
from strongbox.workflows.verify.facts import fetch_tls_support
from strongbox.workflows.verify.host import cipher_suites, peer_tls_port_scan
from strongbox.workflows.verify.report import store_report
from strongbox.workflows.verify.role_assets import ASSET_SOURCES, list_role_assets
from tests.support.disks.simulated_volume import SimulatedVolume
from tests.support.execution.speed import HANGS_S
from tests.support.hosts.call_replies import call_locally
from tests.support.hosts.simulated_calls import local_host
from tests.support.pki.tls import NOW, canary
from tests.support.roles.messages.bundles import ORDERS
from tests.support.roles.messages.bundles import site as site
from tests.support.verification.cbom import validated
from tests.support.verification.checks import declared
from tests.support.verification.crypto_assets import AES_128, AES_256, report, server
from tests.support.verification.port_scan import identities as identities
from tests.support.verification.port_scan import listener


def probed(context):
    """Probe a TLS server as a host would, and return its inventory entries, listed as port 9093."""
    with listener(context) as target:
        ports = [cipher_suites.LocalPort(target.name, target.port, target.protocol)]
        reply = call_locally(host_call(cipher_suites.enumerate_local_ports, ports))
    host = declared("kafka1", listeners=[Listener(9093, "kafka", "cluster", "INTERNAL")])
    return tls_port_crypto_assets.list_tls_inventory_entries(host, reply)


def cbom(of, folder):
    return validated((store_report(of, str(folder)) / "cbom.json").read_text())


def test_cbom_changes_only_when_a_listeners_cipher_suites_change(identities, tmp_path):
    listings = [
        probed(server(identities, *it)) for it in ([AES_256], [AES_256], [AES_256, AES_128])
    ]
    one, same, more = (cbom(report(it), tmp_path) for it in listings)
    assert one == same != more
    new, old = listings[2].assets
    assert (new.version, [it.name for it in new.groups]) == ("1.3", ["secp256r1"])
    assert "TLS_AES_256_GCM_SHA384" in new.suites and new.key_exchange == "classical"
    assert (old.version, old.suites) == (
        "1.2",
        (cipher_suites.SUITES_12[0xC02B], cipher_suites.SUITES_12[0xC02C]),
    )


def test_unreachable_port_is_listed_as_declared_and_reported_as_a_gap(tmp_path):
    listing = probed(None)
    assert [(it.is_observed, it.key_exchange) for it in listing.assets] == [(False, None)]
    found = cbom(report(listing, problem="down", left_out=["kafka2"]), tmp_path)
    assert found["compositions"][0]["aggregate"] == "incomplete"
    gaps = "\n".join(it["value"] for it in found["metadata"]["properties"])
    assert all(it in gaps for it in ("kafka1: port 9093", "kafka1: down", "kafka2: the host was"))


@pytest.mark.parametrize("reply", [{}, [], [None], [{"versions": {"1.3": 1}}]])
def test_invalid_tls_probe_result_is_reported_as_a_gap_in_the_inventory(reply):
    host = declared("kafka1", listeners=[Listener(9093, "kafka", "cluster")])
    ports = fetch_tls_support(local_host(lambda _: reply), host)
    assert "run again" in tls_port_crypto_assets.list_tls_inventory_entries(host, ports).gaps[0]


@pytest.mark.parametrize(
    ("versions", "groups", "words"),
    [
        (["1.3"], ["x25519"], "classical"),
        (["1.2"], [], "classical"),
        (["1.3"], ["X25519MLKEM768", "ffdhe2048"], "offers hybrid"),
        (["1.3", "1.2"], ["X25519MLKEM768"], "offers hybrid"),
        (["1.3"], ["X25519MLKEM768", "SecP256r1MLKEM768", "SecP384r1MLKEM1024"], "hybrid only"),
    ],
)
def test_key_exchange_is_classified_by_tls_versions_and_groups(versions, groups, words):
    assert tls_port_crypto_assets.classify_key_exchange(versions, groups) == words


def test_crypto_inventory_of_all_roles_is_valid_and_contains_no_secret(site, identities, tmp_path):
    password = tmp_path / "password"
    password.touch(0o600)
    password.write_text(canary())
    site.write(
        messages_topics={"orders": ORDERS},
        kafka_users={"shop": {"sha512_file": str(password)}},
        kafka_listeners={"USERS": {"port": 9096, "auth": "scram"}},
        audit_siem="relp://siem.test:2514",
    )
    site.client("payments")
    volume = SimulatedVolume.formatted(tmp_path / "records")
    list(volume.make_executor().run_key_steps_until_done())
    listing = list_role_assets(get_host_context(site.cluster("cluster.py"), "kafka1")) + probed(
        server(identities)
    )
    listing += AssetListing(tuple(list_luks_key_inventory_entries(volume.keys, volume.header())))
    names = {item["name"] for item in cbom(report(listing), tmp_path / "out")["components"]}
    assert names >= {
        "CA cluster g1", "client certificate payments", "signing key of payments", "TLS 1.3",
        "SCRAM password of shop", "data keys", "volume key of main", "recovery key of main",
    }  # fmt: skip
    written = "".join(path.read_text() for path in tmp_path.glob("out/*/*/*"))
    files = [site.bundle("payments", "writer.pem"), tmp_path / "reader.age", password]
    secrets = [it for path in files for it in path.read_text().splitlines() if it[0] not in "-#"]
    keys = [
        volume.make_executor().unwrap_token_key(
            volume.header().keyslots_and_tokens.get_current_token(it)
        )
        for it in Purpose
    ]
    secrets += [keys[0].hex(), keys[1].decode(), "correct horse"]
    assert [secret for secret in secrets if secret in written] == []
    assert "quantum-safe" not in written
    assert report(listing).inventory.quantum_vulnerable_assets.keys() == {
        "Key exchange", "Key exchange, not known to be hybrid", "Key wrapping with age (X25519)",
        "Signatures",
    }  # fmt: skip


def test_key_without_a_creation_date_shows_the_date_of_the_first_report_that_listed_it(tmp_path):
    volume = SimulatedVolume.formatted(tmp_path / "records")
    listing, place = (
        AssetListing(tuple(list_luks_key_inventory_entries(volume.keys, volume.header()))),
        tmp_path / "payments",
    )
    # The empty listing is a day on which the host is down.
    for days, keys in enumerate((listing, AssetListing(), listing)):
        time = NOW + datetime.timedelta(days=days)
        last = store_report(
            report(keys, time, first_listed=stored_reports.load_key_first_seen_dates(place)),
            str(tmp_path),
        )
    assert stored_reports.load_key_first_seen_dates(place) == {
        key.id: NOW.date() for key in listing.assets
    }
    assert f"unknown, in reports since {NOW.date()}" in (last / "report.html").read_text()


def test_reports_of_earlier_releases_without_a_key_inventory_still_load():
    (place,) = (Path(__file__).parents[2] / "data/released/evidence").glob("*/")
    assert stored_reports.load_key_first_seen_dates(place) == {}
    assert stored_reports.load_stored_reports(place).reports


@contextmanager
def tls_13_server(groups, refusal, limit=99):
    """Answer each ClientHello as Java does, with the first of `groups` that the client offers.

    The server is simulated because OpenSSL 3.0 has no ML-KEM.

    :param limit: connections beyond this number are closed unanswered, as by a connection quota.
    """
    server, hellos = socket.create_server(("127.0.0.1", 0)), []

    def answer(hello):
        def numbers(data):
            return struct.unpack(f">{len(data) // 2}H", data)

        offered = numbers(hello[46 : 46 + int.from_bytes(hello[44:46])])
        named = numbers(tls_hello._find_hello_extension(hello, 1, 10)[2:])
        suite = next((it for it in (0x1302, 0x1301) if it in offered), None)
        group = next((it for it in groups if it in named), None)
        if not (suite and group):
            return refusal
        body = b"\3\3" + bytes(33) + struct.pack(">HBHHHH", suite, 0, 6, 51, 2, group)
        return struct.pack(">BHHBBH", 22, 0x0303, len(body) + 4, 2, 0, len(body)) + body

    def serve():
        while True:
            try:
                peer, _ = server.accept()
            except OSError:
                return
            with peer:
                hellos.append(tls_hello.read_tls_record(peer))
                peer.sendall(answer(hellos[-1]) if len(hellos) <= limit else b"")

    thread = threading.Thread(target=serve, daemon=True)
    thread.start()
    try:
        yield cipher_suites.LocalPort("localhost", server.getsockname()[1], "kafka"), hellos
    finally:
        server.shutdown(socket.SHUT_RDWR)
        server.close()
        thread.join(HANGS_S)


ALERT = b"\x15\3\3\0\2\2\x28"
HYBRID, X25519 = 0x11EC, 0x001D


def enumerated(target):
    host = declared("kafka1", listeners=[Listener(9093, "kafka", "cluster", "INTERNAL")])
    return tls_port_crypto_assets.list_tls_inventory_entries(
        host, [cipher_suites.enumerate_tls_support(target)]
    )


@pytest.mark.parametrize("refusal", [ALERT, b""], ids=["alert", "close"])
@pytest.mark.parametrize(
    ("groups", "words", "classical"),
    [
        ([X25519, 0x0017], "classical", ["Key exchange"]),
        ([X25519, HYBRID], "offers hybrid", ["Key exchange, if the client does not choose hybrid"]),
        ([*tls_hello.HYBRID_GROUPS], "hybrid only", []),
    ],
)
def test_key_exchange_of_a_port_appears_in_every_report_file(
    tmp_path, refusal, groups, words, classical
):
    with tls_13_server(groups, refusal) as (target, hellos):
        listing = enumerated(target)
    assert len(hellos) == 2 + len(groups) + (3 if refusal else 9)
    assert [*report(listing).inventory.quantum_vulnerable_assets] == classical
    *_, port = cbom(report(listing), tmp_path)["components"]
    assert port["properties"] == [{"name": "strongbox:key-exchange", "value": words}]
    for name in ("report.html", "report.json"):
        assert words in next(tmp_path.glob(f"*/*/{name}")).read_text()


@pytest.mark.parametrize("limit", range(7))
def test_port_that_stops_answering_mid_scan_is_a_gap_and_not_reported_as_hybrid_only(limit):
    with tls_13_server([HYBRID, X25519], ALERT, limit) as (target, _):
        listing = enumerated(target)
    assert listing.gaps and [it.key_exchange for it in listing.assets] == [None]


def test_every_cipher_suite_that_the_port_scan_offers_is_in_the_suite_table():
    assert {*peer_tls_port_scan._WEAK, *peer_tls_port_scan._STRONG} <= {*cipher_suites.SUITES_12}


@pytest.mark.parametrize(
    ("name", "change", "words"),
    [
        ("cbom.json", "edit", "cbom.json was modified: it does not match SHA256SUMS"),
        ("cbom.json", "delete", "cbom.json was modified: it does not match SHA256SUMS"),
        ("cbom.json", "edit with its sum", "cbom.json was modified: it does not match report.json"),
        ("report.html", "edit", "report.html was modified"),
        ("report.html", "delete", ""),
    ],
)
def test_report_with_a_modified_file_is_rejected(tmp_path, name, change, words):
    folder = store_report(report(AssetListing()), str(tmp_path))
    path, sums = folder / name, folder / "SHA256SUMS"
    old, new = (hashlib.sha256(it).hexdigest() for it in (path.read_bytes(), b"{}"))
    path.write_text("{}")
    if change == "delete":
        path.unlink()
    elif change != "edit":
        sums.write_text(sums.read_text().replace(old, new))
    reports, unread = stored_reports.load_stored_reports(folder.parent)
    assert bool(reports) != bool(words) and words in unread.get(folder.name, "")


def test_password_in_the_vault_url_is_omitted_from_the_inventory(site):
    password = canary()
    site.write(
        messages_topics={"orders": ORDERS | {"keys": ["vault:transit/orders"]}},
        messages_vault_address=f"https://shop:{password}@vault.test:8200",
        messages_vault_token_file="/etc/token",
    )
    listed = repr(list_role_assets(get_host_context(site.cluster("cluster.py"), "kafka1")))
    assert "Vault at https://vault.test:8200" in listed and password not in listed


def test_connections_to_key_services_and_identity_providers_are_listed(site, tmp_path):
    provider = {
        "issuer": "https://login.test", "keys": "https://keys.test/jwks", "audience": "kafka",
        "tokens": "https://login.test/token", "claim": "sub",
    }  # fmt: skip
    arn = "arn:aws:kms:eu-west-1:123456789012:key/1234abcd-12ab-34cd-56ef-1234567890ab"
    site.write(
        kafka_listeners={
            "STAFF": {
                "port": 9097,
                "auth": "oidc",
                "provider": provider,
                "applications": {"a": "b"},
            }
        },
        messages_topics={"orders": ORDERS | {"keys": ["vault:transit/orders", f"aws-kms:{arn}"]}},
        messages_vault_address="https://messages.test:8200",
        messages_vault_token_file="/etc/token",
        custody_kind="vault",
        custody_vault_address="https://custody.test:8200",
        custody_vault_key="transit/disks",
        tls_ca_key_service={"aws_kms": "eu-north-1"},
    )
    here = get_host_context(site.cluster("cluster.py"), "kafka1")
    listing = AssetListing(tuple(ASSET_SOURCES["outbound"](here)))
    assert sorted(it.place.removeprefix("outbound to ") for it in listing.assets) == [
        "AWS KMS in eu-north-1", "AWS KMS in eu-west-1", "https://custody.test:8200",
        "https://keys.test", "https://login.test", "https://messages.test:8200",
    ]  # fmt: skip
    assert len(cbom(report(listing), tmp_path)["components"]) == 6
    assert not [*ASSET_SOURCES["passphrase"](here)]


def test_a_connectors_connection_and_secrets_are_listed_without_values(tmp_path):
    value = canary()
    connector = {
        "class": "org.example.Source", "produces": ["shop"],
        "settings": {"database.hostname": value, "database.sslmode": value, "user": value},
        "secrets": {"database.password": {"command": f"echo {value}"}},
    }  # fmt: skip
    mirrors = {"other": {"bundle": "absent", "topics": ["orders"]}}
    settings = ConnectorsSettings.load(
        {"connectors": {"db": connector}, "connect_mirrors": mirrors}
    )
    connection, secret, mirror = assets = tuple(list_connector_assets(settings))
    assert connection.place == "outbound from connector db, to the server in database.hostname"
    assert connection.purpose == "connector db; encryption as in database.sslmode"
    assert (secret.id, secret.kind) == ("connector/db/database.password", "password")
    assert mirror.place == "outbound from the workers to cluster other"
    assert value not in json.dumps(cbom(report(AssetListing(assets)), tmp_path))


class AcceptsAnyKey(paramiko.ServerInterface):
    def check_auth_publickey(self, username, key):
        return paramiko.AUTH_SUCCESSFUL


def test_ssh_is_listed_as_classical(monkeypatch, tmp_path):
    key, (near, far) = paramiko.ECDSAKey.generate(), socket.socketpair()
    with paramiko.Transport(far) as sshd, paramiko.Transport(near) as transport:
        sshd.add_server_key(key)
        sshd.start_server(threading.Event(), AcceptsAnyKey())
        transport.start_client()
        transport.auth_publickey("deploy", login_key := paramiko.ECDSAKey.generate())
        connector = SimpleNamespace(client=SimpleNamespace(get_transport=lambda: transport))
        hosts = {"kafka1": SimpleNamespace(connector=connector)}
        monkeypatch.setattr(ssh_assets, "inventory", SimpleNamespace(get_host=hosts.get))
        listing = AssetListing(tuple(ssh_assets.list_ssh_assets("kafka1")))
    found = report(listing)
    assert found.inventory.quantum_vulnerable_assets == {
        "Key exchange": "SSH",
        "Signatures": "SSH host key, SSH login key",
    }
    assert {it.id: it.kind for it in listing.assets[1:]} == {
        f"ssh-{it.fingerprint}": "ssh" for it in (key, login_key)
    }
    assert f"key/ssh-{key.fingerprint}" in json.dumps(cbom(found, tmp_path))
