"""The CSR round trip with an external CA, using real pyinfra runs and openssl.

This machine acts as the host, with its stores in a temporary folder.
"""

import datetime
import os
import shutil
import socket
import subprocess
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Thread

import pyrage
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from strongbox.pki import ca_lifecycle, keystores, private_keys, trust_anchor, trusted_csrs
from tests.fake.conftest import forked_run
from tests.support.execution.thorough import takes_long
from tests.support.pki import signing_ca
from tests.support.pki.ca_directory import PASSPHRASE, WORDS, directory_of
from tests.support.pki.pkcs12_stores import parse_pkcs12_certificates
from tests.support.pki.signing_ca import DAY, pem
from tests.support.pki.tls import FastAge

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts belong to root")

NOW = datetime.datetime.now(datetime.UTC)
ROOT = signing_ca.root("Bank root", NOW - 9 * DAY)
ISSUING = ROOT.subordinate("Bank issuing", NOW - 9 * DAY)
# What deploys/site.py does for a host's stores.
DEPLOY = """
from strongbox.engine.run_state import RunOptions, get_run_state
from strongbox.pki import certificate_profiles
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec
from strongbox.roles.tls.deploy import deploy_key_and_trust_stores, clean_up_stores_and_check_csrs
from strongbox.roles.tls.facts import fetch_keystores_uncached
from strongbox.roles.tls.operations import write_key_and_trust_stores
from strongbox.roles.tls.keystore_planning import plan_host_keystore_actions
from strongbox.pki.settings import TlsSettings

get_run_state().options = RunOptions(dry={dry})
spec = certificate_profiles.broker_client_listener(
    "payments", {hostname!r}, ["10.0.0.1"], {names!r}
)
settings = TlsSettings.load({settings!r})
worker = StoreSpec(certificate_profiles.client("payments", "connect"), kafka_client=True)
stores = {{base: worker if base.endswith("/worker") else StoreSpec(spec) for base in {bases!r}}}
host = HostCertificates(
    "@local", "payments", {hostname!r}, {java!r}, settings, "root", stores
)
if {renews}:  # as deploys/rotate_certs.py
    read = lambda: plan_host_keystore_actions(host, fetch_keystores_uncached(host))
    write_key_and_trust_stores(
        certificates=host, read=read, expects_change=True, continues_if_unsigned=True
    )
else:
    deploy_key_and_trust_stores(host)
clean_up_stores_and_check_csrs(host)
"""


@dataclass
class Host:
    folder: Path
    store_type: str
    ready: subprocess.Popen[str]
    signer: dict | None = None
    names: tuple = ()
    stores: tuple = ("client",)
    renews: bool = False
    hostname: str = "kafka1.test"
    variables: dict | None = None

    @property
    def tls(self):
        return self.folder / "tls"

    @property
    def external(self):
        return self.folder / "ca" / "payments" / "external"

    def run(self, how="-y"):
        """Run the deploy, and return its exit code, a space and its output as one string."""
        has_trust = any(self.tls.glob("client-trust.*"))
        settings = {
            "tls_ca_dir": str(self.folder / "ca"),
            "tls_client_issuer": "external",
            "tls_store_type": self.store_type,
            "tls_external_signer": self.signer,
            # A CA key is needed, to authenticate the CAs, only if the host trusts none of them yet.
            "tls_passphrase_file": "/absent" if has_trust else str(self.folder / "passphrase"),
        }
        deploy = self.folder / "deploy.py"
        deploy.write_text(
            DEPLOY.format(
                dry=how == "--dry",
                settings=settings,
                names=self.names,
                renews=self.renews,
                hostname=self.hostname,
                bases=[str(self.tls / name) for name in self.stores],
                java=shutil.which("java"),
            )
        )
        inventory = self.folder / "inventory.py"
        inventory.write_text('host = [("@local", {"_sudo": False})]\n')
        words = ["pyinfra", str(inventory), str(deploy), how]
        result = forked_run(self.ready, self.folder, words, self.variables)
        output = result.stdout + result.stderr
        assert "Traceback" not in output, output
        return f"{result.returncode} {output}"

    def files(self):
        places = (*self.tls.iterdir(), *self.external.iterdir())
        return {path.name: path.read_bytes() for path in places}

    def signs_by(self, script, **settings):
        """Use *script* as the external signer. Each call adds the store's name to `asked`."""
        path = self.folder / "sign"
        path.write_text(f"#!/bin/sh\ncd {self.folder}; echo $STRONGBOX_STORE >>asked\n{script}\n")
        path.chmod(0o755)
        self.signer = {"command": [str(path), "its-token"], **settings}

    def asked(self):
        path = self.folder / "asked"
        return path.read_text().split() if path.exists() else []

    def sign(self):
        signed = ISSUING.sign((self.external / "kafka1.test.csr").read_bytes(), NOW - DAY)
        answer = pem(ROOT.root, ISSUING.certificate, signed)
        (self.external / "kafka1.test.crt").write_bytes(answer)


@pytest.fixture
def host(tmp_path, monkeypatch, ready):
    made = Host(tmp_path, "pem", ready)
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    authorities = ca_lifecycle.create_initial_cas(tmp_path / "ca", "payments", PASSPHRASE, NOW)
    (tmp_path / "passphrase").touch(0o600)
    (tmp_path / "passphrase").write_text(WORDS)
    made.external.mkdir()
    (made.external / "trusted.pem").write_bytes(pem(ROOT.root))
    directory = directory_of(authorities.folder)
    directory.write_anchor(trust_anchor.list_required_entries(authorities, NOW))
    made.tls.mkdir()
    return made


def test_worker_has_an_internal_certificate_and_trusts_the_external_root(host):
    host.stores = ("worker",)
    assert (output := host.run()).startswith("0 "), output
    (own,) = keystores.parse_pem_certificates((host.tls / "worker.pem").read_bytes())
    ca, root = keystores.parse_pem_certificates((host.tls / "worker-trust.pem").read_bytes())
    assert (own.issuer, root) == (ca.subject, ROOT.root)
    before = host.files()
    assert host.run().startswith("0 ") and host.files() == before
    other = signing_ca.root("Unsigned root", NOW - DAY).root
    (host.external / "trusted.pem").write_bytes(pem(ROOT.root, other))
    assert "does not list the root" in host.run()
    assert host.files()["worker-trust.pem"] == before["worker-trust.pem"]


def test_keystores_switch_to_an_external_ca_and_back(host):
    of_no_listener = {"former.pem", "former-trust.pem", "former.password"}
    for name in (*of_no_listener, "operators-own.pem"):
        (host.tls / name).write_text("")
    before = host.files()
    assert host.run("--dry").startswith("0 ")
    assert host.files() == before
    first = host.run()
    assert first.startswith("1 ") and "kafka1.test.csr waits for its signature" in first, first
    key = host.tls / "client-new.key"
    assert (key.stat().st_uid, key.stat().st_mode & 0o777) == (0, 0o600)
    public = private_keys.spki_sha256(private_keys.private_key_from_pem(key.read_bytes()))
    asked = host.files()
    assert not any(b"PRIVATE" in path.read_bytes() for path in host.external.iterdir())

    second = host.run()
    assert second.startswith("1 ") and "waits for its signature" in second, second
    assert host.files() == asked, "a run that waits changes nothing"

    host.sign()
    third = host.run()
    assert third.startswith("0 "), third
    store = (host.tls / "client.pem").read_bytes()
    assert private_keys.spki_sha256(private_keys.private_key_from_pem(store)) == public
    chain = keystores.parse_pem_certificates(store)
    assert private_keys.spki_sha256(chain[0]) == public
    assert chain[1:] == (ISSUING.certificate,)
    assert not key.exists()
    settled = host.files()
    assert "operators-own.pem" in settled and not of_no_listener & settled.keys()
    assert "nothing changed" in host.run()
    assert host.files() == settled


@pytest.mark.parametrize("unattended", [False, True])
def test_csr_with_an_undeclared_san_is_refused(host, unattended):
    openssl = host.folder / "openssl"
    openssl.write_text(
        "#!/bin/bash\n"
        f'exec {shutil.which("openssl")} "${{@/#subjectAltName=/subjectAltName=DNS:login.test,}}"\n'
    )
    openssl.chmod(0o755)
    host.variables = {"PATH": f"{host.folder}:{os.environ['PATH']}"}
    if unattended:
        host.signs_by("exit 1")
    output = host.run()
    assert (
        output.startswith("1 ") and "requests the SANs login.test, so it was neither" in output
    ), output
    assert host.asked() == [] and not any(host.external.glob("*.csr"))


def test_the_openssl_configuration_of_a_host_adds_nothing_to_its_csr(host):
    config = host.folder / "openssl.cnf"
    config.write_text("[req]\nreq_extensions=more\n[more]\nbasicConstraints=CA:FALSE\n")
    host.variables = {"OPENSSL_CONF": str(config)}
    assert "kafka1.test.csr waits for its signature" in host.run()


def test_saved_csr_is_listed_in_the_trust_anchor(host):
    assert "kafka1.test.csr waits for its signature" in host.run()
    folder = host.external.parent
    anchor = trust_anchor.locate_anchor(folder, None)
    assert trusted_csrs.require_listed_csrs(folder, anchor) == []
    shutil.rmtree(anchor / "requests")  # as an earlier release left it
    assert trusted_csrs.require_listed_csrs(folder, anchor) == [host.external / "kafka1.test.csr"]


@pytest.mark.parametrize("csr", ["replaced", "deleted", "restored", "planted"])
def test_certificate_for_a_replaced_csr_stops_the_run_and_is_named_for_revocation(host, csr):
    request, response = (host.external / f"kafka1.test.{it}" for it in ("csr", "crt"))
    host.run()
    own = request.read_bytes()
    if csr == "planted":  # while the host waits for nothing
        host.sign()
        assert host.run().startswith("0 ")
    original = x509.load_pem_x509_csr(own)
    builder = x509.CertificateSigningRequestBuilder().subject_name(original.subject)
    for extension in original.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    swapped = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    request.write_bytes(swapped.public_bytes(Encoding.PEM))
    host.sign()
    delivered = keystores.parse_certificates_any_format(response.read_bytes())
    (serial,) = [it.serial_number for it in delivered if it.issuer == ISSUING.certificate.subject]
    if csr == "deleted":
        request.unlink()
    elif csr == "restored":
        request.write_bytes(own)

    before, refused = host.files(), host.run()
    assert refused.startswith("1 ") and f"have serial number {serial:x} of" in refused, refused
    assert host.files() == before

    request.unlink(missing_ok=True)
    response.unlink()
    assert ("nothing changed" if csr == "planted" else "waits for its signature") in host.run()


def test_externally_signed_certificate_is_installed_in_a_pkcs12_keystore(host):
    host.store_type = "pkcs12"
    host.run()
    public = private_keys.spki_sha256(
        private_keys.private_key_from_pem((host.tls / "client-new.key").read_bytes())
    )
    host.sign()
    signed = host.run()
    assert signed.startswith("0 "), signed
    password = (host.tls / "client.password").read_text()
    chain = parse_pkcs12_certificates((host.tls / "client.p12").read_bytes(), password)
    assert (private_keys.spki_sha256(chain[0]), chain[1:]) == (public, (ISSUING.certificate,))
    assert not (host.tls / "client-new.key").exists()
    assert "nothing changed" in host.run()


SIGN = """openssl x509 -req -CA issuing.pem -CAkey issuing.key -days 30 -copy_extensions copy
cat issuing.pem"""


@pytest.fixture
def signs(host):
    """A host with an external signer script, whose certificates are not backdated."""
    for name, made in (("issuing", ISSUING), ("other", signing_ca.root("Other", NOW - DAY))):
        key = made.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        (host.folder / f"{name}.key").write_bytes(key)
        (host.folder / f"{name}.pem").write_bytes(pem(made.certificate))
    host.signs_by(SIGN)
    return host


def test_signer_command_signs_the_csr_within_the_same_run(signs):
    dry = signs.run("--dry")
    assert dry.startswith("0 ") and "to be signed by the external CA" in dry, dry
    assert not signs.asked() and not list(signs.external.glob("kafka1*"))
    first = signs.run()
    assert first.startswith("0 "), first
    assert "the external CA signed for 30 days, not tls_leaf_days (365): renewal is due" in first
    chain = keystores.parse_pem_certificates((signs.tls / "client.pem").read_bytes())
    assert chain[1:] == (ISSUING.certificate,)
    assert not (signs.tls / "client-new.key").exists()
    before = signs.files()
    assert "nothing changed" in signs.run()
    assert (signs.files(), signs.asked()) == (before, ["client"])


# For each faulty signer: its script, and the error that a run reports.
FAULTS = {
    "fails": (
        "echo first >&2; echo 'no way: token=abcdef' >&2; exit 3",
        "code 3: no way: token=***",
    ),
    "hangs": ("sleep 600 & wait", "timed out after 20 s"),
    "page": ("echo '<html>Sign in</html>'", "it holds no certificate"),
    "silent": (":", "it is empty"),
    "own-root": (
        SIGN.replace("issuing", "other"),
        "CN=Other,O=Bank AG,C=DE is neither in the signed chain",
    ),
    "former": ("cat former.crt", "it is for another key"),
    "nameless": (SIGN.replace("extensions copy", "extensions none"), "the SANs change"),
}


@takes_long
def test_failing_signer_leaves_the_current_certificates_in_place(signs):
    signs.stores = ("client", *FAULTS)
    assert signs.run().startswith("0 ")
    before = signs.files()
    shutil.copy(signs.external / "kafka1.test_former.crt", signs.folder / "former.crt")
    signs.names = ("lb.bank.test",)
    cases = "".join(f"{name}) {script};;\n" for name, (script, _) in FAULTS.items())
    signs.signs_by(f"case $STRONGBOX_STORE in {cases} *) {SIGN};; esac", timeout_s=20)
    output = signs.run()
    assert output.startswith("1 ") and "stopped:" in output.strip().splitlines()[-1], output
    assert all(reason in output for _, reason in FAULTS.values()), output
    assert "abcdef" not in output and "its-token" not in output
    assert "fails: nothing new was signed: " in output.strip().splitlines()[-1]
    after = signs.files()
    assert after["client.pem"] != before["client.pem"], "the others are renewed"
    for name in FAULTS:
        assert after[f"{name}.pem"] == before[f"{name}.pem"]
        assert f"kafka1.test_{name}.crt" not in after, "something unfit was kept"

    signs.signs_by(SIGN)
    assert signs.run().startswith("0 ")
    assert signs.asked()[-len(FAULTS) :] == [*FAULTS], "only what was missing is asked for again"
    mended = signs.files()
    for name in FAULTS:
        assert mended[f"{name}.pem"] != before[f"{name}.pem"]
        assert mended[f"kafka1.test_{name}.csr"] == after[f"kafka1.test_{name}.csr"]


def test_failing_signer_stops_an_installation_at_once_and_a_renewal_at_its_end(signs):
    signs.stores = ("client", "partners")
    signs.signs_by(f"[ $STRONGBOX_STORE = partners ] || exit 1; {SIGN}")
    for signs.renews, stops_at in (
        (False, "TLS: keys, certificates and truststores"),
        # A renewal continues after the failure, so that the next host gets its certificate.
        (True, "TLS: every certificate was signed"),
    ):
        output = signs.run()
        assert output.startswith("1 ") and "it gave no reason" in output.splitlines()[-1], output
        assert f"failed: {stops_at}" in output, output
        assert (signs.tls / "partners.pem").exists()


def test_unresponsive_vault_is_contacted_once_for_all_keystores(signs):
    signs.stores = ("client", "partners")
    token = signs.folder / "token"
    token.write_text("s.not-asked-for")
    token.chmod(0o600)
    connections = []
    with socket.create_server(("127.0.0.1", 0)) as server:

        def hang_up():
            with suppress(OSError):
                while True:
                    connections.append(server.accept()[0].close())

        Thread(target=hang_up, daemon=True).start()
        address = f"https://127.0.0.1:{server.getsockname()[1]}"
        signs.signer = {"vault": "pki/sign/kafka", "address": address, "token_file": str(token)}
        first = signs.run()
        of_two, connections[:] = len(connections), []
        signs.stores = ("client",)
        signs.run()
    assert first.count("nothing new was signed") >= 2, first
    assert of_two == len(connections) > 0
