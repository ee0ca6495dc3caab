"""How the check `stores.ca-keys` and the cryptographic inventory report CA keys."""

# ruff: noqa: F811 - imported fixtures
import base64
import json

import pkcs11
import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from strongbox.pki.private_keys import KeyType
from strongbox.roles.tls import crypto_assets
from strongbox.roles.tls.ca_key_storage_check import check_ca_keys_not_exportable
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
from tests.support.pki.ca_directory import load, plant
from tests.support.pki.tls import CLUSTER


@EVERYWHERE
def test_retired_or_unknown_ca_keys_left_in_the_key_service_are_findings(tmp_path, service):
    ca = Ca(tmp_path, service).init()
    old = ca.current.reference.name
    ca.rotate()
    for cluster in (CLUSTER, f"{CLUSTER}-test"):
        ca.service.create(f"strongbox_{cluster}_cluster-g9_0", KeyType.EC_P256)
    found = ca.check()
    _, retired, unknown = found.findings
    assert "retired CA cluster-g1" in retired and retired.endswith(ca.service.destroy_command(old))
    assert "cluster-g9_0" in unknown and "belongs to no CA" in unknown
    assert found.evidence.count == 2 and not found.unknown


def test_unused_old_key_settings_are_findings(tmp_path, hsm, aws):
    Ca(tmp_path, hsm).init()
    (files,) = Ca(tmp_path, hsm, tls_ca_old_key_files=True).check().findings
    assert files.startswith("tls_ca_old_key_files") and files.endswith("remove this setting")
    (old,) = Ca(tmp_path, hsm, tls_ca_old_key_services=[aws]).check().findings
    assert old.startswith("AWS KMS") and old.endswith("remove it from tls_ca_old_key_services")
    assert not Ca(tmp_path, aws, tls_ca_old_key_services=[hsm]).check().findings


def test_hsm_public_key_that_does_not_match_the_ca_is_a_finding(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    path, name = ca.current.key_path, ca.current.reference.name
    kept, outside = path.read_bytes(), plant(ca.folder, NAME, 1)
    path.write_bytes(kept)
    ca.service._find_key_object(pkcs11.ObjectClass.PUBLIC_KEY, name).destroy()
    softhsm.import_key(ca.service, name, outside, ["public"])
    (wrong,) = ca.check().findings
    assert wrong.startswith("cluster-g1") and "does not match the CA certificate" in wrong


def test_imported_vault_key_is_a_finding_even_after_rotation(tmp_path, transit, bao):
    ca = Ca(tmp_path, transit).init()
    path, name = ca.current.key_path, ca.current.reference.name
    kept, outside = path.read_bytes(), plant(ca.folder, NAME, 1)
    path.write_bytes(kept)
    vault.as_printed(bao, ca.service.destroy_command(name), tmp_path)
    material = outside.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    vault.import_key(bao, name, "ecdsa-p256", material)
    (wrong,) = ca.check().findings
    assert "was imported" in wrong
    bao.call(f"transit/keys/{name}/rotate")
    (wrong,) = ca.check().findings
    assert "was rotated in Vault" in wrong


@pytest.mark.parametrize("history", [{}, {"backup_info": None, "restore_info": None}])
def test_vault_key_restored_from_a_backup_is_a_finding(tmp_path, transit, bao, history):
    ca = Ca(tmp_path, transit).init()
    name = ca.current.reference.name
    bao.call(f"transit/keys/{name}/config", exportable=True, allow_plaintext_backup=True)
    backup = json.loads(
        base64.b64decode(bao.call(f"transit/backup/{name}", "GET")["data"]["backup"])
    )
    backup["policy"] |= {"exportable": False, "allow_plaintext_backup": False, **history}
    edited = base64.b64encode(json.dumps(backup).encode()).decode()
    bao.call(f"transit/restore/{name}", backup=edited, force=True)
    (wrong,) = ca.check().findings
    assert "was restored from a backup" in wrong


@vault.needs_openbao
def test_soft_deleted_vault_ca_key_is_a_finding_with_a_working_restore_command(
    tmp_path, transit, bao
):
    ca = Ca(tmp_path, transit).init()
    key = f"transit/keys/{ca.current.reference.name}"
    bao.call(f"{key}/soft-delete", "DELETE")
    (wrong,) = ca.check().findings
    assert "is soft-deleted" in wrong
    with refused("is soft-deleted"):
        ca.issue()
    vault.as_printed(bao, wrong.split("`")[1], tmp_path)
    assert not ca.check().findings
    ca.issue()


@EVERYWHERE
def test_a_dry_run_of_the_check_signs_nothing(tmp_path, service, monkeypatch):
    ca = Ca(tmp_path, service).init()
    monkeypatch.setattr(ca.service, "sign", lambda *_: pytest.fail("signed"))
    found = check_ca_keys_not_exportable(ca.settings, CLUSTER, dry=True)
    assert not found.findings
    assert len(found.unknown) == (2 if "pkcs11" in service else 0) == 2 - found.evidence.count


@pytest.mark.parametrize(
    ("service", "place", "protection"),
    [
        ("hsm", "an HSM (PKCS#11)", "the PIN of the PKCS#11 token 'kafka'"),
        ("transit", "Vault transit", "the policies of the transit engine 'transit' of https://"),
        ("aws", "AWS KMS", "the policies of AWS KMS in eu-central-1"),
    ],
    indirect=["service"],
)
def test_crypto_inventory_lists_the_location_and_protection_of_each_ca_key(
    tmp_path, service, place, protection
):
    Ca(tmp_path, None).init()
    ca = Ca(tmp_path, service, tls_ca_old_key_files=True)
    name = ca.announce().reference.name
    old, new, _ = crypto_assets.list_ca_inventory_entries(
        load(ca.folder), ca.settings.ca_key_services
    )
    assert old.place == "CA directory, cluster-g1.key.age" and "passphrase" in old.protection
    assert new.place == f"key {name} in {place}" and new.protection.startswith(protection)
    assert (
        "not declared"
        in list(crypto_assets.list_ca_inventory_entries(load(ca.folder)))[1].protection
    )
