"""The conditions under which known gaps apply. They read the cluster folder, and no host."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

from strongbox.compliance.gap_types import Condition
from strongbox.engine.host.identity_files import IN_TPM, ON_VOLUME
from strongbox.engine.host_identity import list_pin_paths, read_pin
from strongbox.engine.recommendations import is_no_operation, judge_remote_server
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.operator_io import git
from strongbox.operator_io.limited_read import read_file
from strongbox.pki import certified_hosts, trust_anchor
from strongbox.pki.cluster_cas import (
    CertificateAuthority,
    RotationStage,
    load_cluster_cas,
)
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.kafka.settings import ClientListener


def _when(text: str, evaluate: Callable[[Cluster], bool | None]) -> Condition:
    return Condition(text, evaluate)


def _on_a_host(text: str, test: Callable[[DeclaredHost], object]) -> Condition:
    return _when(text, lambda cluster: any(map(test, cluster.service_nodes)))


def _on_a_listener(text: str, test: Callable[[ClientListener], object]) -> Condition:
    return _on_a_host(text, lambda node: node.kafka and any(map(test, node.kafka.client_listeners)))


def unknown(text: str, only_if: Condition | None = None) -> Condition:
    """Return a condition that the folder cannot confirm.

    :param only_if: without this one, it is known not to hold.
    """
    return _when(
        text, lambda cluster: False if only_if and only_if.evaluate(cluster) is False else None
    )


def _submits_csrs_by_hand(cluster: Cluster) -> bool | None:
    """Requests for a company's root are in the folder only while they wait for an answer."""
    settings = (node.tls for node in cluster.service_nodes)
    is_manual = any(it.client_issuer == "external" and not it.external_signer for it in settings)
    return None if is_manual or any(Path("ca-requests", cluster.name).glob("*.csr")) else False


def _may_import_late(_cluster: Cluster) -> bool | None:
    config = Path("config.py")
    text = read_file(config) if config.is_file() else b""
    return False if re.search(rb"(?m)^(from|import) strongbox\b", text) else None


def _has_luks(node: DeclaredHost) -> bool:
    return any(volume.encryption == "luks" for volume in node.volumes.layout.values())


def _unlocks_at_boot(node: DeclaredHost) -> bool:
    return _has_luks(node) and node.volumes.unlock == "boot"


def _has_unbound_credential(node: DeclaredHost) -> bool:
    volumes = node.volumes
    is_in_tpm = _unlocks_at_boot(node) and volumes.unlock_sealed_by == "tpm2"
    return is_in_tpm and min(volumes.unlock_pcrs) > 15  # only PCRs 0 to 15 measure the boot


def find_identity_place(node: DeclaredHost) -> str | None:
    """Return where a host keeps its pinned key; empty for a damaged pin, and None without one."""
    data = {
        "common_cluster": node.common.cluster,
        "common_hostname": node.common.hostname,
        "volumes_host": node.volumes.host,
        "tls_ca_dir": node.tls.ca_dir,
        "tls_trust_dir": node.tls.trust_dir,
    }
    pin = read_pin(list_pin_paths(node.name, data))
    return pin.place if pin else None


def _trusts_ssh_key(cluster: Cluster) -> bool:
    """A host that is not installed yet is pinned by its first run."""
    installed = trust_anchor.list_subjects(_locate_anchor(cluster), certified_hosts.KIND)
    for node in cluster.nodes.values():
        place = find_identity_place(node)
        if place is None and node.common.hostname in installed:
            return True
        if place in (None, ON_VOLUME) and node.volumes.unlock_on_ssh_key:
            return True
    return False


def _locate_anchor(cluster: Cluster) -> Path:
    return trust_anchor.locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)


def _has_anchor(cluster: Cluster) -> bool:
    return (_locate_anchor(cluster) / trust_anchor.MAIN_FILE).exists()


def _has_cas(cluster: Cluster) -> bool:
    return cluster.ca_folder.is_dir() and any(cluster.ca_folder.iterdir())


def list_cas_outside_key_service(cluster: Cluster) -> list[CertificateAuthority]:
    """Return the CAs in use for which the trust anchor lists no key in a key service.

    Whoever can write to ``ca/`` can add a key reference there, or mark a CA as retired.
    """
    if not any(cluster.ca_folder.glob("*.crt")):
        return []
    anchor = trust_anchor.read_anchor(_locate_anchor(cluster), skip_damage=True)
    entries = anchor.entries if anchor else frozenset()
    trusted = {entry.split()[1] for entry in entries if entry.startswith("trusted ")}
    return [
        ca
        for ca in load_cluster_cas(cluster.any_host.tls.ca_dir, cluster.name).all_generations()
        if (ca.stage is not RotationStage.RETIRED or ca.id in trusted)
        and not (ca.reference and trust_anchor.format_key_entry(ca.id, ca.reference) in entries)
    ]


def _has_ca_key_files(cluster: Cluster) -> bool:
    settings = [node.tls for node in cluster.service_nodes]
    if any(not it.ca_key_service or it.ca_old_key_files for it in settings):
        return True
    return bool(list_cas_outside_key_service(cluster))


def _lacks_anchor(cluster: Cluster) -> bool:
    return _has_cas(cluster) and not _has_anchor(cluster)


def _has_unlisted_records(cluster: Cluster) -> bool:
    records = TrustedRecords(cluster.ca_folder, _locate_anchor(cluster))
    return _has_anchor(cluster) and not records.is_complete


def list_own_receivers(cluster: Cluster) -> list[str]:
    """Return the names and addresses in ``audit_siem`` that are those of the cluster's hosts."""
    own = {
        name.lower()
        for it in cluster.nodes.values()
        for name in (it.common.hostname, it.common.hostname.partition(".")[0], *it.common.addresses)
    }
    names = (urlsplit(it.audit.siem).hostname for it in cluster.service_nodes if it.audit.siem)
    return sorted(own.intersection(it.removesuffix(".") for it in names if it))


def _lacks_siem(cluster: Cluster) -> bool | None:
    """The folder does not show whether a receiver on one of the hosts passes the events on."""
    receivers = [node.audit.siem for node in cluster.service_nodes]
    if not all(receivers):
        return True
    return (
        None if any(map(judge_remote_server, receivers)) or list_own_receivers(cluster) else False
    )


ALWAYS = _when("", lambda cluster: True)

# Hosts and disks
SSH_KEY_ONLY = _when("An installed host has no pin, or is unlocked on its SSH key", _trusts_ssh_key)
ENROLLED_TPM = _on_a_host(
    "A host proves its pin with a TPM", lambda it: find_identity_place(it) == IN_TPM
)
LUKS = _on_a_host("A host has LUKS volumes", _has_luks)
VOLUMES = _on_a_host("A host has encrypted volumes", lambda node: node.volumes.layout)
BOOT_UNLOCK = _on_a_host("A host unlocks its volumes at boot", _unlocks_at_boot)
NO_PCRS = _on_a_host(
    "A host unlocks at boot with a TPM that is not bound to the boot state", _has_unbound_credential
)
SEALED_ON_DISK = _on_a_host(
    "A host unlocks at boot without a TPM",
    lambda node: _unlocks_at_boot(node) and node.volumes.unlock_sealed_by == "host",
)
EXTRA_KEYSLOTS = _on_a_host(
    "A volume has a declared extra keyslot", lambda node: node.volumes.extra_keyslots
)
KMIP_CUSTODY = _on_a_host(
    "A KMIP server wraps the disk keys",
    lambda node: _has_luks(node) and node.custody.kind == "kmip",
)
ENCRYPTED_SWAP = _on_a_host(
    "A host uses encrypted swap", lambda node: node.hardening.swap == "encrypted"
)
AWS = _on_a_host(
    "The hosts are on AWS",
    lambda node: node.ebs.instance or any(it.ebs_volume for it in node.volumes.layout.values()),
)

# Certificates
CA_KEY_FILES = _when("The CA keys are files", _has_ca_key_files)
CA_KEY_SERVICE = _on_a_host(
    "The CA keys are in a key service", lambda node: node.tls.ca_key_service
)
EXTERNAL_CA = _on_a_host(
    "An external CA signs the brokers' certificates",
    lambda node: node.tls.client_issuer == "external",
)
MANUAL_CSRS = _when(
    "Someone submits the cluster's CSRs to another CA by hand", _submits_csrs_by_hand
)
NO_ANCHOR = _when("The CA directory has no trust anchor", _lacks_anchor)
UNLISTED_RECORDS = _when(
    "The trust anchor does not list the issued certificates yet", _has_unlisted_records
)
NO_GIT = _when(
    "The trust anchor is not in a Git repository",
    lambda cluster: git.find_work_tree(_locate_anchor(cluster)) is None,
)

# Services and listeners
ZOOKEEPER = _when("The cluster uses ZooKeeper", lambda cluster: cluster.has_zookeeper)
KRAFT_ONLY = _when("The cluster has no ZooKeeper", lambda cluster: not cluster.has_zookeeper)
TAKEOVER = _when("A takeover is in progress", lambda cluster: cluster.joins is not None)
MIGRATION_OR_TAKEOVER = _when(
    "A migration to KRaft or a takeover is in progress",
    lambda cluster: cluster.is_migrating_to_kraft or cluster.joins is not None,
)
OIDC = _on_a_listener("A listener accepts OIDC tokens", lambda listener: listener.provider)
OIDC_PEOPLE = _on_a_listener("People log in with OIDC", lambda listener: listener.people)
OIDC_APPLICATIONS = _on_a_listener(
    "Applications log in with OIDC", lambda listener: listener.provider and listener.applications
)
CONNECT = _when("The cluster runs Kafka Connect", lambda cluster: bool(cluster.connect_workers))
CONNECT_BESIDE_BROKER = _when(
    "A Connect worker runs on a broker's host",
    lambda cluster: not cluster.connect_workers.keys().isdisjoint(cluster.brokers),
)
ENCRYPTING_CONNECTOR = _when(
    "A connector encrypts or decrypts messages",
    lambda cluster: any(item.encrypted for item in cluster.all_connectors.values()),
)
ENCRYPTED_MESSAGES = _on_a_host("Messages are encrypted", lambda node: node.messages.topics)

# Monitoring and reports
NO_SIEM = _when("A host sends its audit log to no SIEM", _lacks_siem)
NO_SIEM_SEARCH = _on_a_host(
    "Verification cannot search the SIEM",
    lambda node: node.audit.siem and (not node.audit.found or is_no_operation(node.audit.found)),
)
UNSIGNED_REPORTS = _when(
    "Reports are not signed", lambda cluster: not cluster.any_host.evidence.signing_key
)

# The operator's side
PIPELINE = _when("The folder has a CI pipeline", lambda cluster: Path("ci/run").exists())
SINGLE_ROLES = _when("Your own pyinfra project uses strongbox's roles", _may_import_late)
