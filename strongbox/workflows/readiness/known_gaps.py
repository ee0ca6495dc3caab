"""The catalogue of known security gaps, from which the manual's tables and reports' risks come.

An entry is removed only when its gap is fixed. After a change, regenerate the manual's tables with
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
        except (OSError, CaError):  # a file of the folder cannot be read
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
        statement="Whoever copies a host's unencrypted root disk and takes its address can pose "
        "as the host. A deploy then sends them its disk keys, a certificate, which for a broker "
        "is a super user's, and the salted passwords.",
        fix="Run `strongbox run site`, which pins each host that has encrypted volumes, and do not "
        "set `volumes_unlock_on_ssh_key`.",
        page="host-identity.md",
        settings=("volumes_unlock_on_ssh_key",),
    ),
    KnownGap(
        "modified-root-disk",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ALWAYS,
        title="A tampered system disk can capture encryption keys",
        statement="Whoever can write to a host's root disk can take the disk keys at the next "
        "unlock. strongbox does not encrypt that disk.",
        fix="Encrypt the root disk, and use Secure Boot.",
        page="threat-model.md#someone-who-writes-to-the-root-disk",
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
        statement="Whoever can boot a host that unlocks its own volumes can read its data, while "
        "it reaches the key service.",
        fix="Use an encrypted or verified root disk. After a theft, revoke the host in the key "
        "service.",
        page="threat-model.md#a-thief-with-a-host-that-unlocks-at-boot",
    ),
    KnownGap(
        "tpm-serves-any-system",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.NO_PCRS,
        title="Disks unlock without a verified boot",
        statement="The TPM releases the credential that unlocks a host's volumes to any system "
        "that is booted on it.",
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
        statement="Disk encryption does not detect that data blocks were changed or put back.",
        fix="Restrict write access to disks, and encrypt messages.",
        page="threat-model.md#someone-who-writes-to-a-luks-data-disk",
    ),
    KnownGap(
        "storage-deceives-start-guard",
        Severity.LOW,
        GapKind.DEFECT,
        when.LUKS,
        title="Services can start on a substituted disk",
        statement="If root opens a substituted disk by hand, storage that changes between two "
        "reads can deceive the test that keeps services from starting on it.",
        fix="Open volumes only with `strongbox run unlock` or their recovery key.",
        page="threat-model.md#someone-who-writes-to-a-luks-data-disk",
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
        statement="A restore must trust the LUKS header in a snapshot from before a re-encryption.",
        fix="Restrict write access to snapshots.",
        page="backup.md#restore-a-cluster-from-snapshots",
    ),
    KnownGap(
        "extra-keyslot",
        Severity.LOW,
        GapKind.CLOSABLE,
        when.EXTRA_KEYSLOTS,
        title="A disk key that another program manages is not monitored",
        statement="The key in a LUKS keyslot that another program manages can be replaced "
        "unnoticed.",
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
        statement="A host that has no record of a volume's header, as after the disk was moved, "
        "takes the disk and the holders that its key backups name on trust. It formats the disk "
        "if that was zeroed.",
        fix="If others could write to the disk, rotate all its keys and re-encrypt it.",
        page="volume-keys.md#volumes-without-a-pin",
    ),
    KnownGap(
        "old-disk-keys",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.LUKS,
        title="Retired disk keys can still decrypt data",
        statement="An old key with a header of its time still decrypts a disk after a key "
        "rotation or an erasure. Git keeps the header backups.",
        fix="Re-encrypt the disk, or destroy it.",
        page="threat-model.md#a-thief-with-a-disk-or-snapshot",
    ),
    KnownGap(
        "kmip-shared-key",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.KMIP_CUSTODY,
        title="All hosts share one key-encryption key",
        statement="All hosts use one KMIP key. So a host can unwrap other hosts' disk keys, and a "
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
        statement="Former swap areas, and a disk from which data was moved to an encrypted "
        "volume, are not erased.",
        fix="Overwrite them.",
        page="roles.md#apply-the-roles",
    ),
    KnownGap(
        "start-without-hardening",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Services start even if host hardening fails",
        statement="A service starts even if the kernel refuses its hardening parameters, or if "
        "someone has enabled kdump or hibernation again. Its own memory is still kept out of swap "
        "and core dumps.",
        fix="Run `strongbox run verify` after reboots.",
        page="hardening.md#controls",
    ),
    KnownGap(
        "ec2-tags-choose-volumes",
        Severity.MEDIUM,
        GapKind.DEFECT,
        when.AWS,
        title="Permission to tag volumes can hide or reassign them",
        statement="Whoever sets EC2 tags can hide a host's detached volumes, or assign them to "
        "another host of the cluster.",
        fix="Restrict tagging with IAM.",
        page="threat-model.md#someone-who-sets-ec2-tags-but-may-not-use-the-kms-key",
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
        statement="A renewal does not revoke a host's or connector's previous certificates, and "
        "a disk that is moved or restored under the same host name keeps its keys. A host that is "
        "installed from an old copy of the cluster folder lacks newer revocations of hosts.",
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
        statement="A Connect worker that was down while an operator was revoked accepts that "
        "operator at its REST API if it starts by itself.",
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
        page="verify.md#remove-old-plaintext",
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
        page="revocation.md#compromised-host",
    ),
    KnownGap(
        "former-ca-passphrase",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.CA_KEY_FILES,
        title="A former passphrase still opens the CA keys",
        statement="A former CA passphrase still opens the CA keys in Git's history.",
        fix="Rotate the CAs when someone who knew the passphrase leaves.",
        page="threat-model.md#an-operator-who-has-left",
    ),
    KnownGap(
        "client-keys-on-operator-machine",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.unknown("A client bundle was issued without a CSR"),
        title="Applications' private keys are stored on an operator's machine",
        statement="Clients' private keys are generated on the operator's machine, where their "
        "bundles are not encrypted.",
        fix="Issue bundles for the applications' own CSRs. Otherwise, encrypt that machine's "
        "disk, and delete delivered bundles.",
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
        statement="Whoever can write to `ca/` can edit the records of certificates that an "
        "earlier release issued, and so hide or misdate a client's key.",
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
        statement="Without Git's history, a `ca/` that is put back to a state from before its "
        "first trust anchor looks like an older folder. Converting it trusts retired CAs again.",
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
        "computer could decrypt what is recorded today.",
        fix="Keep that traffic and `custody/` private.",
        page="threat-model.md#someone-who-records-traffic-and-later-has-a-quantum-computer",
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
        statement="Deploys and verification do not notice if the claims that should identify an "
        "application's token are in users' tokens too.",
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
        "takeover's old cluster. Verification does not compare passwords or topics between "
        "brokers.",
        fix="Reconnect or stop it.",
        page="topics-acls-quotas.md#confirmation-by-every-broker",
    ),
    KnownGap(
        "unlisted-cut-off-broker",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="An isolated broker outside the inventory goes unnoticed",
        statement="Runs do not see a broker that is both cut off from the cluster and missing "
        "from the inventory, so it keeps its former ACLs and passwords. Your own deploy gets no "
        "confirmation from brokers if it calls a role's operations in place of its deploy steps.",
        fix="Stop a broker before you remove it from the inventory, and finish with a whole "
        "`strongbox run site`.",
        page="topics-acls-quotas.md#confirmation-by-every-broker",
    ),
    KnownGap(
        "root-ends-revocation",
        Severity.LOW,
        GapKind.INHERENT,
        when.ALWAYS,
        title="An administrator can suspend a revocation",
        statement="Root on a server, or a hostile super user, can end a revocation until the next "
        "run.",
        fix="Alert on ACL changes and on the check `access.revoked`.",
        page="threat-model.md#root-on-one-host",
    ),
    KnownGap(
        "takeover-plaintext",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.TAKEOVER,
        title="Traffic is unencrypted and unrestricted during a takeover",
        statement="During a takeover, plaintext ports are open and no ACL is enforced.",
        fix="Firewall those ports, and the old ZooKeeper.",
        page="threat-model.md#an-application-without-acls",
    ),
    KnownGap(
        "one-host-misleads-takeover",
        Severity.LOW,
        GapKind.DEFECT,
        when.MIGRATION_OR_TAKEOVER,
        title="One compromised host can mislead a migration",
        statement="In a takeover or migration, root on one host can misreport where partitions "
        "are. It can also mislead a run about the phase if it is the only broker or controller, "
        "or during a rollback.",
        fix="Read the dry run first.",
        page="kraft-migration.md",
    ),
    KnownGap(
        "producer-exhausts-memory",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ALWAYS,
        title="An authorized application can overload a broker",
        statement="An application that may write can exhaust a broker's memory, as with several "
        "large requests at once.",
        fix="Grant `Write` only to trusted applications.",
        page="cves.md#what-the-limits-do-not-prevent",
    ),
    KnownGap(
        "plugins-not-sandboxed",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.CONNECT,
        title="Connector plugins can read all connectors' secrets",
        statement="Connect plugins are not sandboxed. One that reads files can reach all of a "
        "worker's keys and secrets.",
        fix="Review plugins and their settings, and give each team its own workers.",
        page="threat-model.md#a-connector",
    ),
    KnownGap(
        "connect-beside-broker",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.CONNECT_BESIDE_BROKER,
        title="A connector plugin can impersonate a broker",
        statement="A Connect plugin on a broker's host can pose as that broker or its controller "
        "while it is down.",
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
        statement="The external CA can pose as a broker to applications and Connect workers, and "
        "so control the workers.",
        fix="Set `tls_client_issuer = \"own\"`. Your company's PKI can sign the cluster's CAs "
        "instead.",
        page="threat-model.md#an-external-ca",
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
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ENCRYPTING_CONNECTOR,
        title="Error messages can reveal encrypted data",
        statement="A connector's errors can quote the plaintext of encrypted messages.",
        fix="Restrict the status topic, the logs and `connect_viewers`.",
        page="connect.md#encrypt-a-connectors-messages",
    ),
    KnownGap(
        "readers-forge-messages",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ENCRYPTED_MESSAGES,
        title="Readers of encrypted messages can forge them",
        statement="Readers of encrypted messages can forge records. Brokers see record keys and "
        "headers, and can drop, repeat or move records.",
        fix="Sign and number messages in the application.",
        page="messages.md",
    ),
    KnownGap(
        "readers-cache-keys",
        Severity.LOW,
        GapKind.INHERENT,
        when.ENCRYPTED_MESSAGES,
        title="A deleted message key stays usable for 48 hours",
        statement="Running readers can still decrypt for 48 hours after a message key is deleted. "
        "They accept injected plaintext until a topic's `clear_until`.",
        fix="Restart them, and keep that period short.",
        page="messages.md",
    ),
    KnownGap(
        "writer-repeats-nonce",
        Severity.LOW,
        GapKind.INHERENT,
        when.ENCRYPTED_MESSAGES,
        title="Restoring a memory snapshot weakens message encryption",
        statement="A writer of encrypted messages that is restored from a memory snapshot can "
        "repeat a nonce.",
        fix="Reset it after a restore.",
        page="messages.md",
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
        statement="An operator can state any name in their audit events.",
        fix="Give each operator a personal SSH account, and compare the SSH events.",
        page="audit.md#limits",
    ),
    KnownGap(
        "audit-events-lost",
        Severity.MEDIUM,
        GapKind.INHERENT,
        when.ALWAYS,
        title="The audit log can be incomplete",
        statement="Audit events can be lost, only counted or silenced. Kafka keeps serving when "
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
        statement="Audit events lack new values that are free text, those of groups, quotas and "
        "connectors, and whose quota or password changed. Reads of Connect's REST API are not "
        "logged.",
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
        statement="The newest reports can be deleted unnoticed, even if they are signed. Only "
        "reports hold the audit log's checkpoints and the dates on which keys and updates were "
        "first seen, so that sets these back, and a fresh checkout has none. The first signed "
        "report takes them from unsigned ones.",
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
        fix="Set `audit_found`, and act on the check `files.content`.",
        page="audit.md",
        settings=("audit_found",),
    ),
    KnownGap(
        "checks-sample-and-trust-hosts",
        Severity.LOW,
        GapKind.DEFECT,
        when.ALWAYS,
        title="Checks rely on samples and on what hosts report",
        statement="Checks sample records and znodes, skip some mirrored topics, trust files' "
        "change times, and ignore an external CA's revocations. They miss a systemd override that "
        "was removed after its unit started. Root on a host can lie to them.",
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
        statement="Verification does not notice if root replaces the random key of encrypted swap "
        "with a known one.",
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
        "it names as unread. AWS does not report a copied snapshot's source, so it is recognized "
        "only by its description, size or tag.",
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
        statement="An old copy of the cluster folder issues client bundles from a retired CA. "
        "Deploys do not notice its outdated settings if it is not in Git or is strongbox's own "
        "repository, and notice a colleague's uncommitted changes only in part. Your own pyinfra "
        "deploys of strongbox's roles notice neither.",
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
        statement="strongbox cannot check a bastion's key behind a `ProxyCommand` in your own "
        "pyinfra deploys, on an existing shared connection, in other SSH clients, or in an `ssh` "
        "that a script starts by its full path.",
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
        statement="A bastion that records sessions, root on a host, and even a refused impostor "
        "see the operator's sudo password.",
        fix="Use that password nowhere else, and let no sshd accept it.",
        page="threat-model.md#someone-who-reads-sudos-or-a-bastions-session-recordings",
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
        when.unknown(
            "strongbox 2026.12.29.34920 or earlier deployed to hosts on which sudo records sessions"
        ),
        title="Recordings of administrator sessions contain encryption keys",
        statement="sudo's recordings of deploys by early releases hold the cluster's keys. The "
        "check `host.recordings` passes once the recordings are deleted, even if the keys are "
        "still in use.",
        fix="Rotate the keys as the manual describes, and then delete the recordings.",
        page="upgrade-strongbox.md#recover-from-recorded-sudo-sessions",
        ruled_out_by=FIRST_RELEASE,
        asked_with="skipped-upgrade-steps",
    ),
    KnownGap(
        "former-sidecar-keys",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.unknown(
            "strongbox 2026.12.26.65926 or earlier installed node_exporter or the audit forwarder"
        ),
        title="Old keys of monitoring agents can impersonate a host",
        statement="The keys that early releases gave node_exporter and the audit forwarder can "
        "pass as their host.",
        fix="Run `strongbox run site`, and rotate the `cluster` CA.",
        page="upgrade-strongbox.md#upgrade-a-cluster-folder",
        ruled_out_by=FIRST_RELEASE,
        asked_with="skipped-upgrade-steps",
    ),
    KnownGap(
        "skipped-upgrade-steps",
        Severity.MEDIUM,
        GapKind.CLOSABLE,
        when.unknown("An earlier release deployed the cluster, and its upgrade steps are not done"),
        title="Security steps of an upgrade are outstanding",
        statement="Running connectors are not checked against newer rules, Vault policies for "
        "message keys can be too wide, and old reports and dead letters can quote plaintext.",
        fix="Follow all upgrade steps for that release.",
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
