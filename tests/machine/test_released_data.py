"""Data stored in format 1 (commit a2fed40) can still be used.

It has CAs, client certificates, key backups, and a LUKS header with its token. The keys are from a
lab that no longer exists.
"""

from __future__ import annotations

import datetime
import json
import subprocess
from pathlib import Path

from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import KeyContext
from strongbox.custody.settings import CustodySettings
from strongbox.migrations.ca_directory import prove_unconverted_directory
from strongbox.operator_io.secret_source import SecretSource
from strongbox.pki import ca_passphrase, cluster_cas, issued_client_certs, keystores
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.cluster_cas import CaKeyring
from strongbox.roles.clients import client_bundle
from strongbox.roles.volumes import token
from tests.support.local.released_data import released as released

VOLUME = KeyContext("lab", "zk1.lab.test", "main", "volume")


def test_cas_and_client_certificates_of_format_1_load_and_renew(released: Path) -> None:
    authorities = cluster_cas.load_cluster_cas(released / "ca", "lab")
    keyring = CaKeyring(
        lambda: ca_passphrase.read_ca_passphrase(SecretSource(file=str(released / "ca-passphrase")))
    )
    (before,) = keystores.parse_pem_certificates(
        (released / "clients/demo/keystore.pem").read_bytes()
    )[:1]
    known = {
        item.principal: item.certificate
        for item in issued_client_certs.load_issued_cert_records(authorities.folder)
    }
    assert known.keys() == {"admin@operators", "demo"}
    assert known["demo"] == before
    directory = CaDirectory(authorities, keyring, datetime.datetime.now(datetime.UTC))
    directory.write_anchor(directory.list_entries(prove_unconverted_directory(directory).anchor))
    issuer = client_bundle.ClientCertIssuer(
        authorities, keyring, datetime.timedelta(days=9), datetime.datetime.now(datetime.UTC)
    )
    renewed = client_bundle.create_bundle(
        released / "clients", client_bundle.BundleClient("demo"), issuer,
        bootstrap=["kafka1.lab.test:9094"], renew=True,
    )  # fmt: skip
    assert renewed.principal == "User:demo"
    assert renewed.certificate.issuer == before.issuer
    assert (renewed.folder / client_bundle.CHECK).exists()


def opens(header: Path, key: bytes) -> bool:
    """Return whether the key opens any keyslot of the header."""
    words = ["cryptsetup", "open", "--test-passphrase", "--key-file", "-", "--keyfile-size"]
    result = subprocess.run([*words, str(len(key)), header], input=key, check=False)
    return result.returncode == 0


def test_volume_and_recovery_keys_of_format_1_open_the_luks_header(released: Path) -> None:
    custodian = CustodySettings(
        identity_file=str(released / "custody-identity")
    ).create_key_wrapper()
    records = KeyBackupStore(released / "custody", custodian)
    header = released / "header"
    header.write_bytes(records.decrypt_header(VOLUME, records.list_header_backups(VOLUME)[0].path))
    dumped = subprocess.run(
        ["cryptsetup", "luksDump", "--dump-json-metadata", header], capture_output=True, check=True
    ).stdout
    tokens = [token.parse_luks_token(item) for item in json.loads(dumped)["tokens"].values()]
    (wrapped,) = [item.wrapped for item in tokens if item is not None and item.wrapped]
    assert opens(header, custodian.unwrap(wrapped, VOLUME))
    recovery = records.list_recovery_keys(VOLUME)[0].wrapped
    context = KeyContext("lab", "zk1.lab.test", "main", "recovery")
    assert opens(header, custodian.unwrap(recovery, context))
    assert not opens(header, bytes(64))
