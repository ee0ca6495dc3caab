"""Real pyinfra runs whose CA keys are in SoftHSM or OpenBao."""

import os
import shutil

import pytest

from strongbox.pki.key_services.settings import get_key_service_client
from strongbox.pki.key_services.settings_model import KeyServiceSettings
from tests.fake.conftest import ended, forked_run
from tests.support.key_services import softhsm, vault
from tests.support.pki.ca_directory import WORDS, snapshot
from tests.support.recorded.ca_directory import ANNOUNCE, DEPLOY, SITE

INIT = """
from strongbox.pki import ca_lifecycle
from strongbox.roles.tls.operations import get_shared_ca_keyring
from strongbox.roles.tls.keystore_planning import get_renewal_reference_time

keyring = get_shared_ca_keyring(settings)
now = get_renewal_reference_time()
ca_lifecycle.create_initial_cas(settings.ca_dir, "payments", keyring, now)
"""
CHECK = """
from strongbox.roles.tls.ca_key_storage_check import check_ca_keys_not_exportable

found = check_ca_keys_not_exportable(settings, "payments")
assert not (found.findings or found.unknown or found.exemptions), found
print(found.evidence)
"""
# The steps of deploys/rotate_certs.py, for a host whose service loads its stores at once.
ROTATE = (
    ANNOUNCE.partition("settings = ")[0]
    + """
from types import SimpleNamespace
from strongbox.roles.tls.rotation.ca_plan import RotationStep

settings = RotateSettings.load({"rotate": "ca", "rotate_again_after_minutes": 0})
service = lambda _: SimpleNamespace(has_current_keystores=True)
rotation = RotationHosts({"@local": host}, {}, settings, service, lambda _: False)
plan = deploy.plan_cert_rotation(rotation)
deploy.run_create_cas_step(rotation, plan)
for step in (RotationStep.TRUST, RotationStep.ISSUE, RotationStep.DROP):
    if step is RotationStep.ISSUE:
        deploy.run_issue_certificates_step(rotation, plan)
    else:
        deploy.run_update_truststores_step(rotation, plan, step)
    deploy.run_advance_ca_stages_step(rotation, step)
"""
)
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts belong to root")


@pytest.fixture
def hsm(tmp_path, monkeypatch):
    return softhsm.new_token(tmp_path, monkeypatch)


@pytest.fixture
def deploy(tmp_path, hsm, ready):
    (tmp_path / "tls").mkdir()
    (tmp_path / "inventory.py").write_text('hosts = [("@local", {"_sudo": False})]\n')

    def run(code, *messages, how="-y", steps=SITE, passphrase="", **settings):
        paths = {"ca": str(tmp_path / "ca"), "base": str(tmp_path / "tls/internal")}
        text = DEPLOY.format(dry=how == "--dry", steps=steps, **paths)
        settings = {"tls_ca_key_service": hsm} | settings
        text = text.replace('{"tls_ca_dir"', f'{settings!r} | {{"tls_ca_dir"')
        (tmp_path / "deploy.py").write_text(text)
        words = ["pyinfra", str(tmp_path / "inventory.py"), str(tmp_path / "deploy.py"), how]
        variables = {"SOFTHSM2_CONF": str(tmp_path / "softhsm2.conf")}
        variables |= {"STRONGBOX_CA_PASSPHRASE": passphrase} if passphrase else {}
        return ended(forked_run(ready, tmp_path, words, variables), code, *messages)

    return run


@pytest.fixture
def run(deploy):
    deploy(0, steps=INIT)
    return deploy


def test_hsm_is_needed_only_by_a_run_that_issues_certificates(run, tmp_path):
    (tmp_path / "pin").unlink()
    run(0, how="--dry")
    run(1, "PKCS#11 PIN", "othing was changed")
    assert not snapshot(tmp_path / "tls")
    softhsm.secret_file(tmp_path / "pin", softhsm.PIN)
    run(0)
    assert (tmp_path / "tls/internal.pem").exists()
    (tmp_path / "pin").unlink()
    run(0)
    run(0, how="--dry", steps=ANNOUNCE.replace('"ca",', '"ca", "rotate_again_after_minutes": 0,'))


def test_host_trusts_the_successor_ca_after_the_hsm_was_lost(run, tmp_path, monkeypatch):
    run(0)
    shutil.rmtree(tmp_path / "tokens")
    softhsm.new_token(tmp_path, monkeypatch)
    run(1, "has no key", steps=ANNOUNCE)
    lost = ANNOUNCE.replace('"cluster,clients"', '"cluster", "rotate_lost_keys": "cluster-g1"')
    run(0, steps=lost)
    run(0)
    assert (tmp_path / "tls/internal-trust.pem").read_text().count("BEGIN CERTIFICATE") == 2


def test_a_rotation_prints_how_to_destroy_the_retired_keys_and_destroys_none(run, tmp_path):
    run(0)
    before = snapshot(tmp_path / "ca"), snapshot(tmp_path / "tls"), snapshot(tmp_path / "tokens")
    run(0, how="--dry", steps=ROTATE)
    assert before == tuple(snapshot(tmp_path / name) for name in ("ca", "tls", "tokens"))
    run(0, "the key of cluster-g1 is no longer needed: destroy it with: pkcs11-tool", steps=ROTATE)
    assert before[2].keys() < snapshot(tmp_path / "tokens").keys()


def test_the_keys_move_from_files_to_an_hsm_and_on_to_vault(deploy, hsm, tmp_path):
    ca, token = tmp_path / "ca/payments", tmp_path / "token"
    deploy(0, steps=INIT, passphrase=WORDS, tls_ca_key_service=None)
    deploy(0, passphrase=WORDS, tls_ca_key_service=None)
    output = deploy(0, steps=ROTATE, passphrase=WORDS, tls_ca_old_key_files=True)
    steps = output.partition("to do next:\n")[2]
    assert steps.rstrip().endswith("then remove tls_ca_old_key_files from the settings"), output
    for path in ca.glob("*.key.age"):
        assert f"remove {path}" in steps
        path.unlink()
    deploy(0, "in the PKCS#11 token 'kafka' cannot be exported", steps=CHECK)
    with vault.running(tmp_path) as bao:
        transit = {"vault": "kafka-ca", "address": bao.address, "ca_file": str(bao.ca)}
        transit["token_file"] = str(token)
        policy = get_key_service_client(KeyServiceSettings(**transit)).policy("payments")
        vault.as_printed(bao, f"set -e\n{policy}", tmp_path)

        def allowed(uses, *messages, **options):
            policies = [f"strongbox-payments-ca-{use}" for use in uses.split()]
            made = bao.call("auth/token/create", policies=policies)
            softhsm.secret_file(token, made["auth"]["client_token"])
            deploy(0, *messages, tls_ca_key_service=transit, **options)

        allowed("sign create", "pkcs11-tool", steps=ROTATE, tls_ca_old_key_services=[hsm])
        before = (tmp_path / "tls/internal.pem").read_bytes()
        allowed("sign", steps=ROTATE.replace('"rotate": "ca"', '"rotate": "leaf"'))
        assert (tmp_path / "tls/internal.pem").read_bytes() != before
        allowed("read", f"of {bao.address} cannot be exported", steps=CHECK)
    assert not any(b"PRIVATE KEY" in it or b"AGE ENC" in it for it in snapshot(ca).values())
