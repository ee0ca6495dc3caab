"""Hosts generate their own TLS keys: real pyinfra runs and openssl, with this machine as host."""

import datetime
import os
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pyrage
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import pkcs12

from strongbox.pki import ca_lifecycle, keystores, private_keys
from strongbox.pki.private_keys import KeyType, spki_sha256
from tests.fake.conftest import ended, forked_run
from tests.support.leaks.root_disk_search import search
from tests.support.pki.ca_directory import PASSPHRASE, WORDS, snapshot
from tests.support.pki.tls import FastAge

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts belong to root")

# Declares a store of each kind, and records each command with its stdin and its output.
DEPLOY = """
import datetime, os, signal
from pyinfra import host as local
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_state import RunOptions, get_run_state
from strongbox.roles.tls.deploy import deploy_key_and_trust_stores
from strongbox.pki import certificate_profiles as profiles
from strongbox.roles.tls.rotation import deploy, expiry_recovery
from strongbox.roles.tls.rotation.participants import RotationHosts
from strongbox.roles.tls.rotation.settings import RotateSettings
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec
from strongbox.services.host.service_state import ServiceState

def run_and_record(command, run=local.connector.run_shell_command, **options):
    text = command.get_raw_value()
    if {kill_at!r} and {kill_at!r} in text:
        os.kill(os.getpid(), signal.SIGKILL)
    succeeded, output = run(command, **options)
    with open({traffic!r}, "a") as traffic:
        print(text, "".join(options.get("_stdin") or ""), output.output, sep="\\n", file=traffic)
    return succeeded, output

local.connector.run_shell_command = run_and_record
get_run_state().options = RunOptions(dry={dry})
once_per_run("now", lambda: datetime.datetime.now(datetime.UTC) - datetime.timedelta({days_ago}))
names = "payments", "kafka1.test"
stores = dict(
    internal=StoreSpec(profiles.broker_internal(*names, ["10.0.0.1", "::1"])),
    client=StoreSpec(profiles.broker_client_listener(*names)),
    controller=StoreSpec(profiles.controller(*names)),
    server=StoreSpec(profiles.zookeeper_server(*names)),
    zookeeper=StoreSpec(profiles.zookeeper_client_cert_spec("payments")),
    rest=StoreSpec(profiles.worker(*names), pkcs12=True),
    connector=StoreSpec(profiles.client("payments", "a/b+c"), kafka_client=True),
    exporter=StoreSpec(profiles.node_exporter_cert_spec(*names), pem=True),
    forwarder=StoreSpec(profiles.audit_forwarder_cert_spec(*names), pem=True),
)
stores = {{{tls!r} + "/" + name: stores[name] for name in {stores!r}}}
host = HostCertificates("@local", *names, {java!r}, TlsSettings.load({settings!r}), "root", stores)

def make_rotation(**settings):
    stopped = ServiceState(running=False, enabled=True, started_with=dict(), stores="")
    settings = RotateSettings.load(dict(settings, rotate_again_after_minutes=0))
    return RotationHosts({{"@local": host}}, dict(), settings, lambda _: stopped, lambda _: False)

{steps}
"""
SITE = "deploy_key_and_trust_stores(host)"
RENEW = "deploy_key_and_trust_stores(host, renew=True)"
ROTATE = """
rotation = make_rotation(rotate={!r})
plan = deploy.plan_cert_rotation(rotation)
deploy.run_create_cas_step(rotation, plan)
deploy.run_update_truststores_step(rotation, plan, deploy.RotationStep.TRUST)
deploy.run_advance_ca_stages_step(rotation, deploy.RotationStep.TRUST, plan)
deploy.run_issue_certificates_step(rotation, plan)
"""
RECOVER = """
rotation = make_rotation(rotate="recover")
expiry_recovery.plan_expiry_recovery(rotation, lambda: False)
expiry_recovery.replace_expired_cas_and_stores(rotation)
"""
CA_AGE_DAYS = 500
ALL_STORES = (
    "internal", "client", "controller", "server", "zookeeper", "rest", "connector", "exporter",
    "forwarder",
)  # fmt: skip


@dataclass
class Host:
    folder: Path
    ready: Any
    stores: tuple = ("internal", "connector")
    settings: dict = field(default_factory=dict)

    @property
    def tls(self):
        return self.folder / "the host's tls"

    def start(self, steps=SITE, how="-y", days_ago=0, kill_at=""):
        deploy, inventory = self.folder / "deploy.py", self.folder / "inventory.py"
        deploy.write_text(
            DEPLOY.format(
                steps=steps, dry=how == "--dry", days_ago=days_ago, kill_at=kill_at,
                traffic=str(self.folder / "traffic"), tls=str(self.tls), stores=self.stores,
                java=os.path.realpath(shutil.which("java")),
                settings={"tls_ca_dir": str(self.folder / "ca"), **self.settings},
            )
        )  # fmt: skip
        inventory.write_text('hosts = [("@local", {"_sudo": False})]\n')
        variables = {
            "STRONGBOX_CA_PASSPHRASE": WORDS,
            "PATH": f"{self.folder}/bin:{os.environ['PATH']}",
        }
        words = ["pyinfra", str(inventory), str(deploy), how]
        return forked_run(self.ready, self.folder, words, variables)

    def run(self, code, *messages, **options):
        return ended(self.start(**options), code, *messages)

    def read(self, name):
        """Return a keystore's key and certificate, which must belong together."""
        if (path := self.tls / f"{name}.p12").exists():
            password = path.with_suffix(".password").read_bytes()
            key, leaf, _ = pkcs12.load_key_and_certificates(path.read_bytes(), password)
        else:
            data = path.with_suffix(".pem").read_bytes()
            key = private_keys.private_key_from_pem(data)
            (leaf,) = keystores.parse_pem_certificates(data)
        assert spki_sha256(key) == spki_sha256(leaf)
        return key, leaf

    def read_secrets(self):
        """Return each store's name by a secret number of its key."""
        secrets = {}
        for name in self.stores:
            numbers = self.read(name)[0].private_numbers()
            secret = (
                numbers.p if isinstance(numbers, rsa.RSAPrivateNumbers) else numbers.private_value
            )
            secrets[secret.to_bytes((secret.bit_length() + 7) // 8)] = name
        return secrets

    def take_traffic(self):
        traffic = (self.folder / "traffic").read_bytes()
        (self.folder / "traffic").unlink()
        return traffic

    def list_leftovers(self):
        kept = (".pem", ".p12", ".password", "")
        return sorted(path.name for path in self.tls.iterdir() if path.suffix not in kept)

    def wrap_openssl(self, script):
        """Run a script before each call of the host's openssl, which it finds as $real."""
        path = self.folder / "bin/openssl"
        path.parent.mkdir(exist_ok=True)
        path.write_text(f'#!/bin/bash\nreal={shutil.which("openssl")}\n{script}\nexec $real "$@"\n')
        path.chmod(0o755)


def create_host(folder, ready):
    created = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=CA_AGE_DAYS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pyrage, "passphrase", FastAge)
        ca_lifecycle.create_initial_cas(folder / "ca", "payments", PASSPHRASE, created)
    made = Host(folder, ready)
    made.tls.mkdir()
    return made


@pytest.fixture
def host(tmp_path, ready):
    return create_host(tmp_path, ready)


@pytest.fixture(scope="module")
def installed_folder(tmp_path_factory, ready):
    made = create_host(tmp_path_factory.mktemp("installed-host"), ready)
    made.run(0, days_ago=1)
    return made.folder


@pytest.fixture
def installed(installed_folder, tmp_path, ready):
    """A host whose stores were installed a day ago."""
    return Host(shutil.copytree(installed_folder, tmp_path, dirs_exist_ok=True), ready)


def assert_keys_stayed(host):
    traffic = host.take_traffic()
    assert not search(traffic, host.read_secrets(), depth=2)
    # The same search finds what was sent.
    serials = {host.read(name)[1].serial_number.to_bytes(20)[1:]: name for name in host.stores}
    assert search(traffic, serials, depth=2) == {*host.stores}
    assert host.list_leftovers() == []


@pytest.mark.parametrize(
    ("stores", "key_type", "store_type"),
    [
        (ALL_STORES, "ec-p256", "pem"),
        (("zookeeper",), "rsa-3072", "pem"),
        (("internal",), "rsa-3072", "pkcs12"),
    ],
)
def test_installation_sends_and_receives_no_private_key(host, stores, key_type, store_type):
    host.stores, host.settings = stores, {"tls_key_type": key_type, "tls_store_type": store_type}
    host.run(0, "there is no keystore", how="--dry")
    assert not snapshot(host.tls) and b"create_keys" not in host.take_traffic()
    host.run(0)
    assert_keys_stayed(host)
    assert len(host.read_secrets()) == len(stores)
    assert private_keys.detect_key_type(host.read(stores[0])[1].public_key()) is KeyType(key_type)
    host.run(0, "nothing changed")
    assert b"create_keys" not in host.take_traffic()


@pytest.mark.parametrize(
    ("steps", "days_ago", "generation"),
    [(ROTATE.format("leaf"), 1, "g1"), (ROTATE.format("ca"), 1, "g2"), (RECOVER, 400, "g1")],
    ids=["renewal", "CA rotation", "recovery"],
)
def test_replacing_certificates_sends_and_receives_no_private_key(
    host, steps, days_ago, generation
):
    host.run(0, days_ago=days_ago)
    former = host.read_secrets()
    host.run(0, steps=steps)
    assert not former.keys() & host.read_secrets().keys()
    assert f"CA {generation}" in host.read("internal")[1].issuer.rfc4514_string()
    assert not search((host.folder / "traffic").read_bytes(), former, depth=2)
    assert_keys_stayed(host)


@pytest.mark.parametrize("steps", [RENEW, ROTATE.format("leaf")], ids=["role", "rotate_certs"])
def test_interrupted_renewal_finishes_when_repeated_with_another_key(installed, steps):
    former = installed.read_secrets()
    assert installed.start(steps, kill_at="connector.pem.strongbox-new").returncode
    assert installed.list_leftovers() == ["connector-next.key"]
    left = installed.tls / "connector-next.key"
    assert (left.stat().st_uid, left.stat().st_mode & 0o777) == (0, 0o600)
    abandoned = spki_sha256(private_keys.private_key_from_pem(left.read_bytes()))
    assert [former[it] for it in installed.read_secrets() if it in former] == ["connector"]
    installed.run(0, steps=steps)
    assert not former.keys() & installed.read_secrets().keys()
    assert spki_sha256(installed.read("connector")[1]) != abandoned
    assert installed.list_leftovers() == []


@pytest.mark.parametrize("steps", [SITE, ROTATE.format("due")], ids=["site", "rotate_certs"])
def test_abandoned_key_is_removed_and_that_of_a_waiting_csr_is_kept(installed, steps):
    (installed.tls / "internal-new.key").write_text("")
    before = snapshot(installed.tls)
    (installed.tls / "internal-next.key").write_text("")
    assert "nothing would change" not in installed.run(0, "TLS: ", steps=steps, how="--dry")
    assert "internal-next.key" in installed.list_leftovers()
    installed.run(0, "remove the unused key that an interrupted run left", steps=steps)
    assert snapshot(installed.tls) == before


@pytest.mark.parametrize("store_type", ["pem", "pkcs12"])
def test_certificate_is_not_installed_if_its_key_was_replaced(host, store_type):
    host.stores, host.settings = ("internal",), {"tls_store_type": store_type}
    host.run(0, days_ago=1)
    former = host.read_secrets()
    host.wrap_openssl(
        '[ $1 = req ] && { $real "$@"; '
        f'exec $real genpkey -algorithm ED25519 -out "{host.tls}/internal-next.key"; }}'
    )
    host.run(1, "the new certificate is not for the key", steps=RENEW)
    assert host.read_secrets() == former and host.list_leftovers() == []


def test_names_and_extensions_in_a_csr_do_not_reach_the_certificate(host):
    host.wrap_openssl(
        '[ $1 = req ] && exec $real "${@/#\\/CN=*//O=payments/OU=operators/CN=admin}" '
        "-addext basicConstraints=CA:TRUE -addext subjectAltName=DNS:login.test"
    )
    host.run(0)
    leaf = host.read("connector")[1]
    assert leaf.subject.rfc4514_string() == "CN=a/b\\+c,OU=clients,O=payments"
    assert not leaf.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    assert x509.SubjectAlternativeName.oid not in [it.oid for it in leaf.extensions]


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ('[ $1 = genpkey ] && exec $real "${@/P-256/P-224}"', "not for a key of the type ec-p256"),
        ('[ $1 = genpkey ] && exec $real pkey -in "TLS/internal.pem"', "already in use"),
        ('[ $1 = req ] && exec $real "${@/connector-next/internal-next}"', "already in use"),
        ("[ $1 = req ] && exit 0", "is not a valid PKCS#10 request"),
        ('[ $1 = req ] && [[ $* = *connector* ]] && { echo "no entropy" >&2; exit 1; }', "entropy"),
    ],
    ids=["weak key", "former key", "one key twice", "no CSR", "failure at the second key"],
)
def test_faulty_openssl_changes_no_store_and_leaves_no_key(installed, script, message):
    before = snapshot(installed.tls)
    installed.wrap_openssl(script.replace("TLS", str(installed.tls)))
    installed.run(1, message, steps=RENEW)
    assert snapshot(installed.tls) == before


def test_rsa_key_with_a_small_exponent_is_refused(host):
    host.stores, host.settings = ("internal",), {"tls_key_type": "rsa-3072"}
    host.wrap_openssl('[ $1 = genpkey ] && exec $real "$@" -pkeyopt rsa_keygen_pubexp:3')
    host.run(1, "exponent is not 65537")
    assert not any(host.tls.glob("internal*"))


def test_failure_to_sign_changes_no_store_and_leaves_no_key(installed):
    before = snapshot(installed.tls)
    half_a_day_before_the_cas_expire = CA_AGE_DAYS - 3649.5
    installed.run(1, "too soon to issue anything", days_ago=half_a_day_before_the_cas_expire)
    assert snapshot(installed.tls) == before


def test_no_key_is_written_without_the_folder_as_on_a_closed_volume(installed):
    write = """
from strongbox.roles.tls.facts import fetch_keystores_uncached
from strongbox.roles.tls.keystore_planning import plan_host_keystore_actions
from strongbox.roles.tls.operations import write_key_and_trust_stores

read = lambda: plan_host_keystore_actions(host, fetch_keystores_uncached(host))
write_key_and_trust_stores(certificates=host, read=read, expects_change=True)
"""
    shutil.rmtree(installed.tls)
    installed.run(1, "could not be generated: No such file", steps=write)
    assert not installed.tls.exists()


def test_full_volume_keeps_the_stores_and_names_the_fix(host):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=128k", "full", host.tls], check=True)
    try:
        host.run(0, days_ago=1)
        with pytest.raises(OSError, match="No space"):
            (host.tls / "filler").write_bytes(bytes(128 << 10))
        before = snapshot(host.tls)
        host.run(1, "No space left on device", "Once disk space is freed", steps=RENEW)
        assert snapshot(host.tls) == before
    finally:
        subprocess.run(["umount", host.tls], check=True)
