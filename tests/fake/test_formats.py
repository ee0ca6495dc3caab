"""What each release stored opens after the upgrade steps: tests/data/formats/FORMAT.

Each release's own code wrote it. ``make.py`` there writes ``folder`` and ``audit``, and
``evidence`` is what the first test in the release's test_verify.py leaves. Messages
exist since format 2, and audit logs since format 4, whose log is in tests/data/audit.
"""

import gzip
import json
import shutil
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import pkcs12
from strongbox_messages import Decryptor, load_properties

from strongbox.compliance.stored_reports import load_stored_reports
from strongbox.pki import revoked_certificates
from strongbox.roles.access import revocation_list
from tests.fake.conftest import ended, forked_run
from tests.support.pki.ca_directory import WORDS, snapshot
from tests.support.releases.upgrade_steps import edit_folder

FORMATS = Path(__file__).parents[1] / "data/formats"
CA, ANCHOR, BUNDLE = Path("ca/payments"), Path("ca-trust/payments"), Path("clients/billing")


def since(first):
    return pytest.mark.parametrize("number", range(first, 11))


@pytest.fixture
def run(ready, tmp_path):
    def run(*words, code=0):
        variables = {"STRONGBOX_CA_PASSPHRASE": WORDS}
        result = forked_run(ready, tmp_path, ["strongbox", *words], variables, cwd=Path.cwd())
        return ended(result, code)

    return run


@pytest.fixture
def run_on_cluster(run):
    return lambda command, code=0: run(*command.split(), "-i", "cluster.py", code=code)


@pytest.fixture
def folder(number, tmp_path, monkeypatch, run):
    """The format's folder, after the steps that come before its conversion."""
    copy = shutil.copytree(FORMATS / str(number) / "folder", tmp_path / "payments")
    for path in copy.rglob("*"):
        path.chmod(0o700 if path.is_dir() else 0o600)
    monkeypatch.chdir(copy)
    edit_folder(copy)
    run("new", ".")
    return copy


@since(1)
def test_folder_needs_a_conversion_only_before_format_8(folder, number, run_on_cluster):
    before = snapshot(CA) | snapshot(ANCHOR)
    output = run_on_cluster("ca show --check", code=int(number < 8))
    assert ("strongbox ca sign" in output) == (number < 8)
    assert snapshot(CA) | snapshot(ANCHOR) == before
    if number >= 8:
        assert "3 bundles renewed" in run_on_cluster("clients renew --all")


@since(1)
def test_converted_folder_keeps_its_cas_and_renews_its_bundles(folder, run_on_cluster):
    cas = {path: path.read_bytes() for path in CA.glob("*-g1.*")}
    run_on_cluster("ca sign --yes")
    run_on_cluster("ca show --check")
    assert "3 bundles renewed" in run_on_cluster("clients renew --all")
    assert len(cas) == 6 and {path: path.read_bytes() for path in CA.glob("*-g1.*")} == cas
    assert "nothing to do" in run_on_cluster("ca sign")


@since(7)
def test_revocations_count_before_and_after_the_conversion(folder, run_on_cluster):
    for _ in range(2):
        assert revocation_list.load(CA, ANCHOR).principals == {"shop"}
        (entry,) = revoked_certificates.list_known_revocations(CA, ANCHOR)
        assert str(entry) == "serial a1 CN=shop,OU=clients,O=payments"
        run_on_cluster("ca sign --yes")
        assert not [*CA.glob("revoked*")]


@since(1)
def test_bundle_opens_and_shares_its_cas_with_a_new_one(folder, run_on_cluster):
    run_on_cluster("ca sign --yes")
    run_on_cluster("clients issue new")
    password = (BUNDLE / "password").read_bytes().strip()
    _, certificate, _ = pkcs12.load_key_and_certificates(
        (BUNDLE / "keystore.p12").read_bytes(), password
    )
    trusted, now_trusted = (
        x509.load_pem_x509_certificates((path / "truststore.pem").read_bytes())
        for path in (BUNDLE, Path("clients/new"))
    )
    assert trusted == now_trusted
    certificate.verify_directly_issued_by(*trusted)


@since(2)
def test_message_opens_with_its_own_bundle_and_with_a_renewed_one(folder, run_on_cluster):
    run_on_cluster("ca sign --yes")
    for _ in range(2):
        settings = BUNDLE / "messages.properties"
        text = settings.read_text().replace("/etc/reader.age", str(folder / "reader.age"))
        settings.write_text(text)
        reader = Decryptor(load_properties(settings))
        message = reader.decrypt(Path("message").read_bytes(), "orders")
        assert message == b"hello"
        run_on_cluster("clients renew billing")


@since(1)
def test_report_opens_whole(number, tmp_path):
    place = shutil.copytree(FORMATS / str(number) / "evidence", tmp_path / "evidence")
    (packed,) = place.glob("*/report.json.gz")
    file = packed.with_suffix("")
    file.write_bytes(gzip.decompress(packed.read_bytes()))
    archive = load_stored_reports(place)
    (report,) = archive.reports
    stored = json.loads(file.read_text())["claims"]
    assert not archive.unread and stored
    assert [(check.id, len(check.answers)) for check in report.claims] == [
        (check["id"], len(check["answers"])) for check in stored
    ]


@since(4)
def test_audit_log_is_searched_and_its_chain_is_intact(number, run):
    folder = FORMATS / str(number) / "audit" if number > 4 else FORMATS.with_name("audit")
    (file,) = folder.glob("*.jsonl")
    lines = file.read_text().splitlines()
    assert run("audit", "--json", "--file", str(file)).splitlines()[: len(lines)] == lines
    assert "alice" in run("audit", "--who", "alice", "--file", str(file))
    output = run("audit", "check", str(file))
    assert f"{len(lines)} events" in output and "hash chain intact" in output
