"""`strongbox clients` for applications that keep their key."""

import datetime
import json
import re
import shlex
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.pki import cluster_cas, issued_client_certs
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.client_keys import ClientKeys
from strongbox.pki.cluster_cas import RotationStage
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.private_keys import private_key_to_pem, spki_sha256
from strongbox.pki.revoked_certificates import (
    add_revoked_certificates,
    identify_certificate,
)
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.clients.client_bundle import ClientCertIssuer
from strongbox.roles.tls import crypto_assets
from strongbox.roles.tls.expiry_report import report_client_certificates
from tests.support.cli.client import site as site
from tests.support.manual.folder_files import assert_all_listed
from tests.support.pki import ca_directory
from tests.support.pki.ca_directory import anchor_of, snapshot
from tests.support.roles.clients.check_connection import check
from tests.support.roles.messages.bundles import INVENTORY

CA, ANCHOR, BUNDLE = Path("ca/payments"), Path("ca-trust/payments"), Path("clients/billing")
RECORD, KEYS = CA / "issued/client-billing.pem", ClientKeys(CA, ANCHOR)
CSR = ("--csr", "billing.csr")


def run(site, *words, code=0):
    result = site.run("clients", *words, *INVENTORY)
    assert result.exit_code == code, result.output
    return result.output


def refuses(site, message, *words):
    before = snapshot(site.folder)
    assert message in run(site, *words, code=1)
    assert snapshot(site.folder) == before


def write_csr(key=None):
    """Write a CSR that asks for far too much, and return its key."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    request = (
        x509.CertificateSigningRequestBuilder()
        .subject_name(x509.Name.from_rfc4514_string("CN=admin,OU=operators,O=payments"))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("kafka1.test")]), critical=False)
    )
    Path("billing.csr").write_bytes(request.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM))
    return key


def load(name="certificate.pem"):
    return x509.load_pem_x509_certificates((BUNDLE / name).read_bytes())[0]


def let_days_pass(monkeypatch, days):
    real = ClientCertIssuer.from_settings
    later = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=days)
    monkeypatch.setattr(
        ClientCertIssuer, "from_settings", lambda *it: replace(real(*it), now=later)
    )


@pytest.fixture(autouse=True)
def one_application(site):
    site.settings["kafka_users"]["billing"]["same_as_certificate"] = True
    site.write()


@pytest.fixture
def key(site):
    made = write_csr()
    assert spki_sha256(made) in run(site, "issue", "billing", *CSR, "--days", "30")
    return made


@pytest.mark.parametrize(
    "scope", [(), ("--operator",), ("--listener", "EDGE"), ("--listener", "BOTH")]
)
def test_only_the_public_key_is_taken_also_by_the_printed_renewal(site, scope):
    run(site, "issue", "billing", *scope)
    usual, key = load("keystore.pem"), write_csr()
    run(site, "renew", "billing", *scope, *CSR)
    issued = load()
    assert spki_sha256(issued) == spki_sha256(key)
    assert (issued.subject, issued.issuer) == (usual.subject, usual.issuer)
    different = [it.oid for it in issued.extensions if it not in usual.extensions]
    assert different == [x509.SubjectKeyIdentifier.oid]
    assert not [*BUNDLE.glob("keystore.*")]
    assert not any(b"PRIVATE KEY-----" in it.read_bytes() for it in BUNDLE.iterdir())
    assert json.loads(run(site, "list", "--json"))[0]["own_key"]

    refuses(site, "keeps its own key, so none is generated", "renew", "billing", *scope)
    output, key = run(site, "renew", "--all"), write_csr()
    assert "0 bundles renewed" in output
    assert site.run(*shlex.split(output.split("`")[1])[1:]).exit_code == 0
    assert spki_sha256(load()) == spki_sha256(key)


def test_renewal_keeps_the_password_only_of_a_keystore_that_the_owner_builds(site, key):
    file = BUNDLE / "password"
    before = file.read_text()
    run(site, "renew", "billing", *CSR)
    assert file.read_text() == before in (BUNDLE / "client-pkcs12.properties").read_text()
    file.write_text(f"{before}\nssl.protocol=TLSv1")
    run(site, "renew", "billing", *CSR)
    assert before not in file.read_text()
    run(site, "issue", "shop")
    generated = Path("clients/shop/password").read_text()
    run(site, "renew", "shop")
    assert Path("clients/shop/password").read_text() != generated


def test_only_the_keys_digest_is_printed_and_confirming_it_is_the_next_step(site):
    key = write_csr()
    result = site.run("clients", "issue", "billing", *CSR, *INVENTORY)
    assert re.findall(r"\b[0-9a-f]{64}\b", result.output) == [spki_sha256(key)]
    assert "to do next:\n    confirm the public key's SHA-256" in result.stderr


def test_due_names_the_client_and_all_renews_the_others(site, key, monkeypatch):
    assert "billing" not in run(site, "renew", "--due")
    run(site, "issue", "shop")
    issued = load()
    let_days_pass(monkeypatch, 29)
    assert "billing --csr billing.csr`" in run(site, "renew", "--due")
    assert "1 bundle renewed" in run(site, "renew", "--all")
    assert load() == issued
    assert "--csr is for one client" in run(site, "renew", "--all", *CSR, code=1)


def test_ca_rotation_names_the_renewal_that_ends_its_wait(site, key):
    def report():
        records = issued_client_certs.load_issued_cert_records(CA)
        now = datetime.datetime.now(datetime.UTC)
        return next(iter(report_client_certificates(records, ca_directory.load(CA), 0.3, now)))

    ca_directory.rotate(CA, CaName.CLIENTS, RotationStage.OFFERED)
    assert "billing --csr billing.csr, or `forget`" in report().remedy
    assert "its CA is being replaced" in run(site, "renew", "--due")
    run(site, "renew", "billing", *CSR)
    assert not report().problem
    leaf, issuer = x509.load_pem_x509_certificates((BUNDLE / "certificate.pem").read_bytes())
    leaf.verify_directly_issued_by(issuer)


@pytest.mark.parametrize("change", ["edited", "deleted", "rolled back"])
def test_changed_record_never_leads_to_a_generated_key(site, change):
    run(site, "issue", "billing")
    generated = RECORD.read_text()
    write_csr()
    run(site, "renew", "billing", *CSR)
    shutil.rmtree(BUNDLE)
    if change == "deleted":
        RECORD.unlink()
    else:
        edited = RECORD.read_text().replace("key: own\n", "")
        RECORD.write_text(edited if change == "edited" else generated)
    for flag in ("--all", "--due"):
        refuses(site, "--csr", "renew", flag)
    refuses(site, "its own key", "issue", "billing")
    assert site.run("ca", "sign", "--yes", *INVENTORY).exit_code == 0
    refuses(site, "its own key", "issue", "billing")
    run(site, "renew", "--all")
    assert not BUNDLE.exists()
    run(site, "issue", "billing", *CSR)


def test_record_alone_prevents_a_generated_key(site, key):
    shutil.rmtree(ANCHOR / "own-key")
    refuses(site, "keeps its own key", "renew", "billing")
    assert "0 bundles renewed" in run(site, "renew", "--all")


def test_forgotten_client_can_get_a_generated_key(site, key):
    printed = run(site, "renew", "billing", code=1).split("`")[1]
    assert site.run(*shlex.split(printed)[1:]).exit_code == 0
    shutil.rmtree(BUNDLE)
    run(site, "issue", "billing")
    assert "1 bundle renewed" in run(site, "renew", "--all")


@pytest.mark.parametrize("command", ["issue", "renew"])
def test_run_that_stops_before_its_record_is_finished_by_the_same_command(
    site, monkeypatch, command
):
    def stop(*_):
        raise KeyboardInterrupt

    if command == "renew":
        run(site, "issue", "billing")
    key = write_csr()
    with monkeypatch.context() as patch:
        patch.setattr(issued_client_certs, "save_issued_cert_record", stop)
        assert site.run("clients", command, "billing", *CSR, *INVENTORY).exit_code
    assert KEYS.list_own_key_bundles() == {"billing"}
    run(site, command, "billing", *CSR)
    assert spki_sha256(load()) == spki_sha256(key)
    assert not TrustedRecords(CA, ANCHOR).describe_changes()


def test_csr_is_refused_where_it_cannot_work(site, key):
    refuses(site, "leave out --csr", "issue", "billing", "--listener", "PARTNERS", *CSR)
    refuses(site, "Is a directory", "issue", "shop", "--csr", "")
    refuses(site, "already exists, valid until", "issue", "billing", *CSR)
    site.write(tls_client_delivery={"billing": {"command": "true", "location": "/etc/billing"}})
    for words in (("billing", *CSR), ("--due",), ("--all",)):
        refuses(site, "remove it from tls_client_delivery", "renew", *words)
    refuses(site, "keeps its own key", "renew", "billing")


def test_reused_key_is_named_and_keeps_its_age(site, key, monkeypatch):
    first = datetime.datetime.fromtimestamp(identify_certificate(load())[2], datetime.UTC)
    let_days_pass(monkeypatch, 20)
    assert "was certified before" in run(site, "renew", "billing", *CSR)
    cas = cluster_cas.load_cluster_cas("ca", "payments")
    (entry,) = crypto_assets.list_client_cert_inventory_entries(cas, TrustedRecords(CA, ANCHOR))
    assert entry.created == first.date()
    assert entry.rotation.endswith("--csr billing.csr")
    assert "also the key of billing" in run(site, "issue", "shop", *CSR)


@pytest.mark.parametrize("how", ["serial", "before", "name", "name in the anchor"])
def test_revoked_key_is_refused_under_any_name_without_its_record(site, key, how):
    subject, serial, issued = identify_certificate(load())
    if how == "name":
        (CA / "revoked.txt").write_text("billing\n")
    elif how == "name in the anchor":
        KEYS.revoke_by_name("billing")
    else:
        entry = (serial,) if how == "serial" else ("", issued + 1, ("1",))
        add_revoked_certificates(anchor_of(CA), [RevocationEntry(subject, *entry)])
    refuses(site, "a key of billing that was revoked", "renew", "billing", *CSR)
    run(site, "forget", "billing")
    shutil.rmtree(CA / "issued")
    refuses(site, "a key of billing that was revoked", "issue", "admin", "--operator", *CSR)
    write_csr()
    run(site, "issue", "shop", *CSR)
    assert_all_listed(Path(), "ca", "ca-trust", "clients")


def test_damaged_list_of_keys_is_refused(site, key):
    (ANCHOR / "certified-keys/billing.list").write_text("nonsense\n")
    refuses(site, "billing.list is damaged", "renew", "billing", *CSR)


def test_check_script_says_how_to_combine_the_key_also_after_a_renewal(site, key):
    def says(text, properties="client.properties"):
        code, output = check(BUNDLE.absolute(), str(BUNDLE / properties))
        assert code == 1
        assert text in output
        return "openssl pkey -in KEY" in output

    assert says("own.pem: No such file")
    assert says("own.pem: No such file", "librdkafka.properties")
    says("build it from the CSR's private key", "client-pkcs12.properties")
    own, other = BUNDLE / "own.pem", private_key_to_pem(write_csr())
    own.write_bytes(other + (BUNDLE / "certificate.pem").read_bytes())
    assert says("is not the key of the first certificate")
    run(site, "renew", "billing", *CSR)
    assert own.read_bytes().startswith(other)
    assert says("does not have the certificate in")


def test_owners_certificate_file_in_another_bundle_is_not_deleted(site):
    run(site, "issue", "billing")
    (BUNDLE / "certificate.pem").touch()
    refuses(site, "not part of a bundle (certificate.pem)", "renew", "billing")
