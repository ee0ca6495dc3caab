"""Authentication of the CA directory by its trust anchor and the hosts' stores."""

import fcntl
import os
import shutil

import pyrage
import pytest

from strongbox.operator_io import atomic_write
from strongbox.pki import (
    ca_lifecycle,
    certificate_profiles,
    cluster_cas,
    issued_client_certs,
    private_keys,
)
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaError, RotationStage
from strongbox.pki.private_keys import KeyType
from strongbox.pki.settings import TlsSettings
from strongbox.pki.trust_anchor import TrustError, list_required_entries
from strongbox.roles.messages import signing_keys
from strongbox.roles.tls import ca_directory_authentication, checks
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec
from tests.support.pki.ca_directory import (
    NOW,
    PASSPHRASE,
    as_released,
    directory_of,
    load,
    plant,
    rotate,
)
from tests.support.pki.tls import CLUSTER, FastAge, pem

NAME = CaName.CLUSTER
SPECS = {
    CaName.CLUSTER: certificate_profiles.broker_internal(CLUSTER, "kafka1"),
    CaName.CLIENTS: certificate_profiles.broker_client_listener(CLUSTER, "kafka1"),
    CaName.ZOOKEEPER: certificate_profiles.zookeeper_client_cert_spec(CLUSTER),
}


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    monkeypatch.setattr(checks, "get_renewal_reference_time", lambda: NOW)
    return ca_lifecycle.create_initial_cas(tmp_path / "ca", CLUSTER, PASSPHRASE, NOW).folder


class Host:
    """A broker that trusts what the directory holds now."""

    def __init__(self, folder):
        self.folder = folder
        settings = TlsSettings.load({"tls_ca_dir": str(folder.parent)})
        stores = {str(name): StoreSpec(spec) for name, spec in SPECS.items()}
        self.certificates = HostCertificates("a", CLUSTER, "a", "java", settings, "kafka", stores)
        cas = load(folder)
        self.seen = {
            str(name): ObservedStore(trusted=cas.trusted_certificates(name, NOW)) for name in SPECS
        }

    def authenticate(self):
        ca_directory_authentication.authenticate_host_cas(
            self.certificates, self.seen, load(self.folder), NOW
        )

    def verify(self):
        return checks.find_unauthenticated_ca_files(self.certificates, self.seen)

    def refuses(self, reason):
        with pytest.raises(CaError, match=reason):
            self.authenticate()
        assert self.verify()


def retire_first(folder):
    rotate(folder, NAME, RotationStage.ISSUING)
    ca_lifecycle.set_rotation_stage(load(folder).get_generation(NAME, 1), RotationStage.RETIRED)


@pytest.mark.parametrize("stage", RotationStage)
@pytest.mark.parametrize("name", CaName)
def test_planted_ca_generation_is_refused(folder, name, stage):
    host = Host(folder)
    plant(folder, name, 2, stage)
    host.refuses(f"{name}-g2")


def test_ca_that_the_host_has_dropped_is_refused_although_the_anchor_lists_it(folder):
    retire_first(folder)
    host = Host(folder)
    (folder / "cluster-g1.retired.crt").rename(folder / "cluster-g1.crt")
    host.refuses("the host has replaced it with the newer CA generation g2")


def test_verification_names_the_conversion_of_an_older_directory(folder):
    as_released(folder)
    (finding,) = Host(folder).verify()
    assert "convert it with `strongbox ca sign" in finding


@pytest.mark.parametrize("step", [1, 2, 3])
def test_a_killed_rotation_leaves_a_valid_directory(folder, monkeypatch, step):
    """It writes the key, the anchor and the certificate."""
    host, left = Host(folder), [None] * step

    def sync_folder(_):
        left.pop()
        if not left:
            raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(atomic_write, "sync_folder", sync_folder)
        ca_lifecycle.create_next_ca_generation(load(folder), NAME, PASSPHRASE, NOW)
    host.authenticate()
    key = (folder / "cluster-g2.key.age").read_bytes()
    is_key_kept = rotate(folder, NAME, RotationStage.ANNOUNCED).key_path.read_bytes() == key
    assert is_key_kept == (step == 3)
    host.authenticate()


def test_a_rotation_does_not_reuse_a_planted_copy_of_a_retired_key(folder):
    retire_first(folder)
    shutil.copy(folder / "cluster-g1.key.age", folder / "cluster-g3.key.age")
    rotate(folder, NAME, RotationStage.ANNOUNCED)
    assert (
        len({private_keys.spki_sha256(it.certificate) for it in load(folder).generations[NAME]})
        == 3
    )


def test_trust_anchor_update_is_refused_while_another_command_holds_the_lock(folder):
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        with pytest.raises(TrustError, match="another command is changing"):
            directory_of(folder).update_anchor()
    finally:
        os.close(descriptor)


def test_ca_added_later_requires_the_passphrase_of_the_rotated_cas(folder):
    for name in (NAME, CaName.CLIENTS):
        rotate(folder, name, RotationStage.ISSUING)
    for path in folder.glob("zookeeper*"):
        path.unlink()
    with pytest.raises(cluster_cas.WrongPassphraseError):
        ca_lifecycle.create_initial_cas(
            folder.parent, CLUSTER, Passphrase("a mistyped passphrase"), NOW
        )


@pytest.mark.parametrize("line", ["compression: lz4\\", "location: /a\vssl.truststore.location=/b"])
def test_issued_certificate_entry_cannot_inject_lines_into_a_bundle(folder, line):
    (folder / "issued").mkdir()
    certificate = pem(load(folder).get_generation(NAME, 1).certificate)
    (folder / "issued/client-app.pem").write_bytes(f"{line}\n".encode() + certificate * 2)
    with pytest.raises(issued_client_certs.IssuedRecordError, match="records an invalid 'out'"):
        issued_client_certs.load_issued_cert_records(folder)


def test_stray_ca_key_without_a_certificate_is_reported_and_not_reused(folder):
    key, path = private_keys.generate_private_key(KeyType.EC_P256), folder / "cluster-g2.key.age"
    labelled = (
        f"{cluster_cas.format_ca_key_binding_label(CLUSTER, NAME, 2)}\n".encode()
        + private_keys.private_key_to_pem(key)
    )
    path.write_bytes(FastAge.encrypt(labelled, PASSPHRASE.reveal()))
    assert [f"{path} has no certificate" in line for line in Host(folder).verify()] == [True]
    made = rotate(folder, NAME, RotationStage.ANNOUNCED)
    assert private_keys.spki_sha256(made.certificate) != private_keys.spki_sha256(key)
    assert Host(folder).verify() == []


def test_verification_compares_the_directory_with_its_anchor(folder):
    key = signing_keys.generate_signing_key()
    signing_keys.add_accepted_public_key(folder / "issued", "orders", key)
    directory_of(folder).write_anchor(list_required_entries(load(folder), NOW))
    assert Host(folder).verify() == []
    (folder / "issued/writer-orders.pem").unlink()
    (finding,) = Host(folder).verify()
    assert "lists `writer orders " in finding and "no longer has" in finding
    directory_of(folder).update_anchor()
    assert Host(folder).verify() == []
    signing_keys.add_accepted_public_key(folder / "issued", "orders", key)
    Host(folder).refuses("does not list the key ending in")
