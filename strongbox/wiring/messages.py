"""Builds an application's message encryption files from the declaration and recorded
signing keys.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from pathlib import Path

from strongbox.compliance import cryptoperiods
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.text import decode
from strongbox.roles.clients import client_bundle
from strongbox.roles.clients.client_bundle import (
    JAVA,
    JAVA_MESSAGES,
    MESSAGES,
    SIGNING_KEY,
    SPRING,
    SPRING_MESSAGES,
    Issuer,
    for_spring,
    java_properties,
    uncompressed,
)
from strongbox.roles.messages import files, signing_keys
from strongbox.roles.messages.files import KEY_FILE
from strongbox.roles.tls.pki import issued_certificates, manifest
from strongbox.roles.tls.pki.manifest import Manifest
from strongbox.roles.tls.pki.profiles import AuthorityName

_ENCRYPT = {"value.serializer": "strongbox.messages.EncryptingSerializer"}
_DECRYPT = {
    "value.deserializer": "strongbox.messages.DecryptingDeserializer",
    # Auto-commit would commit records that are still waiting for their decryption key.
    "enable.auto.commit": "false",
}


class ApplicationMessages:
    """The message encryption configuration of one application or connector.

    :param name: the application's principal.
    :param coming: signing keys to treat as already recorded, by writer.
    :param proven: returns the ``clients`` CA's manifest, which must list the writers' keys. Without
        it, `settings` are unauthenticated and only fit to be compared.
    """

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        coming: Mapping[str, bytes] | None = None,
        proven: Callable[[], Manifest] | None = None,
    ) -> None:
        settings, self._proven = cluster.messages, proven
        self._settings, self.name, self._coming = settings, name, coming or {}
        self._record = cluster.authority_folder / issued_certificates.FOLDER
        self.writes, self.reads = files.written(settings, name), files.read(settings, name)

    def bundled(
        self, issuer: Issuer, former: Path, place: str, bundle: Mapping[str, bytes]
    ) -> dict[str, bytes]:
        """Return the message encryption files for the application's bundle; see
        `client_bundle.More`.

        A writer keeps the signing key of its former bundle, if that exists, or gets a new one. The
        key is recorded for its readers.
        """
        if not (self.writes or self.reads):
            return {}
        java = {"strongbox.settings.file": f"{_usable(place)}/{MESSAGES}"}
        java |= (_ENCRYPT if self.writes else {}) | (_DECRYPT if self.reads else {})
        extra_files = {
            JAVA_MESSAGES: uncompressed(bundle[JAVA]) + java_properties((), java),
            SPRING_MESSAGES: uncompressed(bundle[SPRING]) + java_properties((), for_spring(java)),
        }
        if self.writes:
            key = former / SIGNING_KEY
            extra_files[SIGNING_KEY] = key.read_bytes() if key.exists() else signing_keys.new()
            record_signing_key(issuer, self.name, extra_files[SIGNING_KEY], is_new=not key.exists())
        return extra_files | {MESSAGES: self.properties(place)}

    def properties(self, place: str) -> bytes:
        """Render the settings file of the encryption libraries, which contains no secret."""
        return files.render(self.settings(place))

    def settings(self, place: str) -> dict[str, str]:
        """Return the encryption libraries' settings for a bundle installed in the directory
        `place`.
        """
        key_file = f"{_usable(place)}/{SIGNING_KEY}"
        accepted = self._accepted()
        if self._proven and any(accepted.values()):
            self._require_signed(self._proven(), accepted)
        return files.properties(self._settings, self.name, key_file, accepted)

    def _require_signed(self, proven: Manifest, accepted: Mapping[str, list[str]]) -> None:
        """Raise an error unless the signed manifest lists every accepted key, except
        pending ones.
        """
        for writer, keys in accepted.items():
            pending = self._coming.get(writer)
            pending_public = signing_keys.public_key(writer, pending) if pending else None
            for key in keys:
                if key != pending_public:
                    proven.require(manifest.writer_entry(writer, key))

    def signing_keys(self) -> list[str]:
        """Return this application's recorded public signing keys, which its readers accept."""
        return signing_keys.accepted(self._record, self.name)

    def unknown_writers(self) -> list[str]:
        """Return the writers of the topics that this application reads that have no signing key
        yet.
        """
        return [name for name, keys in self._accepted().items() if not keys]

    def readers(self) -> list[str]:
        """Return the other applications that read this one's topics and already have a bundle."""
        names = {name for topic in self.writes for name in self._settings.topics[topic].readers}
        return sorted(
            name
            for name in names - {self.name}
            if issued_certificates.on_record(self._record.parent, name, False, listener=None)
        )

    def _accepted(self) -> dict[str, list[str]]:
        """Return the accepted public keys of each writer of the topics that this
        application reads.
        """
        topics = [self._settings.topics[topic] for topic in self.reads]
        writers = dict.fromkeys(writer for topic in topics for writer in topic.writers)
        return {
            writer: signing_keys.accepted(self._record, writer, self._coming.get(writer))
            for writer in writers
        }


def record_signing_key(issuer: Issuer, writer: str, private: bytes, is_new: bool = False) -> None:
    """Sign a writer's public key in the manifest, then add it to those that readers accept.

    :param is_new: this run has generated the key, so its date is known.
    """
    entry = manifest.writer_entry(writer, signing_keys.public_key(writer, private))
    issuer.sign(AuthorityName.CLIENTS, entry)
    folder = issuer.authorities.folder / issued_certificates.FOLDER
    signing_keys.record(folder, writer, private)
    if is_new:
        signing_keys.record_date(folder, writer, private, cryptoperiods.today())


def other_use(cluster: Cluster, key: str) -> str:
    """Return the setting that uses a message encryption key for volumes too; empty if none does.

    A Vault can have many addresses, so the same key path at another address also counts.
    """
    scheme, _, key_id = key.partition(":")
    if scheme == "vault":
        key_id = _whole(cluster.messages.vault_namespace, key_id)
    for node in cluster.nodes.values():
        vault_path = _whole(node.custody.vault_namespace, node.custody.vault_key)
        custody = node.custody.model_copy(update={"vault_key": vault_path})
        for settings in (custody, node.ebs):
            for field, value in settings:
                if key_id == value or (isinstance(value, tuple) and key_id in value):
                    return settings.key(field)
    return ""


def _whole(namespace: str, key: str) -> str:
    """Return the path of a Vault key, including its namespace."""
    return f"{namespace.strip('/')}/{key}".strip("/")


def place_in(folder: Path) -> str:
    """Return the directory that the paths in a writer's bundle point to; empty without such a
    bundle.
    """
    path = folder / MESSAGES
    text = decode(path.read_bytes(), "replace") if path.exists() else ""
    found = re.search(rf"^{KEY_FILE} = (.*)/{SIGNING_KEY}$", text, re.MULTILINE)
    return found[1] if found else ""


def _usable(place: str) -> str:
    if "\\" in place or place.splitlines() != [place]:
        raise client_bundle.BundleError(
            f"the bundle's location {place!r} contains a backslash or line break, which "
            f"{MESSAGES} does not support: give --location a path without them"
        )
    return place
