import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.pki import issued_client_certs
from strongbox.pki.certificate_profiles import CaName, client
from strongbox.pki.issued_client_certs import ClientIdentity, IssuedRecordError
from strongbox.workflows.clients.forget_client import _remove_from_issued_list
from strongbox.workflows.clients.issue_bundle import _find_client_to_renew
from tests.support.pki.tls import CLUSTER, NOW, YEAR, make_cluster

AUTHORITIES, KEYRING = make_cluster()
ISSUER = AUTHORITIES.generations[CaName.CLIENTS][0]


def give(folder, name, operator=False):
    leaf = KEYRING.issue_certificate(client(CLUSTER, name), ISSUER, YEAR, NOW)
    identity = ClientIdentity(name, operator, leaf.certificate, (ISSUER.certificate,))
    issued_client_certs.save_issued_cert_record(folder, identity)
    return identity


def test_issued_certificate_is_found_by_principal(tmp_path):
    given = [give(tmp_path, "admin"), give(tmp_path, "admin", operator=True)]
    found = issued_client_certs.load_issued_cert_records(tmp_path)
    assert list(found) == given
    assert issued_client_certs.get_client_by_principal(found, "admin") == given[0]
    assert issued_client_certs.get_client_by_principal(found, "admin@operators") == given[1]
    with pytest.raises(
        IssuedRecordError,
        match="amdin is not in the list of issued certificates: did you mean admin",
    ):
        issued_client_certs.get_client_by_principal(found, "amdin")
    with pytest.raises(IssuedRecordError, match="strongbox clients list"):
        issued_client_certs.get_client_by_principal([], "admin")


def test_newest_certificate_of_a_client_replaces_the_older_entry(tmp_path):
    before, now = give(tmp_path, "orders"), give(tmp_path, "orders")
    assert before != now
    assert list(issued_client_certs.load_issued_cert_records(tmp_path)) == [now]
    assert not now.is_expired(NOW)
    assert now.is_expired(NOW + 2 * YEAR)


def test_entry_saved_as_utf_16_is_read(tmp_path):
    given, path = give(tmp_path, "orders"), tmp_path / "issued/client-orders.pem"
    path.write_text(path.read_text(), "utf-16")
    assert list(issued_client_certs.load_issued_cert_records(tmp_path)) == [given]


def test_damaged_entry_is_reported(tmp_path):
    give(tmp_path, "orders")
    (tmp_path / "issued/client-orders.pem").write_text("garbage")
    with pytest.raises(
        IssuedRecordError, match=r"client-orders\.pem: holds no certificate: .*or remove it"
    ):
        issued_client_certs.load_issued_cert_records(tmp_path)


def test_forget_removes_only_the_named_client(tmp_path):
    give(tmp_path, "orders")
    kept = give(tmp_path, "orders", operator=True)
    _remove_from_issued_list(tmp_path, "orders", operator=False)
    assert list(issued_client_certs.load_issued_cert_records(tmp_path)) == [kept]
    with pytest.raises(IssuedRecordError, match="did you mean orders@operators"):
        _remove_from_issued_list(tmp_path, "orders", operator=False)


def test_renewing_an_unlisted_client_is_refused(tmp_path):
    give(tmp_path, "admin", operator=True)
    _find_client_to_renew(tmp_path, "admin", operator=True)
    with pytest.raises(
        OperatorError, match=r"did you mean admin@operators.* `strongbox clients issue`"
    ):
        _find_client_to_renew(tmp_path, "admin", operator=False)


def test_replaced_and_forgotten_certificates_are_kept_until_they_expire(tmp_path):
    def kept(now=NOW):
        return {it.serial for it in issued_client_certs.load_superseded_certificates(tmp_path, now)}

    first, second, third = (give(tmp_path, "orders-eu") for _ in range(3))
    issued_client_certs.save_issued_cert_record(tmp_path, third)
    assert kept() == {first.serial, second.serial}
    issued_client_certs.delete_issued_cert_records(tmp_path, "orders-eu", False)
    assert kept() == {first.serial, second.serial, third.serial}
    assert not kept(NOW + 2 * YEAR)
    later = KEYRING.issue_certificate(client(CLUSTER, "till"), ISSUER, YEAR, NOW + 2 * YEAR)
    issued_client_certs.save_issued_cert_record(
        tmp_path, ClientIdentity("till", False, later.certificate, ())
    )
    assert not [*tmp_path.glob("issued/superseded/*")]
