"""The conversion of a CA directory of data formats 1 to 5 takes only CAs that its keys prove."""

import datetime
import json
import shutil

import pyrage
import pytest

from strongbox.migrations import ca_manifests
from strongbox.migrations.ca_directory import prove_unconverted_directory, remove_manifests
from strongbox.migrations.signed_statement import parse_signed_statement
from strongbox.pki import ca_lifecycle
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaError, CaKeyring, RotationStage
from strongbox.pki.private_keys import KeyType
from strongbox.pki.trust_anchor import TrustError
from strongbox.roles.messages import signing_keys
from tests.support.pki import ca_directory
from tests.support.pki.ca_directory import (
    NOW,
    PASSPHRASE,
    as_format_5,
    as_released,
    convert,
    directory_of,
    load,
    plant,
    sign_statement,
    snapshot,
    write_manifest,
)
from tests.support.pki.tls import CLUSTER, FastAge, make_authority, pem

NAME = CaName.CLUSTER
LIVE = [RotationStage.ANNOUNCED, RotationStage.OFFERED, RotationStage.ISSUING]


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A project folder with a CA directory of data format 5, which each test copies."""
    project = tmp_path_factory.mktemp("original")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pyrage, "passphrase", FastAge)
        made = ca_lifecycle.create_initial_cas(project / "ca", CLUSTER, PASSPHRASE, NOW)
        as_format_5(made.folder)
    return project


@pytest.fixture
def folder(original, tmp_path, monkeypatch):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    shutil.copytree(original, tmp_path, dirs_exist_ok=True)
    return tmp_path / "ca" / CLUSTER


def rotate(folder, name, stage):
    """Rotate as the release of data format 5 did."""
    convert(folder)
    ca_directory.rotate(folder, name, stage)
    as_format_5(folder)


def retire_first(folder):
    rotate(folder, NAME, RotationStage.ISSUING)
    ca_lifecycle.set_rotation_stage(load(folder).get_generation(NAME, 1), RotationStage.RETIRED)
    as_format_5(folder)


def open_first_key(folder):
    return directory_of(folder).keyring.get_private_key(load(folder).get_generation(NAME, 1))


def refuses(folder, reason):
    before = snapshot(folder.parents[1])
    with pytest.raises(CaError, match=reason):
        convert(folder)
    assert snapshot(folder.parents[1]) == before


@pytest.mark.parametrize("key_type", KeyType)
def test_manifest_signature_covers_the_statement_type_and_every_entry(key_type):
    ca, key = make_authority(NAME, key_type=key_type)
    data = sign_statement("a", ["b", "c"], [key]).encode()
    assert parse_signed_statement(data).is_signed_by(ca.certificate)
    assert not parse_signed_statement(data).is_signed_by(make_authority(NAME)[0].certificate)
    for change in ({"type": "b"}, {"entries": ["b"]}, {"entries": ["b", "c", "d"]}):
        changed = json.dumps(json.loads(data) | change).encode()
        assert not parse_signed_statement(changed).is_signed_by(ca.certificate)


@pytest.mark.parametrize("is_signed", [False, True])
@pytest.mark.parametrize("stage", LIVE)
def test_directory_is_converted_in_the_middle_of_a_rotation(folder, stage, is_signed):
    rotate(folder, NAME, stage)
    if not is_signed:
        as_released(folder)
    assert prove_unconverted_directory(directory_of(folder)).is_signed == is_signed
    convert(folder)
    trusted = {entry.split()[1] for entry in directory_of(folder).authenticate().entries}
    assert trusted >= {"cluster-g1", "cluster-g2"} and not [*folder.glob("*manifest*")]


@pytest.mark.parametrize(
    "data", ["", "[]", "{}", '{"type": "", "entries": [1], "signatures": []}', "<<<<<<< HEAD"]
)
def test_a_damaged_manifest_is_refused(folder, data):
    ca_manifests.manifest_path(folder, NAME).write_text(data)
    refuses(folder, "is damaged: find out who changed")


def test_the_manifest_of_another_ca_is_refused(folder):
    shutil.copy(folder / "clients.manifest.json", folder / "cluster.manifest.json")
    refuses(folder, "not this CA's manifest")


def test_deleted_manifests_are_detected_from_the_ca_keys(folder):
    remove_manifests(directory_of(folder))
    refuses(folder, "is missing, though this CA directory was signed")


def test_writer_key_that_no_manifest_signs_is_refused(folder):
    key = signing_keys.generate_signing_key()
    signing_keys.add_accepted_public_key(folder / "issued", "orders", key)
    refuses(folder, "has no signature for the key ending in")


@pytest.mark.parametrize("directory", ["signed", "released", "forged"])
@pytest.mark.parametrize("stage", LIVE)
@pytest.mark.parametrize("name", CaName)
def test_planted_ca_generation_is_refused(folder, name, stage, directory):
    if directory == "released":
        as_released(folder)
    key = plant(folder, name, 2, stage)
    if directory == "forged":
        write_manifest(folder, name, [key])
    refuses(folder, f"{name}-g[12]")


@pytest.mark.parametrize("directory", ["signed", "released", "forged"])
def test_ca_planted_in_place_of_a_retired_generation_is_refused(folder, directory):
    retire_first(folder)
    if directory == "released":
        as_released(folder)
    key = plant(folder, NAME, 1)
    if directory == "forged":
        write_manifest(folder, NAME, [key])
    refuses(folder, "cluster-g[12]")


def test_forged_first_ca_generation_is_refused_even_if_it_signs_the_real_second_one(folder):
    retire_first(folder)
    (folder / "cluster-g2.crt").rename(folder / "cluster-g2.offered.crt")
    write_manifest(folder, NAME, [plant(folder, NAME, 1)])
    refuses(folder, "cluster-g2.offered.crt do not match")


def test_replaced_ca_directory_is_refused_by_the_passphrase(folder):
    shutil.rmtree(folder)
    other = Passphrase("somebody else's words")
    ca_lifecycle.create_initial_cas(folder.parent, CLUSTER, other, NOW)
    as_format_5(folder, CaKeyring(lambda: other))
    refuses(folder, "the passphrase does not decrypt .* is not trusted")


def test_retired_ca_is_refused_if_its_file_is_renamed_back_to_active(folder):
    retire_first(folder)
    (folder / "cluster-g1.retired.crt").rename(folder / "cluster-g1.crt")
    refuses(folder, "has no signature for cluster-g1.crt")


def test_new_generation_that_reuses_a_retired_key_is_refused(folder):
    leaked = open_first_key(folder)
    retire_first(folder)
    certificate = ca_lifecycle.build_ca_certificate(CLUSTER, NAME, 3, leaked, 9, NOW)
    (folder / "cluster-g3.crt").write_bytes(pem(certificate))
    shutil.copy(folder / "cluster-g1.key.age", folder / "cluster-g3.key.age")
    write_manifest(folder, NAME, [leaked])
    refuses(folder, "has the same key as cluster-g1")
    (folder / "cluster-g1.retired.crt").unlink()
    refuses(folder, "is a copy of another CA's key")


@pytest.mark.parametrize("stage", [RotationStage.RETIRED, RotationStage.ANNOUNCED])
def test_stages_that_no_rotation_produces_are_refused(folder, stage):
    as_released(folder)
    plant(folder, NAME, 2, stage)
    if stage is RotationStage.ANNOUNCED:
        plant(folder, NAME, 3, stage)
    refuses(folder, "which no CA rotation produces")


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


def test_an_expired_generation_is_not_adopted_as_trusted(folder):
    retire_first(folder)
    as_released(folder)
    renew = plant_expired(folder)
    convert(folder)
    renew()
    with pytest.raises(TrustError, match=r"does not list cluster-g1\.crt"):
        directory_of(folder).authenticate()


def test_expired_generation_alone_does_not_authenticate_a_directory(folder):
    as_released(folder)
    plant_expired(folder)
    refuses(folder, r"cluster-g1\.crt is not trusted")
