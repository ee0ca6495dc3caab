"""Revoking certificates, and reporting those in use, on recorded hosts."""

import json
import shutil
from dataclasses import replace

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.inventory.cluster import build_cluster
from strongbox.pki import issued_client_certs, revoked_certificates
from strongbox.pki.certificate_profiles import CaName, client, issue_leaf_for_key
from strongbox.pki.client_keys import ClientKeys
from strongbox.pki.cluster_cas import RotationStage
from strongbox.pki.private_keys import spki_sha256
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.tls.certificates_in_use import judge_certificates_in_use
from strongbox.roles.tls.host.certificate_uses import CertificateUse
from strongbox.roles.tls.host.revocation_file import HostRevocations
from strongbox.roles.tls.revocation_plan import plan_revocations
from strongbox.roles.tls.rotation import operations
from strongbox.roles.tls.rotation.deploy import advance_cas_and_update_anchor, check_old_cas_unused
from strongbox.roles.tls.rotation.settings import RotateSettings
from strongbox.wiring.client_certificates import build_revocation_scope
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.pki.ca_directory import anchor_of
from tests.support.pki.crls import DAY
from tests.support.pki.tls import CLUSTER
from tests.support.recorded.recorded_certificates import FAKE_KEYS, NOW, YEAR
from tests.support.recorded.rotation import Replaced

_SUBJECT = f"CN=orders,OU=clients,O={CLUSTER}"
_ENTRY = f"serial a1 {_SUBJECT}"
_SECONDS = int(NOW.timestamp())


@pytest.fixture
def recorded(inventory, tmp_path):
    made = Replaced(inventory, tmp_path / "ca")
    made.give("orders")
    return made


def _locate_list(recorded):
    return revoked_certificates.locate_revoked_certificates(anchor_of(recorded.authorities.folder))


def _get_record(recorded):
    return issued_client_certs.load_issued_cert_records(recorded.authorities.folder)[0]


def _use(serial="a1", age=10, connections=1, idle_s=0):
    """Return a use of a certificate that lasts 100 days."""
    start = int((NOW - age * DAY).timestamp())
    return CertificateUse(
        "CLIENT", _SUBJECT, f"CN={CLUSTER} clients CA g1,O={CLUSTER}", serial, "10.0.0.7", start,
        start + 100 * 86400, (_SECONDS - idle_s) * 1000, connections,
    )  # fmt: skip


@pytest.fixture
def revoke(recorded, pyinfra):
    def run(*words, age=10, entries=(_ENTRY,), before=(), listing=None, change=None, **state):
        for _, data in recorded.inventory.groups["brokers"]:
            data["fake_responses"] = {
                ".read_host_revocations": answer(HostRevocations(before))[:1]
                + answer([_use(age=age)]),
                ".extend_host_revocations": answer(HostRevocations(entries, **state)),
                ".list_access": listing or answer({}),
                ".apply_access": change or answer(None),
            }
        return pyinfra(recorded.inventory, *words, before=("-m", "strongbox", "revoke", "-i"))

    return run


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ("orders --serial xyz", "is not a hexadecimal serial"),
        ("orders --serial b2", "add --unrecorded"),
        ("orders --unrecorded", "add --serial"),
        ("orders --superseded --lift", "cannot be lifted"),
        ("ordres --superseded", "did you mean orders?"),
        ("kafka1.fake.test --serial 1 --unrecorded", "the cluster itself needs"),
        ("prometheus@metrics --superseded", "node_exporter checks no revocations"),
    ],
)
def test_refused_revocation_records_nothing(recorded, revoke, words, reason):
    ended(revoke(*words.split()), 1, reason)
    assert not _locate_list(recorded).exists()


def test_invalid_acls_and_another_clients_damaged_record_stop_no_revocation(recorded, revoke):
    (recorded.authorities.folder / "issued/client-shop.pem").write_text("damaged")
    recorded.inventory.everywhere(access_acls={"shop": {"typo": []}})
    warnings = ("access_acls", "client-shop.pem")
    ended(revoke("orders", "--serial", "a1"), 0, "revoked: certificate a1", *warnings)
    assert "not in the list" not in ended(revoke("shop", "--superseded"), 1, "client-shop.pem")


def test_another_clients_serial_and_an_outdated_clone_are_named(recorded, revoke):
    serial = f"{_get_record(recorded).certificate.serial_number:x}"
    recorded.give("shop")
    ended(revoke("shop", "--serial", serial, "--unrecorded"), 1, "recorded for orders")
    ended(
        revoke("orders", "--superseded", before=(f"serial {serial} {_SUBJECT}",)), 1, "out of date"
    )
    assert not _locate_list(recorded).exists()


def test_newest_certificate_must_be_recorded_genuine_and_delivered(recorded, revoke):
    folder, record = recorded.authorities.folder, _get_record(recorded)
    ended(revoke("orders", "--superseded", "--dry"), 0, "would be revoked: certificate a1 ")
    ended(revoke("orders", "--superseded", "--dry", age=0), 1, "newer than this folder's record")
    issuer = recorded.authorities.generations[CaName.CLIENTS][0]
    older = recorded.keyring.issue_certificate(client(CLUSTER, "orders"), issuer, YEAR, NOW - DAY)
    for reason, change in {
        "has not issued to it": {"certificate": next(iter(recorded.leaves.values())).certificate},
        "was not delivered": {"options": replace(record.options, delivery="pending")},
        "no current certificate": {"certificate": record.trusts[0]},
        "superseded by an older one": {"certificate": older.certificate},
    }.items():
        TrustedRecords.locate(folder, None).save(replace(record, **change))
        ended(revoke("orders", "--superseded"), 1, reason)
    for item in (record, replace(record, certificate=older.certificate, listener="NOPE")):
        TrustedRecords.locate(folder, None).save(item)
    ended(revoke("orders", "--superseded"), 1, "NOPE, which is not declared")
    assert not _locate_list(recorded).exists()


def test_renewal_is_suspended_unless_the_listed_certificate_stays_valid(recorded, revoke):
    folder, record = recorded.authorities.folder, _get_record(recorded)
    records = TrustedRecords.locate(folder, None)
    records.accept(record)
    recorded.inventory.everywhere(
        tls_client_delivery={"orders": {"command": "true", "location": "/etc/orders"}}
    )
    ended(revoke("orders", "--serial", "a1"), 0)
    serial = ("--serial", record.serial)
    ended(revoke("orders", *serial, "--dry"), 0, "delivery of orders would be suspended")
    assert not records.is_suspended("orders")
    entries = (_ENTRY, f"serial {record.certificate.serial_number:x} {_SUBJECT}")
    ended(revoke("orders", *serial, entries=entries), 0, "delivery of orders is suspended")
    assert records.is_suspended("orders")

    # A record that was changed can hide which certificate is the newest.
    records.resume("orders")
    (records.anchor / "revoked-clients/certificates.list").unlink()
    issued_client_certs.save_issued_cert_record(folder, replace(record, trusts=()))
    ended(revoke("orders", "--superseded"), 1, "may not be the newest")
    ended(revoke("orders", "--serial", "a1"), 0, "delivery of orders is suspended")


def test_newest_certificate_from_the_future_is_refused(recorded, revoke):
    folder, issuer = (
        recorded.authorities.folder,
        recorded.authorities.generations[CaName.CLIENTS][0],
    )
    spec = client(CLUSTER, "orders")
    postdated = recorded.keyring.issue_certificate(spec, issuer, 30 * DAY, NOW + 3 * DAY)
    record = replace(_get_record(recorded), certificate=postdated.certificate)
    TrustedRecords.locate(folder, None).save(record)
    ended(revoke("orders", "--superseded"), 1, "dated in the future: correct this machine's clock")
    assert not _locate_list(recorded).exists()


def test_unwritable_trust_anchor_does_not_delay_a_revocation(recorded, revoke):
    folder = recorded.authorities.folder
    anchor = TrustedRecords.locate(folder, None).anchor
    shutil.rmtree(anchor / "revoked-clients", ignore_errors=True)
    anchor.mkdir(parents=True, exist_ok=True)
    (anchor / "revoked-clients").touch()
    output = ended(revoke("orders", "--serial", "a1"), 1, "certificates.list: Not a directory")
    assert "certificates are revoked" in output and "lacks 1 certificate revocation" not in output


def test_ca_rotation_does_not_wait_for_a_revoked_certificate(recorded, monkeypatch):
    monkeypatch.setattr(operations, "fetch_keystores_uncached", recorded.look)
    recorded.succeed(RotationStage.OFFERED)
    entry = f"serial {_get_record(recorded).certificate.serial_number:x} {_SUBJECT}"
    (recorded.authorities.folder / revoked_certificates.FILE).write_text(entry)
    recorded.run(advance_cas_and_update_anchor, service=recorded.services.__getitem__)
    assert recorded.stages()[-1] is RotationStage.ISSUING


def test_revocation_is_recorded_but_fails_until_every_server_confirms(recorded, revoke):
    words = ("orders", "--serial", "00:A1")
    ended(revoke(*words, silent=("kafka",)), 1, "kafka2: kafka is starting, or runs the classes")
    assert _ENTRY in _locate_list(recorded).read_text()
    ended(revoke(*words, lagging=("kafka",)), 1, "has not loaded the current list")
    ended(revoke(*words, entries=()), 1, "lacks 1 certificate revocation", "commit ca-trust/")
    recorded.inventory.move("kafka1", ssh_hostname="127.0.0.1", ssh_port=1)
    ended(revoke(*words), 1, "--skip-hosts kafka1")
    ended(revoke(*words, "--skip-hosts", "kafka1"), 0, "revoked: certificate a1", "stays valid")


@pytest.mark.parametrize("call", ["listing", "change"])
def test_revocation_needs_kafka_only_for_a_skipped_server(recorded, revoke, call):
    words = ("orders", "--serial", "a1")
    down = {call: {"success": False, "stderr": "no broker answers"}}
    ended(revoke(*words, **down), 0, "revoked: certificate a1")
    recorded.inventory.move("kafka1", ssh_hostname="127.0.0.1", ssh_port=1)
    result = revoke(*words, "--skip-hosts", "kafka1", **down)
    ended(result, 1, "kafka1 may accept them after a start, as Kafka has not stored")


def test_status_does_not_blame_the_quorum_if_no_host_answers(recorded, pyinfra):
    for name in recorded.hosts:
        recorded.inventory.move(name.removeprefix("@fake/"), ssh_hostname="127.0.0.1", ssh_port=1)
    result = pyinfra(recorded.inventory, "--json", before=("-m", "strongbox", "status"))
    ended(result, 2)
    assert {it["id"] for it in json.loads(result.stdout)["findings"]} == {"host.unreachable"}


def test_renewed_client_is_reported_until_it_switches(recorded):
    record = _get_record(recorded)  # issued a minute ago
    newest = f"{record.certificate.serial_number:x}"

    def list_problems(*uses, issued=(record,), own=()):
        found = judge_certificates_in_use({"b": uses}, issued, {}, own, NOW)
        return [it.problem for it in found if it.problem]

    closed = _use(connections=0, idle_s=9)
    assert list_problems(_use(), _use(newest, 0)) == list_problems(closed) == ["superseded"]
    assert list_problems(closed, _use(newest, 0)) == []
    assert list_problems(_use(connections=0, idle_s=600)) == []
    assert list_problems(_use(age=95)) == ["superseded and expiring"]
    assert list_problems(_use(age=95), own=[_SUBJECT]) == []
    assert list_problems(_use(age=101), _use("b2"), _use("c3", 1), issued=()) == ["expired"]


@pytest.mark.parametrize("cut_off", ["", "orders"])
def test_ca_rotation_waits_for_a_connection_with_an_old_bundle(recorded, monkeypatch, cut_off):
    def advance(use, **data):
        monkeypatch.setattr(
            operations,
            "fetch_keystores_uncached",
            lambda it: replace(recorded.look(it), uses=[use]),
        )
        recorded.run(
            advance_cas_and_update_anchor,
            service=recorded.services.__getitem__,
            settings=RotateSettings.load(data),
        )
        return recorded.stages()[-1]

    recorded.succeed(RotationStage.OFFERED)
    cas = recorded.load()[0].generations[CaName.CLIENTS]
    renewed = replace(_get_record(recorded), trusts=[it.certificate for it in cas])
    issued_client_certs.save_issued_cert_record(recorded.authorities.folder, renewed)
    assert advance(_use()) is RotationStage.OFFERED
    with pytest.raises(OperationError, match=r"still connected: orders from 10\.0\.0\.7"):
        recorded.run(check_old_cas_unused)
    last = _use(connections=1 if cut_off else 0)
    assert advance(last, rotate_cut_off=cut_off) is RotationStage.ISSUING


def test_decimal_serial_selects_the_known_certificate_or_is_asked_about(recorded, revoke):
    ended(revoke("orders", "--serial", "161", "--dry"), 0, "would be revoked: certificate a1 ")
    ended(revoke("orders", "--serial", "162", "--unrecorded"), 1, "--serial 0xa2", "--serial 0x162")
    assert not _locate_list(recorded).exists()


def test_revoked_key_is_listed_and_its_other_certificates_are_named(recorded, revoke):
    folder = recorded.authorities.folder
    keys = ClientKeys.locate(folder, None)
    (record,) = issued_client_certs.load_issued_cert_records(folder)
    ca, spec = recorded.authorities.generations[CaName.CLIENTS][0], client(CLUSTER, "orders")
    twin = issue_leaf_for_key(
        spec, record.certificate.public_key(), ca.certificate,
        recorded.keyring.get_private_key(ca), YEAR, NOW,
    )  # fmt: skip
    issued_client_certs.keep_as_superseded(
        folder, issued_client_certs.ClientIdentity("orders", False, twin, ())
    )
    first, second = (f"{it.serial_number:x}" for it in (record.certificate, twin))
    entries = [f"serial {it} {spec.subject.rfc4514_string()}" for it in (first, second)]
    result = revoke("orders", "--serial", f"0x{first}", entries=entries[:1])
    ended(result, 1, "has the key of a revoked one", f"orders --serial 0x{second}")
    ended(revoke("orders", "--serial", f"0x{second}", entries=entries), 0, str(keys.anchor.name))

    shutil.rmtree(folder / issued_client_certs.FOLDER)
    _locate_list(recorded).unlink()
    assert keys.find_revoked_owner(spki_sha256(twin), (), NOW) == "orders"


def test_new_host_gets_a_revocation_from_the_trust_anchor(recorded, revoke):
    ended(revoke("orders", "--serial", "a1"), 0)
    assert not [*recorded.authorities.folder.glob("revoked*")]
    scope = build_revocation_scope(build_cluster(recorded._declared(), FAKE_KEYS))
    plan = plan_revocations(scope, {}, NOW)
    assert [*map(str, plan.entries)] == [f"serial a1 {_SUBJECT}"]
