"""The trust anchor's subfolders in tests/data/format-8 stay readable.

`shop` has a generated key. `billing` keeps its own, and was revoked by name. A list that is no
longer found would count as empty, so each test asserts its content.
"""

import datetime
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography import x509

from strongbox.custody import recovery_drill_log
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import KeyContext
from strongbox.engine import host_identity
from strongbox.pki import revoked_hosts, trust_anchor, trusted_csrs
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.client_keys import ClientKeys
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.keystores import certificate_fingerprint
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.tls import trusted_issuers
from tests.support.pki.ca_directory import directory_of, load

DATA = Path(__file__).parents[2] / "data"
CA, ANCHOR = Path("ca/payments"), Path("ca-trust/payments")


@pytest.fixture(autouse=True)
def stored_folder(tmp_path, monkeypatch):
    shutil.copytree(DATA / "format-8", tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)


def _read_creation_time():
    return load(CA).get_generation(CaName.CLIENTS, 1).certificate.not_valid_before_utc


def test_cas_and_records_are_authenticated():
    assert replace(directory_of(CA), now=_read_creation_time()).authenticate()
    records = TrustedRecords(CA, ANCHOR)
    assert records.is_complete and records.list_bundle_names() == {"billing", "shop"}
    assert records.describe_changes() == []
    assert records.is_suspended("billing") and not records.is_suspended("shop")


def test_own_key_stays_listed_and_revoked():
    keys = ClientKeys(CA, ANCHOR)
    assert keys.list_own_key_bundles() == {"billing"}
    (key,) = keys.list_first_certifications()
    assert keys.find_revoked_owner(key, (), _read_creation_time()) == "billing"


def test_host_stays_revoked():
    assert {*revoked_hosts.load_revoked_hosts(ANCHOR)["kafka2.test"]} == {
        RevocationEntry("CN=kafka2.test,OU=brokers,O=payments", before=1798761600, kept=("1f",)),
        RevocationEntry("CN=kafka2.test,OU=metrics,O=payments", serial="2a"),
    }


def test_issuer_and_csr_stay_listed():
    root = (DATA / "format-6" / CA / "external/trusted.pem").read_bytes()
    digest = certificate_fingerprint(x509.load_pem_x509_certificate(root))
    assert trusted_issuers.read_listed(ANCHOR, "certs/company-ca.pem") == {digest}
    assert (CA / "external/kafka1.test.csr").exists()
    assert trusted_csrs.require_listed_csrs(CA, ANCHOR) == []


def test_scram_salt_is_unchanged():
    assert trust_anchor.read_scram_salt(ANCHOR) == "49adf2f5f5f371c9d1c2f6f4d34a8298"


def test_header_backups_stay_listed():
    store = KeyBackupStore("custody", None, ANCHOR)
    main, erased = (
        store.get_header_list(KeyContext("payments", "kafka1.test", volume, "header"))
        for volume in ("main", "data1")
    )
    assert main.read() == {2: "ab" * 32}
    assert main.read_key_dates() == {"cd" * 32: "2027-01-01", "recovery-1": "2026-12-31"}
    assert erased.has_superseded(3)


def test_key_test_stays_recorded():
    holder, volume = "age1" + "q" * 58, "kafka1.test/main"
    day = datetime.date(2027, 1, 1)
    assert recovery_drill_log.read_drill_dates(ANCHOR, holder) == {volume: day}
    assert recovery_drill_log.read_tested_keys(ANCHOR, holder) == {volume: "ef" * 8}


def test_host_pin_is_found():
    (path,) = host_identity.list_pin_paths("kafka1.test", {"common_cluster": "payments"})
    assert host_identity.normalize_certificate(path.read_bytes()) == path.read_text()
