"""CA keys in a real SoftHSM, a real OpenBao and moto's KMS."""

import hashlib
import json
import secrets
import shutil
from pathlib import Path
from types import SimpleNamespace

import pkcs11
import pyrage
import pytest

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.custody import aws_kms
from strongbox.roles.tls import authority, leaf, manifest, new_authority
from strongbox.roles.tls.authority import Keyring, Stage
from strongbox.roles.tls.key_check import check_ca_keys
from strongbox.roles.tls.key_services import reference
from strongbox.roles.tls.key_services.service import remote_key
from strongbox.roles.tls.key_services.settings import connect
from strongbox.roles.tls.keys import KeyType
from strongbox.roles.tls.leaf import AuthorityName
from strongbox.roles.tls.settings import TlsSettings
from tests import softhsm, vault

from .ca_directory import NOW, PASSPHRASE, load, plant, snapshot
from .test_messages_bundles import INVENTORY, ORDERS, site  # noqa: F401
from .tls_support import CLUSTER, YEAR, FastAge

NAME = AuthorityName.CLUSTER
SPEC = leaf.broker_internal(CLUSTER, "kafka1")
EVERYWHERE = pytest.mark.parametrize("service", ["hsm", "transit", "aws"], indirect=True)


@pytest.fixture(autouse=True)
def new_process(monkeypatch):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    connect.cache_clear()
    yield
    connect.cache_clear()
    pkcs11.unload(softhsm.LIBRARY)


@pytest.fixture(scope="module")
def bao(tmp_path_factory):
    with vault.running(tmp_path_factory.mktemp("bao")) as server:
        yield server


@pytest.fixture
def hsm(tmp_path, monkeypatch):
    return softhsm.new_token(tmp_path, monkeypatch)


@pytest.fixture
def transit(bao, tmp_path):
    token = softhsm.secret_file(tmp_path / "token", vault.ROOT)
    return {"vault": "transit", "address": bao.address, "ca_file": str(bao.ca), "token_file": token}


@pytest.fixture
def aws(kms):
    return {"aws_kms": "eu-central-1"}


@pytest.fixture
def service(request):
    return request.getfixturevalue(request.param)


class Ca:
    """A CA directory with these settings. Only key files may ask for the passphrase."""

    def __init__(self, parent, service, **more):
        self.folder = parent / "ca" / CLUSTER
        data = {"tls_ca_dir": str(parent / "ca"), "tls_ca_key_service": service}
        self.settings = TlsSettings.load(data | more)
        self.service = connect(self.settings.ca_key_service) if service else None

    def keyring(self):
        uses_files = self.settings.ca_old_key_files or not self.service
        return Keyring(lambda: PASSPHRASE if uses_files else pytest.fail("read"), self.settings)

    def init(self, **options):
        names = [NAME, AuthorityName.CLIENTS]
        new_authority.create(
            self.folder.parent, CLUSTER, self.keyring(), NOW, names=names, **options
        )
        return self

    @property
    def current(self):
        return load(self.folder).current(NAME, NOW)

    def issue(self):
        made = self.keyring().issue(SPEC, self.current, YEAR, NOW)
        made.certificate.verify_directly_issued_by(self.current.certificate)

    def announce(self, name=NAME, **options):
        return new_authority.announce(load(self.folder), name, self.keyring(), NOW, **options)

    def rotate(self):
        for name in load(self.folder).generations:
            new_authority.advance(self.announce(name), Stage.ISSUING)
            new_authority.advance(load(self.folder).replaced(name)[0], Stage.RETIRED)

    def manifest(self):
        return manifest.load(load(self.folder), NAME, NOW)

    def check(self):
        return check_ca_keys(self.settings, CLUSTER)


def refused(reason):
    return pytest.raises(OperatorError, match=reason)


def killed(monkeypatch, where, name, work):
    def kill(*_, **__):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(where, name, kill)
        work()


@EVERYWHERE
@pytest.mark.parametrize("key_type", KeyType)
def test_a_service_issues_and_the_directory_has_no_key(tmp_path, service, key_type):
    ca = Ca(tmp_path, service).init(key_type=key_type)
    ca.issue()
    ca.manifest().prove(ca.keyring())
    assert not list(ca.folder.glob("*.age"))
    found = ca.check()
    assert not (found.wrong or found.unclear or found.off)
    assert f"in {ca.service} cannot be exported" in str(found.seen)


def test_a_ca_moves_through_all_services_and_back(tmp_path, hsm, transit, aws):
    ca = Ca(tmp_path, None).init()
    assert ca.check().off and "can be exported with the passphrase" in str(ca.check().seen)
    with refused("set tls_ca_old_key_files"):
        Ca(tmp_path, hsm).announce()
    ca = Ca(tmp_path, hsm, tls_ca_old_key_files=True)
    assert "rotate this CA" in ca.check().wrong[0]
    ca.rotate()
    assert "key of a retired CA: remove it" in ca.check().wrong[0]
    for old, new in ((hsm, transit), (transit, aws), (aws, None)):
        with refused("add it to tls_ca_old_key_services"):
            Ca(tmp_path, new).announce()
        Ca(tmp_path, new, tls_ca_old_key_services=[old]).rotate()
        Ca(tmp_path, new).issue()


@EVERYWHERE
def test_the_signature_of_another_key_is_refused(tmp_path, service):
    ca = Ca(tmp_path, service).init()
    other = load(ca.folder).current(AuthorityName.CLIENTS, NOW).reference.name
    key = remote_key(ca.service, other, ca.current.certificate.public_key())
    with refused("does not match the CA certificate"):
        leaf.issue(SPEC, ca.current.certificate, key, YEAR, NOW)


@pytest.mark.parametrize(
    "change", [{"id": "0" * 16}, {"id": "../other"}, {"service": "vault"}, {"format": 6}]
)
def test_an_edited_reference_is_refused(tmp_path, hsm, change):
    ca = Ca(tmp_path, hsm).init()
    path = ca.current.key_path
    path.write_text(json.dumps(json.loads(path.read_text()) | change))
    with refused("no signature for cluster-g1.key.json|is damaged"):
        ca.manifest()


def test_a_former_passphrase_proves_nothing(tmp_path, hsm):
    Ca(tmp_path, None).init()
    ca = Ca(tmp_path, hsm)
    with refused("is a key file"):
        ca.manifest().prove(ca.keyring())


def test_a_wrong_pin_is_tried_once(tmp_path, hsm):
    asked = tmp_path / "asked"
    del hsm["pin_file"]
    ca = Ca(tmp_path, hsm | {"pin_command": ["sh", "-c", f"echo >>{asked}; echo wrong-pin"]})
    for _ in range(3):
        with refused("PinIncorrect") as error:
            ca.init()
    assert asked.read_text() == "\n" and "wrong-pin" not in str(error.value)
    assert not snapshot(ca.folder)


def test_no_pin_is_tried_on_the_last_attempt(tmp_path, hsm):
    (path,) = tmp_path.glob("tokens/*/token.object")
    data = bytearray(path.read_bytes())
    flags = data.index(bytes.fromhex("000000008000534b")) + 16  # CKA_OS_TOKENFLAGS
    data[flags + 5] |= 0x02  # CKF_USER_PIN_FINAL_TRY
    path.write_bytes(data)
    with refused("no PIN was tried"):
        Ca(tmp_path, hsm).init()


def test_a_closed_session_is_opened_again(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    ca.service._session.close()
    ca.issue()


@pytest.mark.parametrize(
    ("service", "away"),
    [
        ("hsm", {"token": "absent"}),
        ("hsm", {"pkcs11": "/absent.so"}),
        ("transit", {"address": "https://127.0.0.1:1"}),
    ],
    indirect=["service"],
)
def test_an_unreachable_service_changes_nothing(tmp_path, service, away):
    before = snapshot(Ca(tmp_path, service).init().folder)
    ca = Ca(tmp_path, service | away)
    with refused("PKCS#11 token|transit engine"):
        ca.announce()
    assert snapshot(ca.folder) == before
    assert ca.check().unclear and not ca.check().seen


@EVERYWHERE
def test_a_killed_command_is_finished(tmp_path, service, monkeypatch, caplog):
    ca = Ca(tmp_path, service)
    killed(monkeypatch, new_authority, "self_signed", ca.init)
    left = reference.read(ca.folder / "cluster-g1.key.json", CLUSTER)
    assert ca.init().current.reference == left
    # A rotation takes no key that someone may have signed with beforehand.
    killed(monkeypatch, new_authority, "self_signed", ca.announce)
    left = reference.read(ca.folder / "cluster-g2.key.json", CLUSTER)
    assert ca.announce().reference != left
    assert ca.service.destroy_command(left.name) in caplog.text


@pytest.mark.parametrize(
    ("key", "reason"),
    [
        ({"type": "aes256-gcm96"}, "not of type"),
        ({"type": "ecdsa-p256", "exportable": True}, "is exportable"),
    ],
)
def test_an_unsuitable_key_of_that_name_is_refused(
    tmp_path, transit, bao, monkeypatch, key, reason
):
    ca = Ca(tmp_path, transit)
    killed(monkeypatch, ca.service, "create", ca.init)
    bao.call(
        f"transit/keys/{reference.read(ca.folder / 'cluster-g1.key.json', CLUSTER).name}", **key
    )
    with refused(reason):
        ca.init()


def test_changes_to_a_key_in_vault(tmp_path, transit, bao):
    ca = Ca(tmp_path, transit).init()
    key = f"transit/keys/{ca.current.reference.name}"
    bao.call(f"{key}/rotate")
    ca.issue()
    bao.call(f"{key}/config", exportable=True, min_encryption_version=2)
    assert "is exportable" in ca.check().wrong[0]
    with refused("min_encryption_version"):
        ca.issue()


def test_a_deleted_key_is_replaced_only_when_declared_lost(tmp_path, transit, bao, monkeypatch):
    ca = Ca(tmp_path, transit).init()
    old = ca.current
    vault.as_printed(bao, ca.service.destroy_command(old.reference.name), tmp_path)
    assert "in no declared key service" in ca.check().wrong[0]
    for options in ({}, {"lost": [old.id]}):  # the latter without a host that vouches
        with refused("has no key"):
            ca.announce(**options)
    options = {"lost": [old.id], "anchors": [old.certificate]}
    record_loss = manifest.record_loss
    with monkeypatch.context() as patch, pytest.raises(ZeroDivisionError):
        patch.setattr(manifest, "record_loss", lambda *given: record_loss(*given) or 1 / 0)
        ca.announce(**options)
    new = ca.announce(**options)
    assert ca.announce(**options) == new
    assert ca.manifest().unproven([old.certificate]) == [new]
    ca.manifest().prove(ca.keyring(), [old.certificate])
    # The successor is lost too.
    last = ca.announce(lost=[old.id, new.id], anchors=[old.certificate, new.certificate])
    new_authority.advance(last, Stage.ISSUING)
    ca.issue()


def test_a_forged_loss_proves_no_successor(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    found, old = ca.manifest(), ca.current
    key = plant(ca.folder, NAME, 2, Stage.ANNOUNCED)
    entries = manifest.generation_entries(load(ca.folder).successor(NAME))
    manifest.record_loss(found, [old], entries, key)
    with refused("cluster-g2.announced.crt"):
        ca.manifest().prove(ca.keyring(), [old.certificate])


def test_the_vault_policies_as_printed(tmp_path, transit, bao):
    transit |= {"vault": "kafka-ca"}
    vault.as_printed(bao, "set -e\n" + Ca(tmp_path, transit).service.policy(CLUSTER), tmp_path)

    def allowed(*uses):
        policies = [f"strongbox-{CLUSTER}-ca-{use}" for use in uses]
        token = bao.call("auth/token/create", policies=policies)["auth"]["client_token"]
        file = softhsm.secret_file(tmp_path / "-".join(uses), token)
        return Ca(tmp_path, transit | {"token_file": file})

    creator = allowed("sign", "create").init()
    before = snapshot(creator.folder)
    allowed("sign").issue()
    assert allowed("read").check().seen.count == 2
    for denied in (
        allowed("sign").announce,
        allowed("read").issue,
        lambda: creator.service.create("strongbox_other_cluster-g1_0", KeyType.EC_P256),
        lambda: creator.service._ask(
            "keys", f"{creator.current.reference.name}/config", {"exportable": "true"}
        ),
    ):
        with refused("HTTP 403"):
            denied()
    assert snapshot(creator.folder) == before


def test_kms_gets_a_digest_of_what_it_does_not_take_whole(tmp_path, aws, monkeypatch):
    """moto's signatures of a digest do not verify, so only the request is checked."""
    sent, data = {}, secrets.token_bytes(4097)
    stub = SimpleNamespace(sign=lambda **request: sent.update(request) or {"Signature": b""})
    monkeypatch.setattr(aws_kms, "client", lambda *_: stub)
    Ca(tmp_path, aws).service.sign("name", data, False)
    assert (sent["MessageType"], sent["Message"]) == ("DIGEST", hashlib.sha256(data).digest())


def test_the_stored_format_opens():
    found = authority.load(Path(__file__).parents[1] / "data/format-5/ca-key-service", CLUSTER)
    old, new = found.generations[NAME]
    assert new.reference.name.startswith("strongbox_payments_cluster-g2_")
    own = manifest.load(found, NAME, new.certificate.not_valid_before_utc)
    assert (own.lost, own.signers) == ([old], [new])
    # What an earlier release looks for, and refuses the directory without.
    assert not list(found.folder.glob("*.key.age"))


@pytest.mark.parametrize(
    "service",
    [
        {},
        {"pkcs11": "ca/lib.so", "token": "a", "pin_file": "b"},
        {"pkcs11": "/lib.so", "token": "a"},
        {"vault": "transit", "address": "http://vault.test"},
        {"aws_kms": "eu-central-1", "token": "a"},
    ],
)
def test_bad_settings_are_refused(service):
    with refused("tls_ca_key_service"):
        TlsSettings.load({"tls_ca_key_service": service})


def test_commands_need_no_passphrase(site, tmp_path, hsm, monkeypatch):  # noqa: F811
    shutil.rmtree("ca")
    site.settings |= {"tls_ca_key_service": hsm, "metrics_port": 9100}
    site.declare(orders=ORDERS)
    monkeypatch.setattr(authority, "read", lambda _: pytest.fail("the passphrase was read"))
    for command, said in {
        "ca init": "in the pkcs11 key service",
        "ca show": "cluster-g1: key strongbox_payments_cluster-g1_",
        "ca policy": "C_Sign",
        "client payments": "",  # a writer, whose key is signed into the manifest
        "client ann --operator": "",
        "messages settings billing": "",
        "metrics": "",
        "ca sign": "nothing to do",
    }.items():
        result = site.run(*command.split(), *INVENTORY)
        assert result.exit_code == 0 and said in result.output, result.output
