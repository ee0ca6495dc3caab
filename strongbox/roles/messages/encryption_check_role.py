"""Adds the message encryption check and its key inventory entries to a host."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from strongbox.compliance.check_types import Check, CheckResult, RoleCheck, disabled_check
from strongbox.compliance.crypto_assets import Asset, KeyKind
from strongbox.engine.host_role import HostRole
from strongbox.roles.messages.crypto_assets import list_message_keys, list_writer_signing_keys
from strongbox.roles.messages.evidence import evaluate_message_encryption, sample_recent_records
from strongbox.roles.tls.pki import issued_client_certs

MESSAGES = Check(
    "messages.encrypted",
    "Sampled recent messages in declared topics are encrypted, and name a declared writer and key",
    ("PCI 3.5.1.2", "164.312(a)(2)(iv)", "SC-8(1)", "SC-28(1)"),
)
# TLS and encrypted volumes meet the other requirements, but not this one.
_UNUSED = replace(MESSAGES, serves=("PCI 3.5.1.2",))


class MessageEncryptionRole(HostRole):
    checks = (MESSAGES,)

    @property
    def role_checks(self) -> Iterable[RoleCheck]:
        # One broker can read all topics.
        if not self.here.is_first_broker:
            return ()
        if not self.here.cluster.message_encryption_settings.topics:
            return (disabled_check(_UNUSED, "messages_topics is not set"),)
        return (RoleCheck(MESSAGES, self._check_records_encrypted),)

    @property
    def crypto_assets(self) -> Iterator[Asset]:
        cluster = self.here.cluster
        if not (self.here.lists_cluster_assets and cluster.message_encryption_settings.topics):
            return
        ask = KeyKind.MESSAGE in self.here.cryptoperiods.days
        yield from list_message_keys(
            cluster.message_encryption_settings, self.here.node.custody, ask
        )
        folder = cluster.ca_folder
        commands = {
            item.principal: item.command
            for item in issued_client_certs.load_issued_cert_records(folder)
        }
        issued = folder / issued_client_certs.FOLDER
        yield from list_writer_signing_keys(
            cluster.message_encryption_settings, issued, commands, self.here.connector_secret_dirs
        )

    def _check_records_encrypted(self) -> CheckResult:
        """Sample recent records on this broker and check that they are encrypted as declared."""
        cluster = self.here.cluster
        messages = sample_recent_records(
            self.here.name,
            cluster.message_encryption_settings,
            self.here.service_role_input.layout.tmp,
        )
        return evaluate_message_encryption(
            cluster.message_encryption_settings, messages, cluster.access_settings.topics
        )
