"""CA keys in a real SoftHSM, a real OpenBao and moto's KMS."""

# ruff: noqa: F811 - imported fixtures
import json
import shutil
from pathlib import Path

import pytest

from strongbox.custody import aws_kms
from strongbox.migrations import ca_manifests
from strongbox.operator_io import atomic_write
from strongbox.pki import ca_lifecycle, certificate_profiles, cluster_cas, private_keys
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import RotationStage
from strongbox.pki.key_services import ca_key_reference
from strongbox.pki.key_services.key_service_base import make_remote_signing_key
from strongbox.pki.name_constraints import propose_name_constraints
from strongbox.pki.private_keys import KeyType
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls.ca_chain import build_ca_request
from tests.support.key_services import softhsm, vault
from tests.support.key_services.ca_key_services import (  # noqa: F401
    EVERYWHERE,
    NAME,
    SPEC,
    Ca,
    aws,
    bao,
    hsm,
    killed,
    new_process,
    refused,
    service,
    transit,
)
from tests.support.pki.ca_directory import (
    NOW,
    anchor_of,
    convert,
    directory_of,
    load,
    plant,
    snapshot,
    write_manifest,
)
from tests.support.pki.tls import CLUSTER, YEAR
from tests.support.roles.messages.bundles import INVENTORY, ORDERS, site  # noqa: F401


@EVERYWHERE
@pytest.mark.parametrize("key_type", KeyType)
def test_key_service_ca_issues_without_a_key_file_in_the_directory(tmp_path, service, key_type):
    ca = Ca(tmp_path, service)
    # Only the CA that issues here gets that type, as generating an RSA key is slow.
    with pytest.raises(cluster_cas.CaMissingError):
        ca.init(names=[CaName.CLIENTS])
    ca.init(key_type=key_type).issue()
    own, key = ca.current.certificate, ca.keyring().get_private_key(ca.current)
    assert private_keys.detect_key_type(own.public_key()) is key_type
    request = build_ca_request(own, key, propose_name_constraints([SPEC]))
    assert request.is_signature_valid and request.public_key() == own.public_key()
    ca.authenticate()
    ca.as_format_5().prove()
    assert not list(ca.folder.glob("*.age"))
    found = ca.check()
    assert not (found.findings or found.unknown or found.exemptions)
    assert f"in {ca.service} cannot be exported" in str(found.evidence)


def test_ca_key_rotates_from_a_file_through_hsm_vault_and_kms_back_to_a_file(
    tmp_path, hsm, transit, aws
):
    ca = Ca(tmp_path, None).init()
    assert (
        "files that the CA passphrase decrypts" in ca.check().exemptions[0]
        and not ca.check().evidence
    )
    with refused("set tls_ca_old_key_files"):
        Ca(tmp_path, hsm).announce()
    ca = Ca(tmp_path, hsm, tls_ca_old_key_files=True)
    assert "can be exported with the passphrase: rotate this CA" in ca.check().findings[0]
    ca.rotate()
    assert "key of a retired CA: remove it" in ca.check().findings[0]
    for old, new in ((hsm, transit), (transit, aws), (aws, None)):
        with refused("add it to tls_ca_old_key_services"):
            Ca(tmp_path, new).announce()
        Ca(tmp_path, new, tls_ca_old_key_services=[old]).rotate()
        Ca(tmp_path, new).issue()


@EVERYWHERE
def test_issuing_fails_if_the_key_service_key_does_not_match_the_ca_certificate(tmp_path, service):
    ca = Ca(tmp_path, service).init()
    other = load(ca.folder).get_host_cert_issuer(CaName.CLIENTS, NOW).reference.name
    key = make_remote_signing_key(ca.service, other, ca.current.certificate.public_key())
    with refused("does not match the CA certificate"):
        certificate_profiles.issue_leaf_certificate(SPEC, ca.current.certificate, key, YEAR, NOW)


@pytest.mark.parametrize(
    "change", [{"id": "0" * 16}, {"id": "../other"}, {"service": "vault"}, {"format": 6}]
)
@pytest.mark.parametrize("format_5", [False, True])
def test_edited_key_reference_file_is_refused(tmp_path, hsm, change, format_5):
    ca = Ca(tmp_path, hsm).init()
    if format_5:
        ca.as_format_5()
    path = ca.current.key_path
    path.write_text(json.dumps(json.loads(path.read_text()) | change))
    with refused("(does not list|no signature for) cluster-g1.key.json|is damaged"):
        ca.prove() if format_5 else ca.authenticate()


def test_ca_key_file_is_refused_once_a_key_service_is_declared(tmp_path, hsm):
    Ca(tmp_path, None).init().as_format_5()
    with refused("is a key file"):
        Ca(tmp_path, hsm).prove()


def test_wrong_hsm_pin_is_tried_only_once_and_not_shown(tmp_path, hsm):
    asked = tmp_path / "asked"
    del hsm["pin_file"]
    ca = Ca(tmp_path, hsm | {"pin_command": ["sh", "-c", f"echo >>{asked}; echo wrong-pin"]})
    for _ in range(3):
        with refused("PinIncorrect") as error:
            ca.init()
    assert asked.read_text() == "\n" and "wrong-pin" not in str(error.value)
    assert not snapshot(ca.folder)


def test_pin_is_not_tried_when_only_one_attempt_remains(tmp_path, hsm):
    (path,) = tmp_path.glob("tokens/*/token.object")
    data = bytearray(path.read_bytes())
    flags = data.index(bytes.fromhex("000000008000534b")) + 16  # CKA_OS_TOKENFLAGS
    data[flags + 5] |= 0x02  # CKF_USER_PIN_FINAL_TRY
    path.write_bytes(data)
    with refused("no PIN was tried"):
        Ca(tmp_path, hsm).init()


@pytest.mark.filterwarnings("error::pytest.PytestUnraisableExceptionWarning")
def test_closed_pkcs11_session_is_reopened_for_signing(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    ca.service._session.close()
    ca.issue()


@pytest.mark.parametrize(
    ("service", "away"),
    [
        ("hsm", {"token": "absent"}),
        ("hsm", {"pkcs11": "/absent.so"}),
        ("transit", {"address": "https://127.0.0.1:1"}),
        ("aws", {"endpoint": "http://127.0.0.1:1"}),
    ],
    indirect=["service"],
)
def test_unreachable_key_service_leaves_the_ca_directory_unchanged(
    tmp_path, service, away, monkeypatch
):
    monkeypatch.setattr(aws_kms, "ATTEMPTS", 1)
    with refused("PKCS#11 token|transit engine|AWS KMS"):
        Ca(tmp_path, service | away).init()
    assert not snapshot(tmp_path / "ca")
    before = snapshot(Ca(tmp_path, service).init().folder)
    ca = Ca(tmp_path, service | away)
    with refused("PKCS#11 token|transit engine|AWS KMS"):
        ca.announce()
    assert snapshot(ca.folder) == before
    assert ca.check().unknown and not ca.check().evidence


@EVERYWHERE
def test_rerun_finishes_a_killed_init_or_rotation(tmp_path, service, monkeypatch, caplog):
    ca = Ca(tmp_path, service)
    killed(monkeypatch, ca_lifecycle, "build_ca_certificate", ca.init)
    left = ca_key_reference.read_key_reference(ca.folder / "cluster-g1.key.json", CLUSTER)
    # Someone may have planted the key, and already signed with it.
    assert ca.init().current.reference != left
    assert ca.service.destroy_command(left.name, unfinished=True) in caplog.text
    killed(monkeypatch, ca_lifecycle, "build_ca_certificate", ca.announce)
    left = ca_key_reference.read_key_reference(ca.folder / "cluster-g2.key.json", CLUSTER)
    assert ca.announce().reference != left
    assert ca.service.destroy_command(left.name, unfinished=True) in caplog.text


@EVERYWHERE
def test_init_reuses_a_key_that_the_trust_anchor_lists(tmp_path, service):
    ca = Ca(tmp_path, service).init()
    before = ca.current
    before.path.unlink()
    assert ca.init().current.reference == before.reference


@pytest.mark.parametrize(
    ("key", "reason"),
    [
        ({"type": "aes256-gcm96"}, "not of type"),
        ({"type": "ecdsa-p256", "exportable": True}, "is exportable"),
    ],
)
def test_existing_vault_key_of_the_wrong_type_or_exportable_is_refused(
    tmp_path, transit, bao, monkeypatch, key, reason
):
    ca = Ca(tmp_path, transit)
    monkeypatch.setattr(
        ca.service, "create", lambda name, _: bao.call(f"transit/keys/{name}", **key)
    )
    with refused(reason):
        ca.init()


def test_rotated_vault_key_still_signs_and_unsafe_config_changes_are_reported(
    tmp_path, transit, bao
):
    ca = Ca(tmp_path, transit).init()
    key = f"transit/keys/{ca.current.reference.name}"
    bao.call(f"{key}/rotate")
    ca.issue()
    bao.call(f"{key}/config", exportable=True, min_encryption_version=2)
    assert "is exportable" in ca.check().findings[0]
    with refused("min_encryption_version"):
        ca.issue()


def test_ca_whose_key_was_deleted_is_rotated_only_if_the_key_is_declared_lost(
    tmp_path, transit, bao, monkeypatch
):
    ca = Ca(tmp_path, transit).init()
    old = ca.current
    vault.as_printed(bao, ca.service.destroy_command(old.reference.name), tmp_path)
    assert "in no declared key service" in ca.check().findings[0]
    with refused("has no key"):
        ca.announce()
    options = {"lost": [old.id]}
    update = CaDirectory.update_anchor
    with monkeypatch.context() as patch, pytest.raises(ZeroDivisionError):
        patch.setattr(CaDirectory, "update_anchor", lambda *given: update(*given) and 1 / 0)
        ca.announce(**options)
    new = ca.announce(**options)
    assert ca.announce(**options) == new
    assert f"lost {old.id}" in ca.authenticate().entries
    # The successor is lost too.
    last = ca.announce(lost=[old.id, new.id])
    ca_lifecycle.set_rotation_stage(last, RotationStage.ISSUING)
    ca.issue()


def test_current_ca_keeps_issuing_while_replacing_its_lost_successor_is_interrupted(
    tmp_path, hsm, monkeypatch
):
    ca = Ca(tmp_path, hsm).init()
    lost = ca.announce()
    softhsm.destroy(ca.service, lost.reference.name)
    options = {"lost": [lost.id]}
    killed(monkeypatch, ca.service, "create", lambda: ca.announce(**options))
    ca.issue()
    killed(monkeypatch, ca_lifecycle, "set_rotation_stage", lambda: ca.announce(**options))
    ca.issue()
    assert ca.announce(**options).generation == 3
    assert f"lost {lost.id}" in ca.authenticate().entries


def test_second_key_loss_mid_rotation_is_refused_until_the_directory_is_restored(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    old = ca.current
    new = ca.announce(lost=[old.id])
    for item in (old, new):
        softhsm.destroy(ca.service, item.reference.name)
    ca_lifecycle.set_rotation_stage(ca.announce(lost=[old.id, new.id]), RotationStage.ISSUING)
    ca.issue()


def sign_loss(ca, old, key):
    """Write the manifest of data format 5 in which only the successor signs the loss of *old*."""
    loss = f"lost g{old.generation} {private_keys.spki_sha256(old.certificate)}"
    write_manifest(ca.folder, NAME, [key], [loss])


def test_lost_key_entry_of_a_format_5_directory_is_carried_into_the_trust_anchor(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    old, new = ca.current, ca.announce()
    sign_loss(ca.as_format_5(), old, ca.keyring().get_private_key(new))
    softhsm.destroy(ca.service, old.reference.name)
    convert(ca.folder, ca.keyring())
    assert directory_of(ca.folder).list_lost_key_ids() == {old.id}


def test_second_lost_key_in_a_format_5_directory_stops_its_conversion(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    old, new = ca.current, ca.announce()
    sign_loss(ca.as_format_5(), old, ca.keyring().get_private_key(new))
    softhsm.destroy(ca.service, new.reference.name)
    with refused("replace it with the release that wrote this CA directory"):
        ca.prove()


def test_declaring_a_key_lost_is_refused_while_another_command_locks_the_ca_directory(
    tmp_path, hsm
):
    ca = Ca(tmp_path, hsm).init()
    with atomic_write.lock_folder(ca.folder), refused("another command is changing"):
        ca.announce(lost=[ca.current.id])


@pytest.mark.parametrize("kind", ["unused", "retired"])
def test_ca_certificate_made_for_an_unused_or_retired_hsm_key_is_not_trusted(
    site, hsm, monkeypatch, kind
):
    """Someone who once could sign has made a CA certificate for that key, and a manifest."""
    shutil.rmtree("ca")
    site.settings |= {"tls_ca_key_service": hsm}
    site.declare()
    ca = Ca(site.folder, hsm).init()
    shutil.copytree(ca.folder, "before")
    if kind == "unused":
        ca.announce()
        spare = snapshot(ca.folder)
        shutil.rmtree(ca.folder)
        shutil.copytree("before", ca.folder)
    else:
        spare = snapshot(ca.folder)
        ca.rotate()
    directory_of(ca.folder, ca.keyring()).update_anchor()
    shutil.rmtree(ca.folder)
    ca.folder.mkdir()
    for path, data in spare.items():
        path.write_bytes(data)
    anchor_of(ca.folder).rename("reviewed")
    ca.as_format_5().prove()  # which that format accepts
    Path("reviewed").rename(anchor_of(ca.folder))
    for command in ("clients issue ann --operator", "ca sign --yes"):
        result = site.run(*command.split(), *INVENTORY)
        assert result.exit_code == 1 and "does not list cluster-g" in result.output, result.output


def test_backup_manifest_does_not_hide_a_damaged_manifest(tmp_path):
    ca = Ca(tmp_path, None).init().as_format_5()
    path = ca_manifests.manifest_path(ca.folder, NAME)
    shutil.copy(path, ca_manifests.backup_manifest_path(ca.folder, NAME))
    path.write_text("junk")
    with refused("is damaged"):
        ca.prove()


def test_key_imported_into_the_hsm_does_not_authenticate_a_ca(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init().as_format_5()
    old = ca.current
    key = plant(ca.folder, NAME, 2, RotationStage.ANNOUNCED)
    (ca.folder / "cluster-g2.key.age").unlink()
    path = ca.folder / "cluster-g2.key.json"
    named = ca_key_reference.generate_key_reference(path, CLUSTER, "pkcs11")
    path.write_bytes(named.encode_json())
    softhsm.import_key(ca.service, named.name, key)
    sign_loss(ca, old, key)
    with refused("was imported, so it does not prove cluster-g2.announced.crt"):
        ca.prove()


def test_two_keys_of_one_name_in_the_hsm_are_refused(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    softhsm.import_key(
        ca.service, ca.current.reference.name, private_keys.generate_private_key(KeyType.EC_P256)
    )
    with refused("has several keys named"):
        ca.issue()
    assert ca.check().evidence.count == 1  # the session still works


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"token": "Kafka"}, r"'Kafka' is not among the tokens of .* \('kafka'\): correct 'token'"),
        ({"pkcs11": "/absent.so"}, "the library /absent.so .* does not exist"),
        ({"pin": "1234"}, "tls_ca_key_service: 'pin' is not a setting"),
    ],
)
def test_wrong_hsm_token_or_library_setting_is_reported(tmp_path, hsm, change, reason):
    with refused(reason):
        Ca(tmp_path, hsm | change).init()


def test_forged_lost_key_entry_does_not_authenticate_a_planted_successor_ca(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init().as_format_5()
    old = ca.current
    key = plant(ca.folder, NAME, 2, RotationStage.ANNOUNCED)
    sign_loss(ca, old, key)
    with refused("cluster-g2.key.age is a key file"):
        ca.prove()
    ca = Ca(tmp_path, hsm, tls_ca_old_key_files=True)
    with refused("cluster-g2.announced.crt"):
        ca.prove()


def test_printed_vault_policies_grant_exactly_the_needed_permissions(tmp_path, transit, bao):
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
    found = allowed("read").check()
    assert found.evidence.count == 2 and not (found.findings or found.unknown)
    key = creator.current.reference.name
    for denied in (
        allowed("sign").announce,
        allowed("read").issue,
        lambda: creator.service.create("strongbox_other_cluster-g1_0", KeyType.EC_P256),
        lambda: creator.service._call_vault("keys", f"{key}/config", {"exportable": "true"}),
        lambda: creator.service._call_vault("keys", f"{key}0/import", {"ciphertext": "AAAA"}),
        lambda: creator.service._call_vault("sign", key, {"input": "AAAA", "prehashed": "true"}),
    ):
        with refused("HTTP 403"):
            denied()
    assert snapshot(creator.folder) == before


def test_key_service_directory_of_data_format_5_loads():
    found = cluster_cas.load_cluster_cas(
        Path(__file__).parents[2] / "data/format-5/ca-key-service", CLUSTER
    )
    old, new = found.generations[NAME]
    assert new.reference.name.startswith("strongbox_payments_cluster-g2_")
    own = ca_manifests.load_manifest(found, NAME, new.certificate.not_valid_before_utc)
    assert (own.lost_key_generations, own.generations_that_must_sign) == ([old], [new])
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
def test_invalid_key_service_settings_are_refused(service):
    with refused("tls_ca_key_service"):
        TlsSettings.load({"tls_ca_key_service": service})


def test_duplicate_key_service_or_one_token_for_two_vault_servers_is_refused():
    token = {"pkcs11": "/lib.so", "token": "a", "pin_file": "b"}
    engine = {"vault": "transit", "address": "https://vault.test"}

    def declare(new, **old):
        TlsSettings.load({"tls_ca_key_service": new, "tls_ca_old_key_services": [new | old]})

    with refused("declared twice"):
        declare(token, pin_file="c")
    with refused("would both be sent the secret in ~/.vault-token"):
        declare(engine, address="https://old.test")
    declare(token, token="old")
    declare(engine, vault="old")
    declare(engine, address="https://old.test", token_file="old")


def test_cli_commands_need_no_passphrase_with_a_key_service(site, tmp_path, hsm, monkeypatch):
    shutil.rmtree("ca")
    shutil.rmtree("ca-trust")
    site.settings |= {"tls_ca_key_service": hsm, "metrics_port": 9100}
    site.declare(orders=ORDERS)
    monkeypatch.setattr(
        cluster_cas, "read_ca_passphrase", lambda _: pytest.fail("the passphrase was read")
    )
    for command, message in {
        "ca init": "clients-g1: key strongbox_payments_clients-g1_",
        "ca show": "cluster-g1: key strongbox_payments_cluster-g1_",
        "ca policy": "C_Sign",
        "clients issue payments": "",  # a writer, whose key goes into the trust anchor
        "clients issue ann --operator": "",
        "messages settings billing": "",
        "metrics": "",
        "ca sign": "nothing to do",
    }.items():
        result = site.run(*command.split(), *INVENTORY)
        assert result.exit_code == 0 and message in result.output, result.output
