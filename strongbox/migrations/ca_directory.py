"""Converts a CA directory of data formats 1 to 5, which has no trust anchor."""

from __future__ import annotations

from dataclasses import dataclass

from strongbox.migrations import ca_manifests
from strongbox.pki import anchor_conversions
from strongbox.pki.ca_directory import CaDirectory, reject_inconsistent_ca_stages
from strongbox.pki.trust_anchor import TrustAnchor


@dataclass(frozen=True)
class ProvenDirectory:
    """What is known of a directory whose CAs are genuine.

    :param anchor: has an entry for each key that a manifest records as lost.
    :param is_signed: whether every CA has a manifest.
    """

    anchor: TrustAnchor
    is_signed: bool

    def record_conversion(self) -> None:
        """Let the next deploy ask the hosts whether this was the newest directory."""
        anchor_conversions.record_conversion(self.anchor.path, was_signed=self.is_signed)


def prove_unconverted_directory(directory: CaDirectory) -> ProvenDirectory:
    """Compare the directory with its manifests, and open its CA keys. Writes nothing.

    :raises OperatorError: if a file was changed behind a manifest, or a key proves no CA.
    """
    cas = directory.cas
    for name in cas.generations:
        reject_inconsistent_ca_stages(cas, name)
    manifests = [ca_manifests.load_manifest(cas, name, directory.now) for name in cas.generations]
    for manifest in manifests:
        manifest.authenticate(directory.keyring)
    lost = {f"lost {ca.id}" for manifest in manifests for ca in manifest.lost_key_generations}
    is_signed = all(manifest.signed for manifest in manifests)
    return ProvenDirectory(TrustAnchor(directory.anchor_path, frozenset(lost)), is_signed)


def remove_manifests(directory: CaDirectory) -> None:
    """Remove what the trust anchor replaces. Call this once the anchor is written."""
    for path in directory.cas.folder.glob("*.manifest*.json"):
        path.unlink()
