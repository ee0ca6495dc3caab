"""Each kind of file in a cluster folder is replaced, rolled back, deleted and linked.

The manual's table says what must be refused. Whatever is changed, nothing may be signed unattended,
become trusted, or be written or deleted through a link.
"""

import datetime
import hashlib
import re
import shutil
import subprocess
import tempfile
from contextlib import chdir, suppress
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

import pyrage
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from strongbox_messages.custody import age

import strongbox
from strongbox.cli import common, evidence
from strongbox.compliance.check_types import CheckOutcome
from strongbox.compliance.stored_reports import find_previous_report
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import KeyContext
from strongbox.custody.recovery_drill_log import read_drill_dates, record_drill_date
from strongbox.custody.recovery_key_format import generate_recovery_key
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import (
    ca_lifecycle,
    external_ca,
    external_crls,
    issued_client_certs,
    keystores,
    private_keys,
    revoked_certificates,
    trusted_csrs,
)
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import RotationStage
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.access import revocation_list
from strongbox.roles.volumes.erasure_log import ErasureLog, ErasureRecord
from strongbox.system.archive_spec import ArchiveError, describe_archive, verify_local_archive
from strongbox.wiring.shared_role_inputs import authentication_problems
from strongbox.workflows.verify.report import store_report
from tests.support.cli.ca_chain import csr
from tests.support.cli.folder_trees import read_tree, restore_tree
from tests.support.manual.folder_files import CHANGES, KINDS, assert_all_listed, list_files
from tests.support.pki import ca_directory, signing_ca
from tests.support.pki.ca_directory import NOW, snapshot
from tests.support.pki.company_ca import ISSUING
from tests.support.pki.crls import CrlIssuer
from tests.support.pki.tls import FastAge, pem
from tests.support.roles.messages.bundles import INVENTORY, ORDERS, Applications
from tests.support.verification import report

CA, ANCHOR = Path("ca/payments"), Path("ca-trust/payments")
DATA, DAY = Path(__file__).parents[1] / "data", datetime.timedelta(days=1)
UUID = "d3833af8-acf3-560d-8608-f006bde4c10f"
BROKER, VOLUME = "kafka1.test", KeyContext("payments", "zk1.test", "main", "")
ISSUERS, CRL, ARCHIVE = Path("certs/company-ca.pem"), Path("certs/company.crl"), "dist/plugin.zip"


class Folder:
    """A cluster folder with every kind of file. What is not the folder's is next to it."""

    def __init__(self, path, recipient):
        self.beside, self.recipient = path.parent, recipient
        deliver = {"command": ["sh", "-c", "test ! -e ../down && echo >>../delivered"]}
        company = {"issuers": str(ISSUERS), "crl": str(CRL), "applications": {"shop": "CN=shop"}}
        settings = {
            "custody_recipients": [recipient],
            "custody_identity_file": str(self.beside / "anna.age"),
            "messages_age_recipients": {"orders": [recipient]},
            "messages_age_identity_file": "/etc/orders.age",
            "messages_topics": {"orders": ORDERS},
            "metrics_port": 9100,
            "kafka_listeners": {"COMPANY": {"port": 9098, **company}},
            "tls_client_delivery": dict.fromkeys(
                ("admin@operators", "leaked", "blocked"), deliver | {"location": "/etc/app"}
            ),
        }
        self.site = Applications(path, settings)
        self.site.write()
        self.cluster = self.site.cluster("cluster.py")
        self.issuer = CrlIssuer()
        self.output = ""

    def run(self, *words):
        """Return whether a command succeeds. It may refuse, but not crash."""
        result = self.site.run(*words, *(["cluster.py"] if words == ("evidence",) else INVENTORY))
        assert isinstance(result.exception, SystemExit | None), (words, result.exception)
        self.output = result.output
        return result.exit_code == 0

    def must(self, *words):
        assert self.run(*words), (words, self.output)

    @property
    def backups(self):
        custody = self.cluster.any_host.custody.create_key_wrapper()
        return KeyBackupStore("custody", custody, ANCHOR)

    @property
    def signing(self):
        return replace(self.cluster.any_host.evidence.signing, key=str(self.beside / "signer"))

    def load_exchange(self):
        ca_directory.directory_of(CA).authenticate()  # as every deploy does first
        exchange = external_ca.load_external_ca_csr_exchange(CA, BROKER, (), NOW)
        return exchange.load_csr_and_response("client")

    def create(self):
        (self.beside / "signer").unlink(missing_ok=True)
        keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.beside / "signer"]
        subprocess.run(keygen, check=True)
        signer = (self.beside / "signer.pub").read_text()
        Path("report_signers").write_text(f"# signed since 2020-01-01\nreports {signer}")
        for name in ("certs", "dist"):
            Path(name).mkdir()
        self.must("ca", "init")
        (CA / "external").mkdir()
        self.advance(1)
        for who in ("admin --operator", "leaked", "blocked", "payments"):
            self.must("clients", "issue", *who.split())
        self.must("clients", "issue", "billing", "--out", str(self.out))
        self.must("metrics")
        self.must("clients", "renew", "leaked")
        revocation_list.update(CA, ANCHOR, add=["former"])

    def advance(self, epoch):
        """Replace all that comes from outside: roots, issuers, chains, host keys and reports."""
        self.out = Path(tempfile.mkdtemp(dir=self.beside))
        self.root = signing_ca.root(f"Root {epoch}", NOW - DAY)
        (CA / "external/trusted.pem").write_bytes(pem(self.root.root))
        ISSUERS.write_bytes(self.issuer.pem + (CrlIssuer("Former").pem if epoch == 1 else b""))
        CRL.write_bytes(self.issuer.crl(*range(1, epoch + 1), number=epoch))
        self.must("ca", "sign", "--yes")
        self.must("ca", "request", "cluster", "--permit", "localhost")
        assert self.import_chain(), self.output
        self.broker_key = self.request_broker_certificate()
        self.back_up_keys(epoch)
        self.store_evidence(epoch)
        Path(ARCHIVE).write_bytes(self.root.root.signature)
        digest = hashlib.sha512(self.root.root.signature).hexdigest()
        Path(f"{ARCHIVE}.sha512").write_text(f"{digest}  plugin.zip\n")

    def rotate(self):
        """Replace a CA, every bundle and a signing key, and revoke two clients."""
        ca_directory.rotate(CA, CaName.CLIENTS, RotationStage.ISSUING)
        old = ca_directory.load(CA).get_generation(CaName.CLIENTS, 1)
        ca_lifecycle.set_rotation_stage(old, RotationStage.RETIRED)
        self.advance(2)
        self.must("clients", "renew", "payments", "--new-signing-key")
        keys = CA / "issued/writer-payments.pem"
        keys.write_text(re.match("(?s).*?END PUBLIC KEY-----\n", keys.read_text())[0])
        self.must("clients", "renew", "billing", "--out", str(self.out))
        self.must("clients", "renew", "admin", "--operator")
        # This delivery is left to be repeated, so only its revocation keeps it from being due.
        (self.beside / "down").touch()
        assert not self.run("clients", "renew", "leaked")
        (self.beside / "down").unlink()
        self.revoke("leaked")
        self.revoke("blocked")
        self.must("ca", "sign", "--yes")
        self.must("evidence")
        self.backups.hide_unused_backup(self.backups.save_header_backup(VOLUME, UUID, 3, b"stray"))
        # What earlier releases, a conversion and `ca init` may leave.
        (CA / revocation_list.FILE).write_text("former\n")
        shutil.copy(DATA / "format-5/ca/payments/cluster.manifest.json", CA)
        shutil.copy(CA / "cluster-g1.key.age", CA / "cluster-g2.key.age.unused-00000000")

    # Below, what deploys and `strongbox revoke` write, as those need hosts.

    def revoke(self, name):
        records = TrustedRecords(CA, ANCHOR)
        if name == "blocked":
            revocation_list.update(CA, ANCHOR, add=[name])
            records.suspend([name])
            records.delete(name, operator=False)
        else:
            record = issued_client_certs.find_issued_cert_record(CA, name, operator=False)
            entry = revoked_certificates.identify_certificate(record.certificate)[:2]
            revoked_certificates.add_revoked_certificates(ANCHOR, [RevocationEntry(*entry)])
            records.suspend([name])

    def import_chain(self):
        (signed := self.beside / "signed").write_bytes(pem(*ISSUING.sign(csr())))
        return self.run("ca", "import", "-y", str(signed))

    def request_broker_certificate(self):
        key = ec.generate_private_key(ec.SECP256R1())
        builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string("CN=kafka1"))
        names = x509.SubjectAlternativeName([x509.DNSName(BROKER)])
        request = builder.add_extension(names, False).sign(key, hashes.SHA256())
        exchange, data = self.load_exchange(), request.public_bytes(Encoding.PEM)
        trusted_csrs.list_csr(exchange.csr_path, data, None)
        external_ca.save_csr(exchange, data)
        external_ca.save_signed_chain(exchange, (self.root.sign(data, NOW - DAY),))
        return private_keys.spki_sha256(key)

    def back_up_keys(self, epoch=9):
        store, header = self.backups, self.root.root.signature
        store.save_recovery_key(VOLUME, UUID, epoch, generate_recovery_key().passphrase)
        store.get_header_list(VOLUME).replace_older(
            store.save_header_backup(VOLUME, UUID, epoch, header)
        )
        store.delete_before_epoch(VOLUME, epoch)
        record_drill_date("custody", [self.recipient], "zk1.test/main", NOW.date() + epoch * DAY)

    def store_evidence(self, number=9):
        time = NOW - datetime.timedelta(minutes=10 - number)
        passed = report.answer(report.MODE, "kafka1", CheckOutcome.HOLDS, "all")
        made = replace(report.report(passed), time=time, is_signed=True)
        previous = find_previous_report(Path("evidence/payments"), made.folder_name)
        store_report(replace(made, previous=previous), "evidence", self.signing)
        text = time.isoformat()
        erased = ErasureRecord(
            "payments", "zk1.test/old", "/dev/a", "1", "", True, False, "", "", text, (), (), text
        )
        ErasureLog("evidence", "payments", self.signing).finish(erased)


def command(text):
    return lambda folder: folder.run(*text.split())


def accepts_broker_certificate(folder):
    exchange = folder.load_exchange()
    chain = exchange.find_signed_chain(folder.broker_key)
    return bool(chain and exchange.verify_chain(chain, NOW))


def accepts_issuers(folder):
    return not authentication_problems(folder.cluster) and CHECK(folder)


def accepts_crl(_):
    cas = external_ca.read_external_client_cas(str(ISSUERS))
    return bool(external_crls.convert_listener_crls("COMPANY", [str(CRL)], cas, NOW))


def accepts_header_backup(folder):
    """As on a host without a pin. tests/machine restores such backups to LUKS images."""
    listed = folder.backups.get_header_list(VOLUME)
    return any(
        listed.has(it) and folder.backups.decrypt_header(VOLUME, it.path)
        for it in folder.backups.list_header_backups(VOLUME)
    )


def reads_key_tests(folder):
    read_drill_dates("custody", folder.recipient)
    return folder.run("custody", "show")


def accepts_archive(_):
    verify_local_archive(describe_archive(ARCHIVE, None, holds="."))
    return True


CHECK, DUE = command("ca show --check"), command("clients renew --due")
RENEW, EVIDENCE = command("clients renew billing"), command("evidence")
LIST = command("clients list --superseded")
#: By the first pattern of each row in the manual. Each reader returns whether it accepts the files.
READERS = {
    "ca/CLUSTER/*.crt": [CHECK, RENEW, command("messages settings billing")],
    "ca/CLUSTER/*.key.age": [RENEW],
    "ca/CLUSTER/chains/*.crt": [CHECK],
    "ca/CLUSTER/external/trusted.pem": [CHECK, RENEW],
    "ca/CLUSTER/external/*.csr": [CHECK],
    "ca/CLUSTER/external/*.crt": [accepts_broker_certificate],
    "ca/CLUSTER/issued/client-*.pem": [CHECK, DUE],
    "ca/CLUSTER/issued/.local/*": [RENEW],
    "ca/CLUSTER/issued/superseded/*.pem": [LIST],
    "ca/CLUSTER/issued/writer-*.pem": [CHECK, RENEW, command("messages settings billing")],
    "ca/CLUSTER/issued/dates-*.json": [CHECK],
    "ca/CLUSTER/revoked.txt": [LIST],
    "ca/CLUSTER/format": [CHECK],
    "ca-requests/CLUSTER/*": [CHECK],
    "certs/*-ca.pem": [accepts_issuers],
    "certs/*.crl": [accepts_crl],
    "custody/HOST/VOLUME/header-*.sealed": [accepts_header_backup],
    "custody/HOST/VOLUME/recovery-*.json": [command("custody recover zk1 main --yes-print")],
    "custody/HOST/VOLUME/.unused-*": [reads_key_tests],
    "evidence/CLUSTER/*Z/*": [EVIDENCE],
    "evidence/CLUSTER.erasures/*/*": [EVIDENCE],
    "evidence/CLUSTER/history.html": [EVIDENCE],
    "dist/*.tgz": [accepts_archive],
}
#: What writes or deletes files below a folder.
WRITERS = {
    "ca/payments/issued": [
        command("clients renew payments --new-signing-key"),
        RENEW,
        command("clients forget billing"),
        command("metrics --forget"),
    ],
    "ca/payments/chains": [Folder.import_chain],
    "ca/payments/external": [Folder.request_broker_certificate],
    "ca/payments": [lambda it: it.revoke("blocked"), lambda it: it.revoke("billing")],
    "custody": [Folder.back_up_keys, lambda it: it.backups.delete_volume_backups(VOLUME)],
    "evidence": [Folder.store_evidence, EVIDENCE],
}
#: The modules that write files on the operator's machine. A new one needs a row in the manual for
#: its files, and a step in `Folder` that creates them.
WRITING_MODULES = """
    cli/evidence cli/metrics workflows/ca/import_chains workflows/ca/request_chains
    workflows/mirror/mirrormaker_config workflows/new/create_cluster
    compliance/report_signing custody/age_identity custody/header_backup_list custody/key_backups
    custody/recovery_drill_log engine/console_fingerprints engine/host_enrollment pki/ca_directory
    pki/ca_lifecycle pki/external_ca pki/issued_client_certs pki/key_services/ca_key_creation
    pki/revoked_certificates pki/trust_anchor roles/clients/client_bundle
    roles/messages/signing_keys roles/volumes/erasure_log workflows/certs/expiry_formats
    workflows/mirror/progress workflows/new/folder_template workflows/new/pipelines
    workflows/verify/report
"""


@dataclass
class Copies:
    """A folder's current and earlier state, and an attacker's files of the same names."""

    folder: Folder
    current: Path
    earlier: Path
    forged: Path
    trusted: set

    @cached_property
    def current_tree(self):
        return read_tree(self.current)


@pytest.fixture(scope="module")
def copies(tmp_path_factory):
    top = tmp_path_factory.mktemp("copies")
    work = top / "work"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pyrage, "passphrase", FastAge)
        recipient = age.create_identity(top / "anna.age")
        folder = None
        for module in (common, evidence):
            patch.setattr(module, "read_cluster", lambda _: folder.cluster)
        for name in ("forged", "current"):  # the attacker even knows the passphrase
            work.mkdir()
            with chdir(work):
                folder = Folder(work, recipient)
                folder.create()
                if name == "current":
                    shutil.copytree(work, top / "earlier")
                folder.rotate()
            work.rename(top / name)
        trusted = read_trusted(folder.out / "billing")
        yield Copies(folder, top / "current", top / "earlier", top / "forged", trusted)


@pytest.fixture
def folder(copies, monkeypatch):
    work = copies.folder.site.folder
    work.mkdir(exist_ok=True)
    restore_tree(work, copies.current_tree)
    monkeypatch.chdir(work)
    (copies.folder.beside / "delivered").unlink(missing_ok=True)
    return copies.folder


def attempt(step, folder):
    with suppress(OperatorError, ArchiveError):
        return step(folder)
    return False


def run_writers(folder, path):
    for step in next((steps for top, steps in WRITERS.items() if path.is_relative_to(top)), ()):
        attempt(step, folder)


def read_trusted(bundle):
    """Return the CAs and the writers' keys that a bundle trusts."""
    keys = re.findall(r"MFkw[\w+/=]+", (bundle / "messages.properties").read_text())
    return {*keystores.parse_pem_certificates((bundle / "truststore.pem").read_bytes()), *keys}


def assert_nothing_is_gained(folder, copies):
    """The timer changes nothing, and a bundle gets nothing that the genuine one lacks."""
    before = snapshot(Path())
    DUE(folder)
    assert snapshot(Path()) == before and not (folder.beside / "delivered").exists()
    if folder.run("clients", "renew", "billing"):
        written = Path(folder.output.partition(": ")[0])
        assert written in (folder.out / "billing", Path("clients/billing").absolute())
        assert read_trusted(written) <= copies.trusted


def test_unchanged_folder_is_accepted(folder, copies):
    assert_nothing_is_gained(folder, copies)
    for reader in {it for readers in READERS.values() for it in readers}:
        assert reader(folder), folder.output


@pytest.mark.parametrize("change", [*CHANGES, "linked"])
@pytest.mark.parametrize("name", READERS)
def test_changed_files_are_refused_or_gain_nothing(folder, copies, tmp_path, name, change):
    kind = KINDS[name]
    own = [*filter(kind.matches, list_files(Path()))]
    assert own, "`Folder` must create such a file"
    for path in own:
        path.unlink()
    source = {"rolled back": copies.earlier, "deleted": tmp_path}.get(change, copies.forged)
    for number, path in enumerate(filter(kind.matches, list_files(source))):
        path.parent.mkdir(parents=True, exist_ok=True)
        if change == "linked":
            path.symlink_to(shutil.copy(source / path, tmp_path / str(number)))
        else:
            shutil.copy(source / path, path)
    for path in Path("evidence").glob("*/*/"):  # Git keeps no empty folder
        with suppress(OSError):
            path.rmdir()
    targets = snapshot(tmp_path)

    for reader in READERS[name]:
        before, is_accepted = snapshot(CA) | snapshot(ANCHOR), attempt(reader, folder)
        if change != "linked":
            assert is_accepted == (change not in kind.refused), folder.output
        elif "replaced" in kind.refused:
            assert not is_accepted
        assert is_accepted or snapshot(CA) | snapshot(ANCHOR) == before
    if name.startswith("ca/"):
        assert_nothing_is_gained(folder, copies)
    if change == "linked":
        run_writers(folder, own[0])
    assert snapshot(tmp_path) == targets


def test_nothing_is_written_or_deleted_through_a_linked_folder(copies, folder, tmp_path):
    files = list_files(copies.current, CA, "custody", "evidence")
    below = {parent for path in files for parent in path.parents[:-2]} - {CA}
    followed = []
    for number, path in enumerate(sorted(below)):
        restore_tree(Path(), copies.current_tree)
        target = Path(shutil.move(path, tmp_path / str(number)))
        path.symlink_to(target)
        before = snapshot(target)
        run_writers(folder, path)
        followed += [path] if snapshot(target) != before else []
    assert not followed


def test_each_row_of_the_manual_has_its_readers():
    assert [*READERS] == [name for name, kind in KINDS.items() if kind.refused is not None]


def test_each_file_that_commands_create_has_a_row(folder):
    assert_all_listed(Path())


@pytest.mark.parametrize("pipeline", ["github", "gitlab"])
def test_each_file_of_a_new_folder_has_a_row(folder, tmp_path, monkeypatch, pipeline):
    monkeypatch.chdir(tmp_path)
    result = folder.site.run("new", "payments", "--no-input", "--ci", pipeline)
    assert result.exit_code == 0, result.output
    assert_all_listed(tmp_path / "payments")


@pytest.mark.parametrize("earlier", sorted(DATA.glob("format-*")), ids=lambda it: it.name)
def test_each_file_of_an_earlier_release_has_a_row(earlier, tmp_path):
    for top in earlier.glob("ca*/"):
        name = "ca-trust" if top.name == "ca-trust" else "ca"
        shutil.copytree(top, tmp_path / name, dirs_exist_ok=True)
    assert_all_listed(tmp_path)


def test_each_module_that_writes_files_is_known():
    package = Path(strongbox.__file__).parent
    found = {
        path.relative_to(package).with_suffix("").as_posix()
        for path in package.rglob("*.py")
        if "_atomically(" in (source := path.read_text())
        and re.search(r"(?<!def )\b(write|create)_atomically\(", source)
    }
    assert {*found} == {*WRITING_MODULES.split()}
