"""The catalogue of known security gaps, from which the manual's list and reports' risks come.

An entry is removed only when its gap is fixed. After a change, regenerate the manual's list with
``python -m tests.unit.docs.test_known_gap_tables``.
"""

from __future__ import annotations

from collections.abc import Collection

from strongbox.compliance.gap_types import GapKind, KnownGap, Risk, Severity
from strongbox.inventory.cluster import Cluster
from strongbox.pki.cluster_cas import CaError
from strongbox.wiring.cluster_origin import FIRST_RELEASE, NO_TAKEOVER, read_origin
from strongbox.workflows.readiness import gap_conditions as when


def list_known_gaps() -> list[KnownGap]:
    """Return the catalogue, the worst first. Within a severity, our own defects come first."""
    return sorted(
        _GAPS, key=lambda gap: ([*Severity].index(gap.severity), [*GapKind].index(gap.kind))
    )


def find_risks(cluster: Cluster, origin: Collection[str] | None = None) -> list[Risk]:
    """Return the gaps that apply to a cluster, the worst first, without contacting a host.

    A gap whose condition is unknown counts as applying, and follows the others of its severity.
    Paths are relative to the working directory, which is the cluster folder.

    :param origin: the records of the cluster's origin that hold; by default, those in the folder.
    """
    origin = read_origin(cluster) if origin is None else origin
    risks = []
    for gap in list_known_gaps():
        if gap.ruled_out_by in origin:
            continue
        try:
            applies = gap.condition.evaluate(cluster)
        except OSError, CaError:  # a file of the folder cannot be read
            applies = None
        if applies is not False:
            risks.append(Risk(gap, is_certain=applies is True))
    return sorted(risks, key=lambda it: ([*Severity].index(it.gap.severity), not it.is_certain))


_GAPS = (
    KnownGap(
        "stolen-root-disk",
        Severity.HIGH,
        GapKind.CLOSABLE,
        when.SSH_KEY_ONLY,
        title="A copy of a host's system disk can obtain its encryption keys",
        statement="Whoever copies a host's unencrypted root disk and takes its address can pose as "
        "the host. A deploy then sends them its disk keys, the salted passwords and a certificate, "
        "which for a broker is a super user's.",
        fix="Run `strongbox run site`, which pins each host that has encrypted volumes. Remove "
        "`volumes_unlock_on_ssh_key`.",
        page="host-identity.md",
        settings=("volumes_unlock_on_ssh_key",),
    ),
    KnownGap(
        "modified-root-disk",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ALWAYS,
        title="A tampered system disk can capture encryption keys",
        statement="strongbox does not encrypt the root disk, which holds the configuration, the "
        "journal and the SSH host key. Whoever can write to it can replace a program, and take the "
        "disk keys at the next unlock.",
        fix="Encrypt the root disk, and use Secure Boot.",
        page="host-identity.md#limits",
    ),
    KnownGap(
        "copied-virtual-tpm",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.unknown("A host's TPM is virtual", when.ENROLLED_TPM),
        title="A copy of a virtual machine can impersonate it",
        statement="A clone, backup or snapshot that includes a virtual TPM can pose as the host.",
        fix="Give each VM a new TPM, and protect such copies like the disk keys.",
        page="host-identity.md#virtual-tpms",
    ),
    KnownGap(
        "unattended-boot",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.BOOT_UNLOCK,
        title="A stolen host can unlock its own disks",
        statement="Whoever can boot such a host where it reaches the key service can read its "
        "data. They can also boot another system that has the same Secure Boot state.",
        fix="Use an encrypted or verified root disk. After a theft, revoke the host in the key "
        "service.",
        page="boot-unlock.md#limits",
    ),
    KnownGap(
        "tpm-serves-any-system",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.NO_PCRS,
        title="Disks unlock without a verified boot",
        statement="The TPM releases the host's credential to any system that is booted on it.",
        fix="Remove `volumes_unlock_pcrs`, and use Secure Boot with an encrypted or verified "
        "root disk.",
        page="boot-unlock.md#bind-the-credential-to-the-boot-state",
        settings=("volumes_unlock_pcrs",),
    ),
    KnownGap(
        "unlock-credential-on-disk",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.SEALED_ON_DISK,
        title="The credential that unlocks the disks is stored on disk",
        statement="Whoever has a copy of all of a host's disks can request their keys from the "
        "key service.",
        fix='Give the host a TPM, set `volumes_unlock_sealed_by = "tpm2"`, and replace its '
        "credential.",
        page="boot-unlock.md#limits",
        settings=("volumes_unlock_sealed_by",),
    ),
    KnownGap(
        "no-disk-integrity",
        Severity.LOW,
        GapKind.INHERENT,
        when.VOLUMES,
        title="Disk encryption does not detect tampering",
        statement="Disk encryption does not detect that data blocks were changed, or replaced by "
        "older ones.",
        fix="Restrict write access to disks, and encrypt messages.",
        page="encryption.md",
    ),
    KnownGap(
        "storage-deceives-start-guard",
        Severity.LOW,
        GapKind.DEFECT,
        when.LUKS,
        title="Services can start on a substituted disk",
        statement="If root opens a substituted disk by hand, storage that changes its first block "
        "between two reads can deceive the start guard, so that services start on it.",
        fix="Open volumes only with `strongbox run unlock` or their recovery key.",
        page="volume-keys.md#replace-a-substituted-disk",
    ),
    KnownGap(
        "timers-run-on-substituted-disk",
        Severity.LOW,
        GapKind.DEFECT,
        when.LUKS,
        title="Maintenance jobs can run on a substituted disk",
        statement="If root opens a substituted disk by hand, the timers for audit retention and "
        "certificate metrics still run on it. They have no network access.",
        fix="Open volumes only with `strongbox run unlock` or their recovery key.",
        page="volume-keys.md#replace-a-substituted-disk",
    ),
    KnownGap(
        "old-snapshot-unauthenticated",
        Severity.LOW,
        GapKind.DEFECT,
        when.LUKS,
        title="A snapshot from before a re-encryption is not authenticated",
        statement="To restore a snapshot from before a re-encryption, you must trust its LUKS "
        "header.",
        fix="Restrict write access to snapshots.",
        page="backup.md#restore-a-cluster-from-snapshots",
    ),
    KnownGap(
        "whole-machine-restore",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.ALWAYS,
        title="A restored machine can serve its old ACLs",
        statement="A host that is restored with its root disk cannot notice that. If it opens its "
        "volumes by itself, it serves the snapshot's ACLs, passwords and revocations.",
        fix="Keep applications away from it with the firewall until the restore is complete.",
        page="backup.md#restore-a-cluster-from-snapshots",
    ),
    KnownGap(
        "extra-keyslot",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.EXTRA_KEYSLOTS,
        title="A disk key that another program manages is not monitored",
        statement="The key in that LUKS keyslot can be replaced unnoticed.",
        fix="Remove the keyslot and `volumes_extra_keyslots`.",
        page="volume-keys.md#remove-an-unknown-keyslot",
        settings=("volumes_extra_keyslots",),
    ),
    KnownGap(
        "disk-trusted-on-first-use",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.LUKS,
        title="A moved disk is trusted on first use",
        statement="A host that has no pin of a volume's header, as after the disk was moved, "
        "trusts the disk and the labels of its key backups, and formats a zeroed disk. Unless the "
        "trust anchor lists those backups, a writer of `custody/` can substitute them, or put back "
        "older ones.",
        fix="If others could write to the disk, rotate all its keys and re-encrypt it.",
        page="volume-keys.md#volumes-without-a-pin",
    ),
    KnownGap(
        "old-disk-keys",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.LUKS,
        title="Retired disk keys can still decrypt data",
        statement="After a key rotation or an erasure, an old key still decrypts the disk together "
        "with a LUKS header of its time. Git keeps backups of those headers.",
        fix="Re-encrypt the disk, or destroy it.",
        page="volume-keys.md#re-encrypt-a-volume",
    ),
    KnownGap(
        "kmip-shared-key",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.KMIP_CUSTODY,
        title="All hosts share one key-encryption key",
        statement="All hosts use one key. So a host can unwrap other hosts' disk keys, and a "
        "former user of that key can forge a wrapped key.",
        fix="Restrict access to `custody/`, or use Vault or AWS KMS.",
        page="custody.md#set-up-a-kmip-server-such-as-ciphertrust-manager",
    ),
    KnownGap(
        "former-plaintext",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.unknown("A host had swap or unencrypted data before"),
        title="Data from before encryption is not erased",
        statement="strongbox does not erase former swap areas, or a disk from which data was moved "
        "to an encrypted volume. On AWS, a re-encryption keeps the old volumes until "
        "`ebs_delete_old`.",
        fix="Overwrite or delete them.",
        page="roles.md#apply-the-roles",
    ),
    KnownGap(
        "start-without-hardening",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Services start even if host hardening fails",
        statement="A service starts even if the kernel refuses its hardening parameters, or kdump "
        "or hibernation was enabled again. Its memory still stays out of swap and core dumps.",
        fix="Run `strongbox run verify` after reboots.",
        page="hardening.md#controls",
    ),
    KnownGap(
        "ec2-tags-choose-volumes",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.AWS,
        title="Permission to tag volumes can hide or reassign them",
        statement="Whoever sets EC2 tags can hide a host's detached volumes, so that it gets empty "
        "ones, or assign them to another host of the cluster. They can also hide leftovers from "
        "the check `volumes.ebs`.",
        fix="Restrict tagging with IAM.",
        page="aws.md#iam-permissions",
    ),
    KnownGap(
        "revocation-not-checked-everywhere",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Some components accept revoked certificates",
        statement="Applications, ZooKeeper, node_exporter, the SIEM and REST requests between "
        "Connect workers still accept a revoked certificate.",
        fix="After a key has leaked, also rotate the CAs.",
        page="revocation.md#what-still-needs-a-ca-rotation",
    ),
    KnownGap(
        "old-host-certificates",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Replaced certificates stay valid",
        statement="A renewal does not revoke a host's or connector's previous certificates. A disk "
        "that is moved or restored under the same host name keeps its keys. A host that is "
        "installed from an outdated clone lacks the newer revocations of hosts.",
        fix="If a copy of a key may exist, renew it and revoke with `--superseded`. Run `git pull` "
        "before `strongbox run site`.",
        page="revocation.md#revoke-a-host-or-connector",
    ),
    KnownGap(
        "worker-misses-revocation",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.CONNECT,
        title="A Connect worker that is down misses revocations",
        statement="A worker that was down while an operator was revoked, and then starts by "
        "itself, still accepts that operator at its REST API.",
        fix="Run `strongbox run unlock` when it is back.",
        page="revocation.md#where-revoked-certificates-are-recorded",
    ),
    KnownGap(
        "unverified-clear-until",
        Severity.LOW,
        GapKind.DEFECT,
        when.ENCRYPTED_MESSAGES,
        title="A verification can miss a period of allowed plaintext",
        statement="If `clear_until` is set and removed again between two verifications, a busy "
        "topic can hold plaintext that no report finds.",
        fix="Verify before you remove `clear_until`, or run `strongbox messages keys`.",
        page="verify.md#show-that-encrypted-topics-hold-only-ciphertext",
    ),
    KnownGap(
        "zookeeper-keeps-connections",
        Severity.LOW,
        GapKind.DEFECT,
        when.ZOOKEEPER,
        title="ZooKeeper sessions outlast the trust in their CA",
        statement="ZooKeeper keeps open connections after it has stopped trusting their CA. A CA "
        "rotation restarts it only if a host was revoked, no server is skipped, and there are at "
        "least three.",
        fix="Otherwise, restart it after a CA rotation that follows a leak.",
        page="certificates.md#rotate-a-ca",
    ),
    KnownGap(
        "former-ca-passphrase",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.CA_KEY_FILES,
        title="A former passphrase still opens the CA keys",
        statement="A former CA passphrase still opens the CA keys in Git's history. Whoever reads "
        "`ca/` can also guess passphrases offline, slowed by scrypt.",
        fix="Rotate the CAs when someone who knew the passphrase leaves.",
        page="revocation.md#compromised-ca-key-or-passphrase",
    ),
    KnownGap(
        "client-keys-on-operator-machine",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.unknown("A client bundle was issued without a CSR"),
        title="Applications' private keys are stored on an operator's machine",
        statement="That client's private key was generated on the operator's machine, and is not "
        "encrypted there.",
        fix="Issue bundles for the applications' own CSRs, or delete delivered bundles.",
        page="client-setup.md#keep-the-key-with-the-application",
    ),
    KnownGap(
        "replaced-csr",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.MANUAL_CSRS,
        title="A pending certificate request can be replaced",
        statement="Whoever can write to `ca/` can replace a CSR that waits to be submitted. "
        "A run refuses the certificate that comes back, but it is valid until it is revoked.",
        fix="Run `strongbox ca show --check` before you submit one.",
        page="external-ca.md#manual-signing",
    ),
    KnownGap(
        "unlisted-client-records",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.UNLISTED_RECORDS,
        title="Records of issued certificates can be altered",
        statement="Whoever can write to `ca/` can edit the records of those certificates, and so "
        "hide or misdate a client's key.",
        fix="Run `strongbox ca sign`, and commit `ca-trust/`.",
        page="threat-model.md#records-issuers-and-csrs",
    ),
    KnownGap(
        "files-outside-the-anchor",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Some trusted certificate files are not authenticated",
        statement="The CAs in a new listener's `issuers` file are trusted on first use. Other "
        "files that settings name, such as a `ca_file`, are not authenticated.",
        fix="Review changes to those files like the inventory.",
        page="threat-model.md#what-authenticates-each-file",
    ),
    KnownGap(
        "unconverted-ca-directory",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.NO_ANCHOR,
        title="Retired CAs can be reinstated",
        statement="Whoever can write to `ca/` can put back an earlier state of it, with CAs that "
        "were retired since. Verification fails meanwhile.",
        fix="Run `strongbox ca sign`, review what it lists, and commit `ca-trust/`. If the folder "
        "had a trust anchor, restore it from Git instead.",
        page="upgrade-strongbox.md#what-the-conversion-does",
    ),
    KnownGap(
        "ca-rollback-without-git",
        Severity.LOW,
        GapKind.INHERENT,
        when.NO_GIT,
        title="A rollback of the CA files can go unnoticed",
        statement="Without Git's history, nothing shows that the trust anchor was deleted and an "
        "earlier `ca/` put back. `strongbox ca sign` then trusts retired CAs again.",
        fix="Keep the folder in Git.",
        page="certificates.md#the-trust-anchor",
    ),
    KnownGap(
        "ca-key-permissions",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.CA_KEY_SERVICE,
        title="Permissions on CA keys reach beyond this cluster",
        statement="Clusters of the same name in one key service can sign with each other's CA "
        "keys. In AWS, the permission to create CA keys also reaches other keys of the account.",
        fix="Give each cluster its own account, mount or token.",
        page="ca-keys.md#limits",
    ),
    KnownGap(
        "classical-key-exchange",
        Severity.LOW,
        GapKind.INHERENT,
        when.ALWAYS,
        title="Some encryption is not quantum-resistant",
        statement="SSH, age and some ports have no post-quantum key exchange, so a future quantum "
        "computer could decrypt what is recorded today. SSH carries the disk keys.",
        fix="Keep that traffic and `custody/` private.",
        page="encryption.md#what-stays-classical",
    ),
    KnownGap(
        "untested-application-proof",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.unknown(
            "Applications log in with OIDC, and nobody has tried a user's token",
            when.OIDC_APPLICATIONS,
        ),
        title="The separation of users from applications is untested",
        statement="Nothing notices if users' tokens also have the claims that should identify an "
        "application.",
        fix="Test that a user's token is refused.",
        page="oidc.md#tell-applications-from-users",
    ),
    KnownGap(
        "unverified-email",
        Severity.LOW,
        GapKind.DEFECT,
        when.OIDC_PEOPLE,
        title="Unverified e-mail addresses can identify users",
        statement="Brokers believe a user's e-mail address if the token does not say whether the "
        "identity provider has verified it.",
        fix="Choose a `person_claim` that users cannot change.",
        page="oidc.md#limits",
    ),
    KnownGap(
        "token-outlives-account",
        Severity.LOW,
        GapKind.INHERENT,
        when.OIDC,
        title="A disabled account works until its token expires",
        statement="An account that is disabled at the identity provider works until its token "
        "expires.",
        fix="Revoke it in the cluster too.",
        page="revocation.md#revoke-an-oidc-account",
    ),
    KnownGap(
        "revocation-per-cluster",
        Severity.LOW,
        GapKind.INHERENT,
        when.unknown("Applications also use another cluster"),
        title="A revocation does not reach other clusters",
        statement="A revocation applies to one cluster only.",
        fix="Repeat it in each cluster.",
        page="revocation.md#revoke-an-application",
    ),
    KnownGap(
        "cut-off-broker",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="An isolated broker keeps old ACLs and passwords",
        statement="A broker that cannot reach the controllers or ZooKeeper keeps serving with its "
        "former ACLs and passwords. Runs fail and name it, unless it is skipped or belongs to a "
        "takeover's old cluster. Verification does not compare the brokers' passwords or topics.",
        fix="Reconnect or stop it.",
        page="topics-acls-quotas.md#confirmation-by-every-broker",
    ),
    KnownGap(
        "unlisted-cut-off-broker",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="An isolated broker outside the inventory goes unnoticed",
        statement="Runs do not notice a broker that is both cut off from the cluster and missing "
        "from the inventory, so it keeps its former ACLs and passwords. If your own deploy calls a "
        "role's operations directly, no broker confirms its changes.",
        fix="Stop a broker before you remove it from the inventory, and finish with `strongbox run "
        "site`.",
        page="topics-acls-quotas.md#confirmation-by-every-broker",
    ),
    KnownGap(
        "root-ends-revocation",
        Severity.LOW,
        GapKind.INHERENT,
        when.ALWAYS,
        title="An administrator can suspend a revocation",
        statement="Root on a server, or a hostile super user, can end a revocation until the next "
        "run. Whoever may create ACLs can also revoke clients, and make a server refuse its peers "
        "after a restart.",
        fix="Alert on ACL changes and on the check `access.revoked`.",
        page="revocation.md#how-blocked-principals-stay-blocked",
    ),
    KnownGap(
        "takeover-plaintext",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.TAKEOVER,
        title="Traffic is unencrypted and unrestricted during a takeover",
        statement="Plaintext ports are open, and no ACL is enforced.",
        fix="Firewall those ports, and the old ZooKeeper.",
        page="adopt.md#risks-during-the-takeover",
    ),
    KnownGap(
        "one-host-misleads-takeover",
        Severity.LOW,
        GapKind.DEFECT,
        when.MIGRATION_OR_TAKEOVER,
        title="One compromised host can mislead a migration",
        statement="Root on one host can misreport where partitions are. During a rollback, or on "
        "the only broker or controller, root can also misreport the phase.",
        fix="Read the dry run first.",
        page="kraft-migration.md",
    ),
    KnownGap(
        "producer-exhausts-memory",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ALWAYS,
        title="An authorized application can overload a broker",
        statement="An application that may write can exhaust a broker's memory: with several "
        "requests at once, large Snappy blocks or zstd windows, or an uncompressed batch's "
        "headers.",
        fix="Grant `Write` only to trusted applications.",
        page="cves.md#limits-on-a-batch",
    ),
    KnownGap(
        "plugins-not-sandboxed",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.CONNECT,
        title="Connector plugins can read all connectors' secrets",
        statement="Connect plugins are not sandboxed: their code can read the worker's keys and "
        "all connectors' secrets. Settings can also lead a plugin to those files, through a parent "
        "folder, a wildcard, `/proc` or a path that it assembles.",
        fix="Review plugins and their settings, and give each team its own workers.",
        page="connect.md#limits",
    ),
    KnownGap(
        "connect-beside-broker",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.CONNECT_BESIDE_BROKER,
        title="A connector plugin can impersonate a broker",
        statement="While a broker or controller on that host is down, a plugin can take its port "
        "and pose as it.",
        fix="Move the workers to their own hosts, and remove `connect_beside_broker`.",
        page="requirements.md#run-several-services-on-one-host",
        settings=("connect_beside_broker",),
    ),
    KnownGap(
        "external-ca-poses-as-broker",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.EXTERNAL_CA,
        title="The external CA can impersonate a broker",
        statement="With access to the network, that CA can pose as a broker to applications and "
        "Connect workers. It can then read and alter their traffic, reuse their tokens, relay "
        "SCRAM logins, and control the workers.",
        fix="Set `tls_client_issuer = \"own\"`. Your company's PKI can sign the cluster's CAs "
        "instead.",
        page="external-ca.md",
        settings=("tls_client_issuer",),
    ),
    KnownGap(
        "unrecognized-connector-secrets",
        Severity.LOW,
        GapKind.INHERENT,
        when.CONNECT,
        title="Undeclared connector secrets are stored in plain text",
        statement="A secret in a connector's `settings` is stored and printed, unless its name or "
        "format gives it away.",
        fix="Declare secrets under `secrets`.",
        page="connect.md#limits",
    ),
    KnownGap(
        "connector-errors-quote-data",
        Severity.LOW,
        GapKind.INHERENT,
        when.ENCRYPTING_CONNECTOR,
        title="Workers' logs can reveal encrypted data",
        statement="A connector's errors can quote the plaintext of encrypted messages. Their texts "
        "are in the workers' logs.",
        fix="Restrict the workers' logs, and any copies of them.",
        page="connect.md#encrypt-a-connectors-messages",
    ),
    KnownGap(
        "readers-forge-messages",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ENCRYPTED_MESSAGES,
        title="Readers of encrypted messages can forge them",
        statement="Readers of encrypted messages can forge records. Brokers see record keys and "
        "headers, and can drop, repeat or move records. As brokers have no key, a producer can "
        "store plaintext behind a valid message header on purpose.",
        fix="Sign and number messages in the application.",
        page="messages.md#what-is-not-protected",
    ),
    KnownGap(
        "readers-cache-keys",
        Severity.LOW,
        GapKind.INHERENT,
        when.ENCRYPTED_MESSAGES,
        title="A deleted message key stays usable for 48 hours",
        statement="Running readers can still decrypt for 48 hours after a message key is deleted. "
        "Until a topic's `clear_until`, they accept plaintext from anyone who may write to it.",
        fix="Restart them, and keep that period short.",
        page="messages.md#erase-messages-crypto-shredding",
    ),
    KnownGap(
        "writer-repeats-nonce",
        Severity.LOW,
        GapKind.INHERENT,
        when.ENCRYPTED_MESSAGES,
        title="Restoring a memory snapshot weakens message encryption",
        statement="A writer of encrypted messages that is restored from a memory snapshot can "
        "repeat a nonce.",
        fix="Reset its encryptor after a restore.",
        page="messages.md#what-is-not-protected",
    ),
    KnownGap(
        "unwanted-message-readers",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ENCRYPTED_MESSAGES,
        title="Configuration access can grant access to encrypted messages",
        statement="Whoever writes applications' encryption settings can add themselves as a "
        "reader. A removed age recipient can still read older records.",
        fix="Have the data's owner review those settings, and use KMS or Vault.",
        page="messages.md#set-up-a-key",
    ),
    KnownGap(
        "audit-log-only-on-hosts",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.NO_SIEM,
        title="Administrators can alter the audit log, as it has no central copy",
        statement="Root on a host can rewrite the audit events since the last verification, and "
        "delete old ones as if they had expired.",
        fix="Send the audit log to a SIEM with `audit_siem`.",
        page="audit.md#what-a-checkpoint-proves-against-root",
        settings=("audit_siem",),
    ),
    KnownGap(
        "operator-name-not-authenticated",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.unknown("Operators share an SSH account"),
        title="Operators are not individually accountable",
        statement="An operator, or any other user of a host, can state any operator's name in "
        "audit events. In `alice as deploy`, only the account `deploy` is proven.",
        fix="Give each operator a personal SSH account, and compare the SSH events.",
        page="audit.md#host-events",
    ),
    KnownGap(
        "audit-events-lost",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ALWAYS,
        title="The audit log can be incomplete",
        statement="Audit events can be lost in a crash, or only counted. Kafka keeps serving when "
        "it cannot write them.",
        fix="Act on the audit alerts.",
        page="audit.md#limits",
    ),
    KnownGap(
        "audit-lacks-details",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Audit events omit some details",
        statement="Audit events do not say whose quota or password changed. They omit the new "
        "settings of groups, quotas and connectors, and any value that is free text. Reads of "
        "Connect's REST API are not logged.",
        fix="Make changes through Git.",
        page="audit.md#kafka-events",
    ),
    KnownGap(
        "redaction-misses-secrets",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ALWAYS,
        title="Logs can contain secrets",
        statement="Log redaction misses secrets that no rule matches, and skips the JVM's own "
        "output and crash reports.",
        fix="Add rules, and review logs before you share them.",
        page="log-redaction.md#what-is-masked",
    ),
    KnownGap(
        "unsigned-reports",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.UNSIGNED_REPORTS,
        title="Compliance reports are not signed",
        statement="Whoever can write to the stored reports can change them unnoticed.",
        fix="Sign them with `evidence_signing_key`.",
        page="verify.md#signed-reports",
        settings=("evidence_signing_key",),
    ),
    KnownGap(
        "reports-can-be-removed",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.unknown("Reports are not archived out of operators' reach"),
        title="Compliance reports can be deleted unnoticed",
        statement="The newest reports and erasure records can be deleted unnoticed, even if they "
        "are signed. That sets back the audit log's checkpoints, and the dates on which keys and "
        "updates were first seen. If no signed report is left, a forged one can supply those. "
        "While an erasure is interrupted, the start of its record can be forged too.",
        fix="Verify in one place, with signing, and archive each report where operators cannot "
        "delete it.",
        page="verify.md#what-a-report-inherits",
    ),
    KnownGap(
        "operators-reset-checkpoints",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Any operator can reset the audit log's tamper detection",
        statement="Any operator can reset the checkpoints that reveal changes to the audit log, "
        "under a name that is not authenticated.",
        fix="Review the resets in `strongbox evidence`.",
        page="audit.md#reset-the-checkpoints",
    ),
    KnownGap(
        "siem-delivery-unconfirmed",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.NO_SIEM_SEARCH,
        title="Arrival of audit events in the SIEM is not confirmed",
        statement="Verification shows that a receiver accepted the audit events, but not that "
        "they are in your SIEM.",
        fix="Set `audit_found`. Act on the check `files.content`, which reports a changed "
        "receiver.",
        page="audit.md#forward-events-to-a-siem",
        settings=("audit_found",),
    ),
    KnownGap(
        "checks-sample-and-trust-hosts",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Checks rely on samples and on what hosts report",
        statement="Some checks only take samples, or trust files' change times. Root on a host can "
        "lie to any check that inspects that host.",
        fix="Use independent monitoring too.",
        page="checks.md",
    ),
    KnownGap(
        "unlisted-connect-worker",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="A stopped, undeclared Connect worker goes unnoticed",
        statement="Verification does not notice a stopped Connect worker that the inventory lacks.",
        fix="Run `git pull` before you verify.",
        page="checks.md",
    ),
    KnownGap(
        "swap-key-replaced",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.ENCRYPTED_SWAP,
        title="The swap encryption key can be replaced unnoticed",
        statement="Verification does not notice if root replaces the random key of swap with a "
        "known one.",
        fix='Set `hardening_swap = "off"`, the default.',
        page="hardening.md#use-encrypted-swap",
        settings=("hardening_swap",),
    ),
    KnownGap(
        "ebs-copies-not-seen",
        Severity.LOW,
        GapKind.INHERENT,
        when.AWS,
        title="Some copies of cloud disks are not detected",
        statement="The check `volumes.ebs` cannot see copies in other accounts, or in regions that "
        "it names as unread. It recognizes a copied snapshot only by its description, size or tag.",
        fix="Review these yourself.",
        page="aws.md#the-check-volumesebs",
    ),
    KnownGap(
        "key-inventory-incomplete",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="The cryptographic inventory is incomplete",
        statement="The cryptographic inventory omits some keys and connections.",
        fix="Add them to your own inventory.",
        page="key-inventory.md#limits",
    ),
    KnownGap(
        "outdated-clone",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="An old copy of the configuration can undo changes",
        statement="An outdated clone can issue client bundles from a retired CA. Its outdated "
        "settings go unnoticed where commits are not compared: without Git, in your own deploys of "
        "single roles, and after most uncommitted changes.",
        fix="Run `git pull` first, or deploy only from CI.",
        page="team.md#a-clone-that-is-out-of-date",
    ),
    KnownGap(
        "secrets-in-git-history",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Version history is not scanned for secrets",
        statement="Git's history is not searched for secrets. A secret outside `secrets/` that no "
        "setting names is not kept out of Git.",
        fix="Use a secret scanner.",
        page="backup.md#keep-secrets-out-of-git",
    ),
    KnownGap(
        "tracked-secrets-missed",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Some secrets in version control are not recognized",
        statement="A password that Git tracks is not recognized in a README, in an example file, "
        "or under an unusual name in a partly encrypted SOPS file.",
        fix="Use a secret scanner.",
        page="backup.md#keep-secrets-out-of-git",
    ),
    KnownGap(
        "bastion-key-unchecked",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.unknown("SSH reaches a bastion without `StrictHostKeyChecking yes`"),
        title="An SSH jump host's identity is not always verified",
        statement="strongbox cannot check that key on an existing shared connection, in other SSH "
        "clients, or behind some proxy commands.",
        fix="Set `StrictHostKeyChecking yes` in the SSH configuration.",
        page="ssh-and-offline-hosts.md#trust-host-keys",
    ),
    KnownGap(
        "weak-ssh-algorithms",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.unknown("An sshd accepts SHA-1, MD5 or CBC"),
        title="Administrative access can use weak SSH algorithms",
        statement="Your own pyinfra deploys, existing shared connections and some proxy commands "
        "still offer weak SSH algorithms.",
        fix="Disable SHA-1, MD5 and CBC in sshd.",
        page="ssh-and-offline-hosts.md#ssh-algorithms",
    ),
    KnownGap(
        "exit-code-without-a-run",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.SINGLE_ROLES,
        title="A deployment that did not run can report success",
        statement="pyinfra exits with 0 if it is interrupted before it has imported strongbox, "
        "and in your own deploys if no host is selected.",
        fix="Import strongbox in `config.py`.",
        page="roles.md#limits",
    ),
    KnownGap(
        "pipeline-edit-skips-approval",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.PIPELINE,
        title="Changes to the pipeline bypass deployment approval",
        statement="A merged edit of `ci/run` or of the pipeline takes effect without the approval "
        "that a deploy needs.",
        fix="Review such changes like a deploy.",
        page="ci.md#while-a-deploy-waits",
    ),
    KnownGap(
        "sudo-password-visible",
        Severity.LOW,
        GapKind.INHERENT,
        when.unknown("sudo asks for a password"),
        title="The operator's sudo password is visible to hosts",
        statement="Root on a host, a bastion that decrypts SSH, and even a refused impostor see "
        "that password.",
        fix="Use it nowhere else, and let no sshd accept it.",
        page="ssh-and-offline-hosts.md#sudo-with-a-password",
    ),
    KnownGap(
        "unsigned-releases",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Software signatures are not verified",
        statement="strongbox's releases are not signed, and Apache's signatures of Kafka are not "
        "checked.",
        fix="Pin digests, and check Apache's signatures yourself.",
        page="cves.md#supply-chain",
    ),
    KnownGap(
        "libraries-not-assessed",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Third-party libraries are not assessed for vulnerabilities",
        statement="The project does not assess the vulnerabilities of Kafka's libraries or of its "
        "Python dependencies. Some vulnerabilities of older Kafka releases have no mitigation.",
        fix="Set `evidence_scanner`, scan `requirements.lock`, and upgrade Kafka.",
        page="cves.md",
    ),
    KnownGap(
        "no-independent-audit",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ALWAYS,
        title="The software has had no independent security audit",
        statement="strongbox has had no independent audit, and some platforms are tested only "
        "with substitutes.",
        fix="Test in staging.",
        page="support-matrix.md",
    ),
    KnownGap(
        "keys-in-sudo-recordings",
        Severity.HIGH,
        GapKind.CLOSABLE,
        when.unknown("sudo has recorded deploys that sent secrets unencrypted"),
        title="Recordings of administrator sessions contain encryption keys",
        statement="Such recordings hold the cluster's keys. The changelog names the affected "
        "versions. The check `host.recordings` passes once the recordings are deleted, even if the "
        "keys are still in use.",
        fix="Rotate the keys, and then delete the recordings.",
        page="upgrade-strongbox.md#recover-from-recorded-sudo-sessions",
        ruled_out_by=FIRST_RELEASE,
        asked_with="skipped-upgrade-steps",
    ),
    KnownGap(
        "former-sidecar-keys",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.unknown(
            "node_exporter or the audit forwarder has had a certificate with its host's SANs"
        ),
        title="Old keys of monitoring agents can impersonate a host",
        statement="The key of such a certificate can pose as the host, for as long as its CA is "
        "trusted. The changelog names the affected versions.",
        fix="Run `strongbox run site`, and rotate the `cluster` CA.",
        page="upgrade-strongbox.md#upgrade-a-cluster-folder",
        ruled_out_by=FIRST_RELEASE,
        asked_with="skipped-upgrade-steps",
    ),
    KnownGap(
        "skipped-upgrade-steps",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.unknown("strongbox was upgraded without the steps in its changelog"),
        title="Security steps of an upgrade are outstanding",
        statement="An upgrade does not repair everything by itself. The steps that are marked High "
        "or Medium need an operator.",
        fix="Take the steps in `strongbox help changelog`.",
        page="upgrade-strongbox.md#upgrade-a-cluster-folder",
        ruled_out_by=FIRST_RELEASE,
    ),
    KnownGap(
        "adopted-record-limit",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.unknown("Topics were taken over from Kafka 4.4", when.KRAFT_ONLY),
        title="Migrated topics can bypass a size limit",
        statement="A topic's own setting can override the limit on the size of decompressed "
        "records.",
        fix="Delete `max.decompressed.message.bytes` from those topics.",
        page="cves.md#limit-the-size-of-decompressed-records",
        ruled_out_by=NO_TAKEOVER,
    ),
)
