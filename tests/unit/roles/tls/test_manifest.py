"""Authentication of a CA directory of data formats 1 to 5, by truststores and the passphrase."""

import datetime
import fcntl
import json
import os
import shutil
from pathlib import Path

import pyrage
import pytest

from strongbox.operator_io import atomic_write
from strongbox.roles.messages import signing_keys
from strongbox.roles.tls import ca_directory_authentication, checks
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.pki import (
    ca_lifecycle,
    ca_signed_statement,
    certificate_profiles,
    cluster_cas,
    issued_client_certs,
    private_keys,
    signed_directory_manifest,
)
from strongbox.roles.tls.pki.ca_directory import HOW_TO_CONVERT
from strongbox.roles.tls.pki.ca_passphrase import Passphrase
from strongbox.roles.tls.pki.ca_signed_statement import SignedStatement
from strongbox.roles.tls.pki.certificate_profiles import CaName
from strongbox.roles.tls.pki.cluster_cas import CaError, CaKeyring, RotationStage
from strongbox.roles.tls.pki.private_keys import KeyType
from strongbox.roles.tls.pki.trust_anchor import TrustError
from strongbox.roles.tls.settings import TlsSettings
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec
from tests.unit import ca_directory
from tests.unit.ca_directory import (
    NOW,
    PASSPHRASE,
    anchor_of,
    as_format_5,
    as_released,
    directory_of,
    load,
    plant,
    remove_manifests,
)
from tests.unit.tls_support import CLUSTER, YEAR, FastAge, make_authority, pem

NAME = CaName.CLUSTER
SPECS = {
    CaName.CLUSTER: certificate_profiles.broker_internal(CLUSTER, "kafka1"),
    CaName.CLIENTS: certificate_profiles.broker_client_listener(CLUSTER, "kafka1"),
    CaName.ZOOKEEPER: certificate_profiles.zookeeper_client_cert_spec(CLUSTER),
}
LIVE = [RotationStage.ANNOUNCED, RotationStage.OFFERED, RotationStage.ISSUING]
NO_PASSPHRASE = CaKeyring(lambda: pytest.fail("the passphrase was read"))


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    monkeypatch.setattr(checks, "get_renewal_reference_time", lambda: NOW)
    made = ca_lifecycle.create_initial_cas(tmp_path / "ca", CLUSTER, PASSPHRASE, NOW).folder
    as_format_5(made)
    return made


def rotate(folder, name, stage):
    """Rotate as the release of data format 5 did."""
    made = ca_directory.rotate(folder, name, stage)
    as_format_5(folder)
    return made


def keyring():
    return CaKeyring(lambda: PASSPHRASE)


class Host:
    """A broker that trusts what the directory holds now, or a new one."""

    def __init__(self, folder, new=False, ca_signed=False):
        self.folder = folder
        settings = TlsSettings.load({"tls_ca_dir": str(folder.parent)})
        stores = {str(name): StoreSpec(spec) for name, spec in SPECS.items()}
        self.certificates = HostCertificates("a", CLUSTER, "a", "java", settings, "kafka", stores)
        self.seen = {
            str(name): ObservedStore(
                trusted=() if new else load(folder).trusted_certificates(name, NOW),
                ca_signed=ca_signed,
            )
            for name in SPECS
        }

    def prove(self, keys=None):
        ca_directory_authentication.authenticate_host_cas(
            self.certificates, self.seen, load(self.folder), NOW, keys or keyring()
        )

    def verify(self):
        """Return the findings, besides the one for the missing trust anchor."""
        found = checks.find_unauthenticated_ca_files(self.certificates, self.seen)
        missing = f"the trust anchor {anchor_of(self.folder)} does not exist: {HOW_TO_CONVERT}"
        assert found or anchor_of(self.folder).exists()
        return [line for line in found if line != missing]

    def refuses(self, reason):
        with pytest.raises(CaError, match=reason):
            self.prove()
        assert self.verify()


def forge(folder, name, *signers):
    """Write a manifest that covers the directory, signed with these keys."""
    found = signed_directory_manifest.CaManifest(load(folder), name, NOW, None)
    found.sign_and_write(found.required_entries, signers)


def retire_first(folder):
    """Finish a rotation. Return the manifest from before g1 was retired."""
    rotate(folder, NAME, RotationStage.ISSUING)
    before = signed_directory_manifest.manifest_path(folder, NAME).read_bytes()
    ca_lifecycle.set_rotation_stage(load(folder).get_generation(NAME, 1), RotationStage.RETIRED)
    as_format_5(folder)
    return before


@pytest.mark.parametrize("key_type", KeyType)
def test_manifest_signature_covers_the_statement_type_and_every_entry(key_type):
    item, key = make_authority(NAME, key_type=key_type)
    data = SignedStatement("a", frozenset({"b", "c"})).with_signatures_replaced([key]).encode()
    assert ca_signed_statement.parse_signed_statement(data.decode().encode("utf-16")).is_signed_by(
        item.certificate
    )
    assert not ca_signed_statement.parse_signed_statement(data).is_signed_by(
        make_authority(NAME)[0].certificate
    )
    for change in ({"type": "b"}, {"entries": ["b"]}, {"entries": ["b", "c", "d"]}):
        changed = json.dumps(json.loads(data) | change).encode()
        assert not ca_signed_statement.parse_signed_statement(changed).is_signed_by(
            item.certificate
        )


@pytest.mark.parametrize(
    "data", ["", "[]", "{}", '{"type": "", "entries": [1], "signatures": []}', "<<<<<<< HEAD"]
)
def test_a_damaged_manifest_is_refused(folder, data):
    signed_directory_manifest.manifest_path(folder, NAME).write_text(data)
    Host(folder).refuses("is damaged: find out who changed")


def test_the_manifest_of_another_ca_is_refused(folder):
    shutil.copy(
        signed_directory_manifest.manifest_path(folder, CaName.CLIENTS),
        signed_directory_manifest.manifest_path(folder, NAME),
    )
    Host(folder).refuses("not this CA's manifest")


@pytest.mark.parametrize("stage", LIVE)
def test_signed_successor_ca_is_accepted_through_host_truststores_without_the_passphrase(
    folder, stage
):
    host = Host(folder, ca_signed=True)
    rotate(folder, NAME, stage)
    host.prove(NO_PASSPHRASE)
    assert host.verify() == []


@pytest.mark.parametrize("directory", ["signed", "released", "forged"])
@pytest.mark.parametrize("stage", RotationStage)
@pytest.mark.parametrize("name", CaName)
def test_ca_generation_planted_in_the_ca_directory_is_refused(folder, name, stage, directory):
    hosts = Host(folder), Host(folder, new=True)
    if directory == "released":
        as_released(folder)
    key = plant(folder, name, 2, stage)
    if directory == "forged":
        forge(folder, name, key)
    for host in hosts:
        host.refuses(f"{name}-g[12]")
    with pytest.raises(CaError, match=f"{name}-g[12]"):
        directory_of(folder).update_anchor()
    assert not anchor_of(folder).exists()


@pytest.mark.parametrize("directory", ["signed", "released", "forged"])
def test_ca_planted_in_place_of_a_retired_generation_is_refused(folder, directory):
    retire_first(folder)
    hosts = Host(folder), Host(folder, new=True)
    if directory == "released":
        as_released(folder)
    key = plant(folder, NAME, 1)
    if directory == "forged":
        forge(folder, NAME, key)
    for host in hosts:
        host.refuses("cluster-g[12]")


def test_forged_first_ca_generation_is_refused_even_if_it_signs_the_real_second_one(folder):
    retire_first(folder)
    host = Host(folder, new=True)
    (folder / "cluster-g2.crt").rename(folder / "cluster-g2.offered.crt")
    forge(folder, NAME, plant(folder, NAME, 1))
    host.refuses("cluster-g2.offered.crt do not match")


def test_replaced_ca_directory_is_refused_by_the_passphrase_on_a_new_host(folder):
    shutil.rmtree(folder)
    ca_lifecycle.create_initial_cas(
        folder.parent, CLUSTER, Passphrase("somebody else's words"), NOW
    )
    as_format_5(folder, CaKeyring(lambda: Passphrase("somebody else's words")))
    Host(folder, new=True).refuses("the passphrase does not decrypt .* is not trusted")


def test_retired_ca_is_refused_if_its_file_is_renamed_back_to_active(folder):
    before = retire_first(folder)
    host, new = Host(folder), Host(folder, new=True)
    (folder / "cluster-g1.retired.crt").rename(folder / "cluster-g1.crt")
    for each in (host, new):
        each.refuses("has no signature for cluster-g1.crt")
    signed_directory_manifest.manifest_path(folder, NAME).write_bytes(before)
    host.refuses("the host has replaced it with the newer CA generation g2")
    (folder / "cluster-g2.crt").rename(folder / "cluster-g2.retired.crt")
    new.refuses("which no CA rotation produces")


def test_new_generation_that_reuses_a_retired_key_is_refused(folder):
    leaked = keyring().get_private_key(load(folder).get_generation(NAME, 1))
    retire_first(folder)
    host = Host(folder)
    certificate = ca_lifecycle.build_ca_certificate(CLUSTER, NAME, 3, leaked, 9, NOW)
    (folder / "cluster-g3.crt").write_bytes(pem(certificate))
    shutil.copy(folder / "cluster-g1.key.age", folder / "cluster-g3.key.age")
    forge(folder, NAME, leaked)
    host.refuses("has the same key as cluster-g1")
    (folder / "cluster-g1.retired.crt").unlink()
    host.refuses("is a copy of another CA's key")


def test_a_rotation_does_not_reuse_a_planted_copy_of_a_retired_key(folder):
    retire_first(folder)
    shutil.copy(folder / "cluster-g1.key.age", folder / "cluster-g3.key.age")
    rotate(folder, NAME, RotationStage.ANNOUNCED)
    assert (
        len({private_keys.spki_sha256(it.certificate) for it in load(folder).generations[NAME]})
        == 3
    )


def test_deleted_manifests_are_detected_from_host_state_and_from_the_ca_keys(folder):
    host, new = Host(folder, ca_signed=True), Host(folder, new=True)
    remove_manifests(folder)
    new.refuses("is missing, though this CA directory was signed")
    with pytest.raises(TrustError, match="is missing"):
        rotate(folder, NAME, RotationStage.ANNOUNCED)
    as_released(folder)
    host.refuses("is missing, though this CA directory was signed")


@pytest.mark.parametrize("stage", LIVE)
def test_unsigned_directory_of_an_earlier_release_works_mid_rotation(folder, stage):
    behind = Host(folder)
    rotate(folder, NAME, stage)
    as_released(folder)
    Host(folder).prove(NO_PASSPHRASE)
    assert Host(folder).verify() == []
    behind.prove()
    directory_of(folder).update_anchor()
    behind.prove(NO_PASSPHRASE)


def test_host_certificate_issuer_is_the_trust_anchor_if_the_truststore_is_lost(folder):
    host = Host(folder)
    issued = keyring().issue_certificate(
        SPECS[NAME], load(folder).get_host_cert_issuer(NAME, NOW), YEAR, NOW
    )
    host.seen[NAME] = ObservedStore(True, (issued.certificate,))
    host.prove(NO_PASSPHRASE)


@pytest.mark.parametrize("released", [False, True])
def test_expired_ca_generation_still_authenticates_its_successor(folder, released):
    shutil.rmtree(folder)
    then = NOW - datetime.timedelta(days=9)
    expired = ca_lifecycle.create_initial_cas(folder.parent, CLUSTER, PASSPHRASE, then, days=1)
    (as_released if released else as_format_5)(folder)
    rotate(folder, NAME, RotationStage.ISSUING)
    ca_lifecycle.set_rotation_stage(load(folder).get_generation(NAME, 1), RotationStage.RETIRED)
    anchor = [expired.get_generation(NAME, 1).certificate]
    signed_directory_manifest.load_manifest_covering_ca_dir(load(folder), NAME, NOW).authenticate(
        NO_PASSPHRASE, anchor
    )


@pytest.mark.parametrize("data_format", [4, 5, 6])
@pytest.mark.parametrize("step", [1, 2, 3, 4])
def test_a_killed_rotation_leaves_a_valid_directory(folder, monkeypatch, step, data_format):
    """It writes the key, the anchor, the format's number and the certificate."""
    if data_format == 4:
        as_released(folder)
    if data_format == 6:
        directory_of(folder).update_anchor()
    killed_at = step - (data_format == 6 and step > 2)
    host, left = Host(folder), [None] * killed_at

    def sync_folder(_):
        left.pop()
        if not left:
            raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(atomic_write, "sync_folder", sync_folder)
        ca_lifecycle.create_next_ca_generation(load(folder), NAME, PASSPHRASE, NOW)
    host.prove(NO_PASSPHRASE)
    key = (folder / "cluster-g2.key.age").read_bytes()
    has_certificate = step == 4
    assert (
        rotate(folder, NAME, RotationStage.ANNOUNCED).key_path.read_bytes() == key
    ) == has_certificate
    host.prove(NO_PASSPHRASE)


def test_trust_anchor_update_is_refused_while_another_command_holds_the_lock(folder):
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        with pytest.raises(TrustError, match="another command is changing"):
            directory_of(folder).update_anchor()
    finally:
        os.close(descriptor)


def test_format_5_ca_directory_fixture_loads_and_authenticates():
    """The fixture is in the middle of a rotation, with an external root and a writer's key."""
    data = Path(__file__).parents[3] / "data/format-5"
    found = cluster_cas.load_cluster_cas(data / "ca", CLUSTER)
    then = found.get_generation(CaName.CLIENTS, 2).certificate.not_valid_before_utc
    secret = CaKeyring(lambda: Passphrase((data / "ca-passphrase").read_text().strip()))
    clients = signed_directory_manifest.load_manifest_covering_ca_dir(found, CaName.CLIENTS, then)
    assert clients.signed.entries == {
        *clients.required_entries,
        *clients.load_bundle_folder_entries(),
    }
    kinds = sorted(entry.split()[0] for entry in clients.signed.entries)
    assert kinds == ["generation", "generation", "output", "root", "trusted", "trusted", "writer"]
    clients.authenticate(NO_PASSPHRASE, [clients.generations[0].certificate])
    for name in found.generations:
        assert (
            signed_directory_manifest.load_manifest_covering_ca_dir(found, name, then)
            .authenticate(secret)
            .signed
        )
    assert secret.get_key_binding_label(clients.generations[1]).endswith(": payments clients g2")


def proven(folder):
    return signed_directory_manifest.load_manifest_covering_ca_dir(
        load(folder), NAME, NOW
    ).authenticate(keyring())


def plant_expired(folder):
    """Replace g1 with an expired one. Return a function that gives its key a valid certificate."""
    key = plant(folder, NAME, 1)

    def certify(days):
        made = ca_lifecycle.build_ca_certificate(
            CLUSTER, NAME, 1, key, days, NOW - datetime.timedelta(9)
        )
        (folder / "cluster-g1.crt").write_bytes(pem(made))

    certify(1)
    return lambda: certify(999)


@pytest.mark.parametrize("newest", [True, False])
def test_manifest_not_signed_by_the_genuine_generation_is_refused(folder, newest):
    retire_first(folder)
    (folder / "cluster-g2.crt").rename(folder / "cluster-g2.offered.crt")
    planted = [plant(folder, NAME, 1)]
    if not newest:
        planted.append(plant(folder, NAME, 3, RotationStage.ANNOUNCED))
    forge(folder, NAME, *planted)
    with pytest.raises(TrustError, match="do not match" if newest else "no CA rotation produces"):
        proven(folder)


def test_an_expired_generation_is_not_adopted_as_trusted(folder):
    retire_first(folder)
    as_released(folder)
    renew = plant_expired(folder)
    directory_of(folder).update_anchor()
    renew()
    with pytest.raises(TrustError, match=r"does not list cluster-g1\.crt"):
        directory_of(folder).authenticate()


def test_expired_generation_alone_does_not_authenticate_a_directory(folder):
    plant_expired(folder)
    remove_manifests(folder)
    with pytest.raises(CaError, match=r"cluster-g1\.crt is not trusted"):
        proven(folder)


def test_verification_reports_a_directory_and_writer_keys_that_were_never_signed(folder):
    as_released(folder)
    assert Host(folder).verify() == []
    signing_keys.add_accepted_public_key(
        folder / "issued", "orders", signing_keys.generate_signing_key()
    )
    (unsigned,) = Host(folder).verify()
    assert "writer-orders.pem is not signed" in unsigned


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


def test_successor_ca_with_the_same_key_as_its_predecessor_is_refused(folder):
    host, key = Host(folder), keyring().get_private_key(load(folder).get_generation(NAME, 1))
    made = ca_lifecycle.build_ca_certificate(CLUSTER, NAME, 2, key, 99, NOW)
    (folder / "cluster-g2.announced.crt").write_bytes(pem(made))
    shutil.copy(folder / "cluster-g1.key.age", folder / "cluster-g2.key.age")
    forge(folder, NAME, key)
    host.refuses("has the same key as cluster-g1")


def test_rotation_drops_an_output_folder_that_no_issued_certificate_uses(folder):
    hidden = "output admin@operators /mnt/share"
    found = proven(folder)
    key = keyring().get_private_key(found.generations[0])
    found.sign_and_write([*found.required_entries, hidden], [key])
    assert hidden in directory_of(folder).authenticate().entries
    ca_directory.rotate(folder, NAME, RotationStage.ANNOUNCED)
    assert hidden not in directory_of(folder).authenticate().entries


def test_verification_compares_a_converted_directory_with_its_anchor(folder):
    key = signing_keys.generate_signing_key()
    signing_keys.add_accepted_public_key(folder / "issued", "orders", key)
    as_format_5(folder)
    directory_of(folder).update_anchor()
    assert Host(folder).verify() == Host(folder, new=True).verify() == []
    (folder / "issued/writer-orders.pem").unlink()
    (finding,) = Host(folder).verify()
    assert "lists `writer orders " in finding and "no longer has" in finding
    directory_of(folder).update_anchor()
    assert Host(folder).verify() == []
    signing_keys.add_accepted_public_key(folder / "issued", "orders", key)
    Host(folder).refuses("does not list the key ending in")
