"""Helpers that convert a CA directory to an earlier format or change it without the passphrase."""

import base64
import datetime
import json
import os
import shutil
from dataclasses import replace
from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa

from strongbox.migrations import ca_manifests
from strongbox.migrations.ca_directory import prove_unconverted_directory, remove_manifests
from strongbox.pki import ca_lifecycle, cluster_cas, private_keys, trust_anchor
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.cluster_cas import CaKeyring, RotationStage
from strongbox.pki.settings import TlsSettings
from strongbox.workflows.ca.import_chains import _store_chains
from tests.support.pki.tls import CLUSTER, FastAge, make_authority, pem

WORDS = "correct horse battery staple"
PASSPHRASE = Passphrase(WORDS)
NOW = datetime.datetime.now(datetime.UTC)


def load(folder):
    return cluster_cas.load_cluster_cas(folder.parent, CLUSTER)


def anchor_of(folder):
    return folder.parent.with_name(f"{folder.parent.name}-trust") / folder.name


def directory_of(folder, keyring=None):
    return CaDirectory(load(folder), keyring or CaKeyring(lambda: PASSPHRASE), NOW)


def remove_anchor(folder):
    """Remove the trust anchor and the `format` file that says one exists."""
    shutil.rmtree(anchor_of(folder), ignore_errors=True)
    (folder / "format").unlink(missing_ok=True)


def as_format_5(folder, keyring=None):
    """Convert the directory to data format 5: manifests signed by the CAs replace the anchor."""
    directory = directory_of(folder, keyring)
    remove_anchor(folder)
    for name in directory.cas.generations:
        used = [ca for ca in directory.cas.generations[name] if ca.stage != RotationStage.RETIRED]
        keys = map(directory.keyring.get_private_key, used)
        write_manifest(folder, name, keys, trust_anchor.list_output_entries(folder, name))


def sign_statement(label, entries, keys):
    """Return a signed statement, as release 92111d4e wrote it."""
    content = json.dumps([label, sorted(entries)], separators=(",", ":"))
    data, signatures = f"strongbox signed statement 1\n{content}".encode(), []
    for key in keys:
        is_rsa = isinstance(key, rsa.RSAPrivateKey)
        scheme = (padding.PKCS1v15(), hashes.SHA256()) if is_rsa else (ec.ECDSA(hashes.SHA256()),)
        signatures.append(base64.b64encode(key.sign(data, *scheme)).decode())
    return json.dumps({"type": label, "entries": sorted(entries), "signatures": signatures})


def write_manifest(folder, name, keys, more_entries=()):
    """Write a manifest that covers the CA's files, signed with these keys."""
    manifest = ca_manifests.CaManifest(load(folder), name, NOW, None)
    label = ca_manifests.format_manifest_type(CLUSTER, name)
    entries = {*manifest.required_entries, *more_entries}
    manifest.path.write_text(sign_statement(label, entries, keys))


def as_format(number, folder):
    {4: as_released, 5: as_format_5, 6: lambda _: None}[number](folder)


def convert(folder, keyring=None):
    """Give the directory its anchor as `strongbox ca sign` does, without an inventory."""
    directory = directory_of(folder, keyring)
    proven = prove_unconverted_directory(directory)
    proven.record_conversion()
    directory.write_anchor(directory.list_entries(proven.anchor))
    remove_manifests(directory)


def as_released(folder):
    """Convert the directory to data formats 1 to 4: no manifests, and keys without labels."""
    remove_anchor(folder)
    remove_manifests(directory_of(folder))
    for path in folder.glob("*.key.age"):
        key = cluster_cas.decrypt_ca_key(path, PASSPHRASE)
        path.write_bytes(FastAge.encrypt(private_keys.private_key_to_pem(key), WORDS))


def plant(folder, name, generation, stage=RotationStage.ISSUING):
    """Add or replace a CA generation, with its key under another passphrase. Return the key."""
    made, key = make_authority(name, generation, now=NOW)
    for path in folder.glob(f"{name}-g{generation}.*"):
        path.unlink()
    (folder / replace(made, stage=stage).path.name).write_bytes(pem(made.certificate))
    (folder / made.key_path.name).write_bytes(
        FastAge.encrypt(private_keys.private_key_to_pem(key), "another one")
    )
    return key


def rotate(folder, name, stage):
    """Create the next CA generation as a rotation does, and set its rotation stage."""
    return ca_lifecycle.set_rotation_stage(
        ca_lifecycle.create_next_ca_generation(load(folder), name, PASSPHRASE, NOW), stage
    )


def snapshot(folder):
    paths = (Path(parent, name) for parent, _, names in os.walk(folder) for name in names)
    return {path: path.read_bytes() for path in paths if path.is_file()}


def store_chain(folder, ca, chain):
    """Store a chain without validating it, as if it had been imported while it was valid."""
    settings = TlsSettings.load({"tls_ca_dir": str(folder.parent)})
    directory = CaDirectory.load(settings, folder.name, NOW)
    current = directory.cas.get_generation(ca.name, ca.generation)
    _store_chains(directory, {current: chain}, settings)
