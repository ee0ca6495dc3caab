"""Builds an application's message encryption files from the declaration and signing keys."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from pathlib import Path

from strongbox.compliance import cryptoperiods
from strongbox.engine.settings import OPERATOR_SUFFIX
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.printing import print_advice
from strongbox.operator_io.secret_source import run_secret_command
from strongbox.operator_io.text import decode_text
from strongbox.pki import issued_client_certs, trust_anchor
from strongbox.pki.producer_public_keys import SigningKeyError, signing_key_id
from strongbox.pki.trust_anchor import TrustAnchor, TrustError
from strongbox.roles.access import revocation_list
from strongbox.roles.clients import client_bundle
from strongbox.roles.clients.client_bundle import (
    JAVA,
    JAVA_MESSAGES,
    MESSAGES,
    SIGNING_KEY,
    SPRING,
    SPRING_MESSAGES,
    ClientCertIssuer,
    remove_compression_property,
    render_java_properties,
)
from strongbox.roles.clients.spring_properties import to_spring_properties
from strongbox.roles.messages import files, recipient_history, signing_keys
from strongbox.roles.messages.files import KEY_FILE
from strongbox.roles.messages.recipients_without_reader import KnownReaders

# For readers too, as Kafka Streams writes what they decrypt to its internal topics.
_GUARD = {"interceptor.classes": "strongbox.messages.PlaintextGuard"}
_ENCRYPT = {
    "value.serializer": "strongbox.messages.EncryptingSerializer",
    # Kafka's default, and a check for applications that set their own interceptors.
    "metric.reporters": (
        "org.apache.kafka.common.metrics.JmxReporter,strongbox.messages.PlaintextGuardCheck"
    ),
}
_DECRYPT = {
    "value.deserializer": "strongbox.messages.DecryptingDeserializer",
    # Auto-commit would commit records that are still waiting for their decryption key.
    "enable.auto.commit": "false",
    # With Kafka's default, a restart before a partition's first commit would skip those records.
    "auto.offset.reset": "earliest",
}


def build_java_properties(place: str, *, writes: bool, reads: bool) -> dict[str, str]:
    """Return the Java client properties for encryption, in a bundle installed in `place`."""
    settings_file = {"strongbox.settings.file": f"{_validate_bundle_location(place)}/{MESSAGES}"}
    return settings_file | _GUARD | (_ENCRYPT if writes else {}) | (_DECRYPT if reads else {})


class ApplicationEncryption:
    """The message encryption configuration of one application or connector.

    :param name: the application's principal.
    :param coming: new signing keys, by writer, that count as accepted although they are not yet
        published to readers.
    :param proven: returns the trust anchor, which must list the writers' keys.
        Without it, `library_settings` are unauthenticated and only fit to be compared.
    """

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        coming: Mapping[str, bytes] | None = None,
        proven: Callable[[], TrustAnchor] | None = None,
    ) -> None:
        settings, self._proven = cluster.message_encryption_settings, proven
        self._settings, self.name, self._coming = settings, name, coming or {}
        self._record = cluster.ca_folder / issued_client_certs.FOLDER
        self._cluster = cluster
        self.writes, self.reads = (
            files.topics_written_by(settings, name),
            files.topics_read_by(settings, name),
        )

    def build_bundle_files(
        self,
        issuer: ClientCertIssuer,
        former: Path,
        place: str,
        bundle: Mapping[str, bytes],
        *,
        new_key: bool = False,
        key_command: tuple[str, ...] = (),
    ) -> dict[str, bytes]:
        """Return the message encryption files for the application's bundle; see
        `client_bundle.ExtraBundleFiles`.

        A writer keeps the signing key of its former bundle, if that exists, or gets a new one. The
        key is recorded for its readers.

        :param new_key: replace the signing key in any case.
        :param key_command: prints the signing key, if the former bundle is not on this machine.
        """
        if not (self.writes or self.reads):
            return {}
        java = build_java_properties(place, writes=bool(self.writes), reads=bool(self.reads))
        extra_files = {
            JAVA_MESSAGES: remove_compression_property(bundle[JAVA])
            + render_java_properties((), java),
            SPRING_MESSAGES: remove_compression_property(bundle[SPRING]).replace(
                f"/{SPRING}".encode(), f"/{SPRING_MESSAGES}".encode(), 1
            )
            + render_java_properties((), to_spring_properties(java)),
        }
        if self.writes:
            key = former / SIGNING_KEY
            is_new = new_key or not (key.exists() or key_command)
            if is_new:
                private = signing_keys.generate_signing_key()
            elif key.exists():
                private = self._require_current_key(issuer, read_file(key), str(key))
            else:
                printed = run_secret_command(key_command, "signing key")
                private = self._require_current_key(issuer, printed, "signing_key_command")
            register_writer_signing_key(issuer, self.name, private, is_new=is_new)
            extra_files[SIGNING_KEY] = private
        extra_files[MESSAGES] = self.render_properties(place)
        record_recipients(self._cluster)
        return extra_files

    def _require_current_key(self, issuer: ClientCertIssuer, private: bytes, source: str) -> bytes:
        """Return the signing key; raise unless it is one of this writer's keys."""
        anchor = issuer.directory.authenticate()
        # The anchor permits deleting the writer's file in ``issued/``.
        accepted = self.list_public_signing_keys() or anchor.list_writer_keys(self.name)
        public = signing_keys.derive_public_signing_key(self.name, private)
        if public not in accepted:
            raise SigningKeyError(
                f"{source}: readers do not accept this signing key, so it may have been replaced "
                f"after a leak: put the current {SIGNING_KEY} there, or renew with "
                "--new-signing-key. If it was removed by mistake, restore the CA directory and the "
                "trust anchor from Git"
            )
        return private

    def render_properties(self, place: str) -> bytes:
        """Render the settings file of the encryption libraries, which contains no secret."""
        properties = files.render_encryption_properties(self.library_settings(place))
        return properties + files.render_recipient_comments(self._settings, self.name)

    def library_settings(self, place: str) -> dict[str, str]:
        """Return the encryption libraries' settings for a bundle installed in the directory
        `place`.
        """
        key_file = f"{_validate_bundle_location(place)}/{SIGNING_KEY}"
        accepted = self._accepted_writer_keys()
        if self._proven and any(accepted.values()):
            self._require_keys_in_anchor(self._proven(), accepted)
        return files.build_encryption_properties(self._settings, self.name, key_file, accepted)

    def _require_keys_in_anchor(
        self, proven: TrustAnchor, accepted: Mapping[str, list[str]]
    ) -> None:
        """Raise an error unless the trust anchor lists each writer signing key that this
        application accepts, except those about to be added.
        """
        for writer, keys in accepted.items():
            pending = self._coming.get(writer)
            pending_public = (
                signing_keys.derive_public_signing_key(writer, pending) if pending else None
            )
            for key in keys:
                if key != pending_public:
                    proven.require_listed(trust_anchor.make_writer_entry(writer, key))

    def list_public_signing_keys(self) -> list[str]:
        """Return this application's recorded public signing keys, which its readers accept."""
        return signing_keys.list_accepted_public_keys(self._record, self.name)

    def writers_without_signing_keys(self) -> list[str]:
        """Return the writers of the topics that this application reads that have no signing key
        yet.
        """
        return [name for name, keys in self._accepted_writer_keys().items() if not keys]

    def readers_with_bundles(self) -> list[str]:
        """Return the other applications that read this one's topics and already have a client
        bundle.
        """
        names = {name for topic in self.writes for name in self._settings.topics[topic].readers}
        return sorted(
            name
            for name in names - {self.name}
            if issued_client_certs.has_issued_cert_record(
                self._record.parent, name, False, listener=None
            )
        )

    def _accepted_writer_keys(self) -> dict[str, list[str]]:
        """Return the accepted public keys of each writer of the topics that this
        application reads.
        """
        topics = [self._settings.topics[topic] for topic in self.reads]
        writers = dict.fromkeys(writer for topic in topics for writer in topic.writers)
        return {writer: self._list_keys_after_run(writer) for writer in writers}

    def _list_keys_after_run(self, writer: str) -> list[str]:
        """Return a writer's accepted keys, without the unused ones that a coming key replaces."""
        coming = self._coming.get(writer)
        keys = signing_keys.list_accepted_public_keys(self._record, writer, coming)
        if not coming:
            return keys
        anchor = _locate_anchor(self._cluster)
        unused = trust_anchor.read_list(anchor, trust_anchor.UNUSED_KEYS, writer)
        unused.discard(signing_keys.derive_public_signing_key(writer, coming))
        return [key for key in keys if key not in unused]


def register_writer_signing_key(
    issuer: ClientCertIssuer, writer: str, private: bytes, is_new: bool = False
) -> None:
    """Add a writer's public key to the trust anchor, then to those that readers accept.

    :param is_new: this run has generated the key, so its date is known.
    """
    public, today = (
        signing_keys.derive_public_signing_key(writer, private),
        cryptoperiods.today_utc(),
    )
    dated = trust_anchor.make_date_entry(writer, signing_key_id(public), today)
    issuer.add_to_anchor(trust_anchor.make_writer_entry(writer, public) | (dated if is_new else {}))
    folder = issuer.cas.folder / issued_client_certs.FOLDER
    if not signing_keys.is_public_key_accepted(folder, writer, private):
        # The anchor has dropped the date of a key that was removed, so nothing proves it.
        signing_keys.record_signing_key_date(folder, writer, private, None)
    signing_keys.add_accepted_public_key(folder, writer, private)
    if is_new:
        signing_keys.record_signing_key_date(folder, writer, private, today)


def _locate_anchor(cluster: Cluster) -> Path:
    return trust_anchor.locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)


def record_recipients(cluster: Cluster) -> Path | None:
    """Add the declared age recipients to their history. Call before a writer can get them.

    An unusable file stops no renewal or revocation: a report lists the recipients that it lacks as
    unrecorded.

    :return: the history's file if it has changed.
    """
    anchor, settings = _locate_anchor(cluster), cluster.message_encryption_settings
    try:
        has_changed = recipient_history.record_audiences(anchor, settings)
    except TrustError as error:
        _warn_of_history(error)
        return None
    return recipient_history.locate_history(anchor) if has_changed else None


def has_unrecorded_recipients(cluster: Cluster) -> bool:
    settings = cluster.message_encryption_settings
    try:
        return bool(recipient_history.list_new_lines(_locate_anchor(cluster), settings))
    except TrustError as error:
        _warn_of_history(error)
        return False


def _warn_of_history(error: TrustError) -> None:
    print_advice(f"warning: the age recipients were not recorded: {error}", err=True)


def load_known_readers(cluster: Cluster) -> KnownReaders:
    """Return what the cluster folder knows about the readers of encrypted topics.

    :raises OperatorError: if one of its files is damaged.
    """
    anchor = _locate_anchor(cluster)
    revoked = revocation_list.load(cluster.ca_folder, anchor).principals
    records = issued_client_certs.load_issued_cert_records(cluster.ca_folder)
    applications = {it.principal for it in records if not it.operator}
    return KnownReaders(
        settings=cluster.message_encryption_settings,
        history=recipient_history.load_history(anchor),
        revoked=revoked,
        others=applications | {name.removesuffix(OPERATOR_SUFFIX) for name in revoked},
        history_file=str(recipient_history.locate_history(anchor)),
    )


def find_volume_setting_using_key(cluster: Cluster, key: str) -> str:
    """Return the setting that uses a message encryption key for volumes too; empty if none does.

    A Vault can have many addresses, so the same key path at another address also counts.
    """
    scheme, _, key_id = key.partition(":")
    if scheme == "vault":
        key_id = cluster.message_encryption_settings.operator_connection().namespaced(key_id)
    for node in cluster.nodes.values():
        vault_path = node.custody.vault_key_path
        custody = node.custody.model_copy(update={"vault_key": vault_path})
        for settings in (custody, node.ebs):
            for field, value in settings:
                if key_id == value or (isinstance(value, tuple) and key_id in value):
                    return settings.full_key(field)
    return ""


def read_bundle_location(folder: Path) -> str:
    """Return the directory in which a producer's client bundle expects to be installed; empty if
    there is no such bundle.
    """
    path = folder / MESSAGES
    text = decode_text(read_file(path), "replace") if path.exists() else ""
    found = re.search(rf"^{KEY_FILE} = (.*)/{SIGNING_KEY}$", text, re.MULTILINE)
    return found[1] if found else ""


def _validate_bundle_location(place: str) -> str:
    if "\\" in place or place.splitlines() != [place]:
        raise client_bundle.BundleError(
            f"the bundle's location {place!r} contains a backslash or line break, which "
            f"{MESSAGES} does not support: give --location a path without them"
        )
    return place
