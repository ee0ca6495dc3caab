"""A real broker refuses expired and revoked certificates, and reports those in use."""

import datetime
import os
import ssl
import subprocess
from functools import partial
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa

from strongbox.engine.host.path_probes import sha256_of_file
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki.external_crls import convert_listener_crls
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.revoked_certificates import identify_certificate
from strongbox.pki.revoked_hosts import NO_SERIAL
from strongbox.roles.tls.host.revocation_file import extend_host_revocations
from strongbox.services.host.hybrid_support_probe import python_offers_hybrid_kex
from tests.support.clients.tls_connections import ALL, TlsClient
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import NAME, Java, libs, ours, stored
from tests.support.local.revocation import Broker, server
from tests.support.local.software import hybrid_java
from tests.support.pki.crls import CrlIssuer, make_entry
from tests.support.pki.tls import CLUSTER, YEAR

__all__ = ["libs", "ours", "server"]
_DAY = datetime.timedelta(days=1)
_VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)
_KINDS = ("open", "new")


def _now():
    return datetime.datetime.now(datetime.UTC)


@pytest.mark.parametrize("version", _VERSIONS)
def test_revoked_serial_is_refused_on_open_resumed_and_new_connections(server, version):
    leaked, other = server.issue("orders"), server.issue("orders")
    held = [server.hold(it.file, version) for it in (leaked, other)]
    server.revoke(RevocationEntry(leaked.subject, leaked.serial))
    assert leaked.serial not in server.count_connections(leaked.subject)
    assert [it.close_and_list_served() for it in held] == [set(), ALL]


@takes_long
def test_expired_certificate_keeps_its_connection_but_resumes_no_session(server):
    short = server.issue("short", datetime.timedelta(seconds=15))
    held = [server.hold(short.file, version) for version in _VERSIONS]
    until(lambda: (_now() - short.end).total_seconds() > 1, "the certificate's expiry")
    server.revoke(RevocationEntry("CN=another", "1"))
    assert [it.close_and_list_served() for it in held] == [{"open"}, {"open"}]


def test_cutoff_revokes_only_the_earlier_certificates_of_its_subject(server):
    old, kept, newest, later = (server.issue("billing", age=it * _DAY) for it in (3, 2, 1, 0))
    other = server.issue("other", age=3 * _DAY)
    held = [server.hold(it.file) for it in (old, kept, newest, later, other)]
    server.revoke(RevocationEntry(old.subject, "", newest.start, (kept.serial, newest.serial)))
    assert [it.close_and_list_served() for it in held] == [set(), ALL, ALL, ALL, ALL]


# A lifetime is not whole days if the CA's expiry cuts it short.
@pytest.mark.parametrize("lifetime", [YEAR, 9.5 * _DAY])
def test_removed_broker_is_refused_but_not_a_later_host_of_its_name(server, lifetime):
    name, second = f"kafka{lifetime.days}.test", datetime.timedelta(seconds=1)
    profile = partial(profiles.broker_client_listener, logs_in=True)
    old, recent = (server.issue(name, lifetime, it * second, profile) for it in (9999, 1))
    revoked = RevocationEntry(old.subject, "", int(_now().timestamp()), (NO_SERIAL,))
    later = server.issue(name, profile=profile)
    held = [server.hold(it.file) for it in (old, recent, later)]
    server.revoke(revoked)
    assert [it.close_and_list_served() for it in held] == [set(), set(), ALL]


@takes_long
def test_outgoing_connections_refuse_a_revoked_server_of_the_cluster(server, ours, tmp_path):
    def revoke(subject, serial):
        extend_host_revocations([str(RevocationEntry(subject, serial))], [], [], str(listed))
        digest = tmp_path / "revocations"
        until(lambda: digest.exists() and digest.read_text() == sha256_of_file(listed), "the list")

    def ask(action, listener):
        print(action, server.ports[listener], file=process.stdin, flush=True)
        return process.stdout.readline().strip()

    listed, external = tmp_path / "revoked", CrlIssuer()
    store = stored(str(tmp_path / "own"), profiles.client(CLUSTER, "connector"), server.cas)
    with Path(store.truststore).open("ab") as trusted:
        trusted.write(external.pem)
    before, company = server.read("stores"), Path(server.company_store.keystore)
    original = company.read_bytes()
    external.write_keystore(tmp_path / "external.pem", 7).replace(company)
    until(lambda: server.read("stores") != before, "the external certificate")
    served = x509.load_pem_x509_certificate((server.folder / "client.pem").read_bytes())
    with subprocess.Popen(
        [*JAVA, f"-Dstrongbox.revoked={listed}", "-Dlog4j2.level=OFF", "-cp", ours.classpath,
         Path(__file__).parents[1] / "data/OutgoingCalls.java", store.keystore, store.truststore],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=tmp_path,
        env=os.environ | {"RUNTIME_DIRECTORY": str(tmp_path)},
    ) as process:  # fmt: skip
        try:
            assert [ask("new", it) for it in ("CLIENT", "COMPANY")] == ["answered"] * 2
            # Any broker could have this entry copied to all hosts, as it looks like a client's.
            revoke("CN=branch,O=bank", "7")
            answers = [ask(it, listener) for listener in ("CLIENT", "COMPANY") for it in _KINDS]
            assert answers == ["answered"] * 4
            revoke(*identify_certificate(served)[:2])
            assert ask("open", "CLIENT") == "closed"
            assert f"{served.serial_number:x} is revoked" in ask("new", "CLIENT")
        finally:
            process.kill()
            before = server.read("stores")
            (tmp_path / "original").write_bytes(original)
            (tmp_path / "original").replace(company)
    until(lambda: server.read("stores") != before, "the former certificate")


def test_crl_applies_to_its_listener_until_a_newer_one_releases_the_hold(server):
    def install(ca, *serials, age):
        file.write_bytes(ca.crl(*serials, age=age))
        server.revoke(crls=convert_listener_crls("COMPANY", [file], [ca.certificate], _now()))

    file, (cas, keyring), ca = server.folder / "crl", server.cas, CrlIssuer()
    own = cas.generations[profiles.CaName.CLIENTS][0]
    ca.key, ca.name, ca.certificate = (
        keyring.get_private_key(own),
        own.certificate.subject,
        own.certificate,
    )
    leaked, other = server.issue("branch"), server.issue("branch")
    held = [server.hold(it.file, listener="COMPANY") for it in (leaked, other)]
    held.append(server.hold(leaked.file))
    install(CrlIssuer(), age=9)
    assert not held[1].can_connect(), "its CA has no CRL"
    install(ca, *(3**it for it in range(100)), int(leaked.serial, 16), age=9)  # a stale one
    assert [it.close_and_list_served() for it in held] == [set(), ALL, ALL]
    install(ca, age=0)
    assert held[0].can_connect()


@pytest.mark.parametrize("is_revoked", [True, False])
def test_ca_without_a_crl_is_refused_although_another_of_its_name_has_one(server, is_revoked):
    root = CrlIssuer("Root")
    old, new = (
        CrlIssuer("Issuing", root),
        CrlIssuer("Issuing", root, rsa.generate_private_key(65537, 2048)),
    )
    cas = [root.certificate, new.certificate]
    server.trust(*cas)
    stolen = old.write_keystore(server.folder / "old.pem", 1)
    # Presenting the successor's certificate too does not help.
    disguised = server.folder / "disguised.pem"
    disguised.write_bytes(stolen.read_bytes() + new.pem)
    current = new.write_keystore(server.folder / "new.pem", 1, with_ca=False)
    held = [server.hold(it, listener="COMPANY") for it in (stolen, current)]
    revoked = [old.certificate.serial_number] if is_revoked else []
    server.enforce(cas, root.crl(*revoked), new.crl())
    assert [it.close_and_list_served() for it in held] == [set(), ALL]
    assert not TlsClient(held[0].address, disguised).can_connect()


def test_crl_covers_another_key_of_its_ca_except_for_serials_from_a_counter(server):
    root = CrlIssuer("Root")
    old, new = CrlIssuer("Issuing", root), CrlIssuer("Issuing", root)
    server.trust(root.certificate)  # as in a run that has yet to write the new truststore
    clients = [(old, 0x1000), (new, 0x1000), (old, 2**70), (old, 2**71)]
    held = [
        server.hold(ca.write_keystore(server.folder / "client.pem", serial), listener="COMPANY")
        for ca, serial in clients
    ]
    server.enforce([old.certificate, new.certificate], old.crl(), new.crl(0x1000, 2**70))
    assert [it.close_and_list_served() for it in held] == [ALL, set(), set(), ALL]


def test_delta_crl_refuses_a_client_until_a_later_one_lifts_its_hold(server):
    ca = CrlIssuer()
    server.trust(ca.certificate)
    base, cas = ca.crl(9, age=1, number=7), [ca.certificate]
    server.enforce(cas, base)
    held = [
        server.hold(ca.write_keystore(server.folder / "client.pem", it), listener="COMPANY")
        for it in (1, 2)
    ]
    hold = ca.delta(make_entry(1, "certificateHold"), base=7, number=8, age=0.5)
    server.enforce(cas, base, hold)
    assert [it.close_and_list_served() for it in held] == [set(), ALL]
    server.enforce(cas, base)
    assert not held[0].can_connect(), "a withheld delta lifts nothing"
    server.enforce(cas, base, ca.delta(make_entry(1, "removeFromCRL"), base=7, number=9))
    assert held[0].can_connect()


def test_certificates_in_use_are_bounded_per_subject_and_open_ones_stay(server):
    first, *others = (server.issue("many") for _ in range(20))
    with server.hold(first.file).open:
        for item in others:
            server.hold(item.file).open.close()
        until(lambda: others[-1].serial in server.count_connections(first.subject), "the last")
        counts = server.count_connections(first.subject)
        assert (len(counts), counts[first.serial]) == (16, 1)
    until(lambda: not any(server.count_connections(first.subject).values()), "no connections")


@takes_long
def test_metric_names_the_subjects_with_expiring_or_superseded_certificates(server):
    ages = [("fine", 80), ("renewed", 9), ("renewed", 0), ("both", 9), ("both", 2), ("ending", 95)]
    for name, age in ages:
        server.hold(server.issue(name, 100 * _DAY, age * _DAY).file).open.close()
    sample = 'strongbox_client_certificate_outdated{{subject="CN={},'.format
    until(lambda: sample("ending") in server.read("../metrics"), "the metric")
    metrics = server.read("../metrics")
    assert {name for name, _ in ages if sample(name) in metrics} == {"both", "ending"}
    assert f'strongbox_certificate_reloadable{{subject="CN={NAME},' in metrics


@takes_long
def test_hybrid_only_listener_refuses_a_revoked_certificate(ours, tmp_path):
    if not python_offers_hybrid_kex():
        pytest.skip("needs a Python with hybrid key exchange, as Debian 13 has")
    with Java(tmp_path, ours, hybrid_java()) as java:
        hybrid = Broker(java, "HybridTls")
        leaked, other = hybrid.issue("orders"), hybrid.issue("orders")
        held = [hybrid.hold(it.file) for it in (leaked, other)]
        hybrid.revoke(RevocationEntry(leaked.subject, leaked.serial))
        assert [it.close_and_list_served() for it in held] == [set(), ALL]
        held[1].tls.set_ecdh_curve("prime256v1")
        assert not held[1].can_connect()


@pytest.mark.parametrize("name", ["revoked", "client.pem", "client-trust.pem"])
def test_failed_reload_is_no_success(server, name):
    file = server.folder / name
    content = file.read_bytes()
    file.write_text("damaged")
    try:
        until(lambda: str(file) in server.read("task-stores"), "the task's error")
    finally:
        file.write_bytes(content)
    until(lambda: server.read("task-stores").endswith(" running \n"), "the task's success")


def test_damaged_list_lifts_nothing_and_prevents_a_start(server):
    """This ends the broker, so it comes last."""
    leaked, java = server.issue("damaged"), server.java
    held = server.hold(leaked.file)
    server.revoke(RevocationEntry(leaked.subject, leaked.serial))
    server.list.write_text("")
    until(lambda: "previous revocations stay in force" in java.log.read_text(), "the error")
    assert held.close_and_list_served() == set()
    java.processes[0].kill()
    java.processes[0].wait()
    java.log.write_text("")
    java.start(*java.main, str(server.config))
    assert java.processes[1].wait(HANGS_S) == 1
    assert f"{server.list} cannot be used" in java.log.read_text()
