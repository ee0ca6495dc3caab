"""Real pyinfra runs, without a passphrase, whose CA keys are in SoftHSM."""

import shutil

import pytest

from tests import softhsm
from tests.fake.conftest import ended, forked_run
from tests.fake.test_ca_directory import ANNOUNCE, DEPLOY, SITE
from tests.unit.ca_directory import snapshot

INIT = """
from strongbox.roles.tls import new_authority
from strongbox.roles.tls.operations import keyring
from strongbox.roles.tls.reading import now

new_authority.create(settings.authority_dir, "payments", keyring(settings), now())
"""


@pytest.fixture
def run(tmp_path, monkeypatch, ready):
    service = softhsm.new_token(tmp_path, monkeypatch)
    (tmp_path / "tls").mkdir()
    (tmp_path / "inventory.py").write_text('hosts = [("@local", {"_sudo": False})]\n')

    def run(code, *said, how="-y", steps=SITE):
        paths = {"ca": str(tmp_path / "ca"), "base": str(tmp_path / "tls/internal")}
        text = DEPLOY.format(dry=how == "--dry", steps=steps, **paths)
        text = text.replace('{"tls_ca_dir"', f'{{"tls_ca_key_service": {service!r}, "tls_ca_dir"')
        (tmp_path / "deploy.py").write_text(text)
        words = ["pyinfra", str(tmp_path / "inventory.py"), str(tmp_path / "deploy.py"), how]
        variables = {"SOFTHSM2_CONF": str(tmp_path / "softhsm2.conf")}
        return ended(forked_run(ready, tmp_path, words, variables), code, *said)

    run(0, steps=INIT)
    return run


def test_only_a_run_that_issues_asks_the_hsm(run, tmp_path):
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


def test_a_host_trusts_the_successor_of_a_lost_hsm(run, tmp_path, monkeypatch):
    run(0)
    shutil.rmtree(tmp_path / "tokens")
    softhsm.new_token(tmp_path, monkeypatch)
    run(1, "has no key", steps=ANNOUNCE)
    lost = ANNOUNCE.replace('"cluster,clients"', '"cluster", "rotate_lost_keys": "cluster-g1"')
    run(0, steps=lost)
    run(0)
    assert (tmp_path / "tls/internal-trust.pem").read_text().count("BEGIN CERTIFICATE") == 2
