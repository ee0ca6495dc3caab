"""Invalid settings of each role are refused before any host is contacted."""

import json

import pytest

from strongbox.custody.settings import CustodySettings
from strongbox.engine.settings import SettingsError
from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.pki.settings import TlsSettings
from strongbox.roles.access.settings import AccessSettings
from strongbox.roles.audit.settings import AuditSettings
from strongbox.roles.ebs.settings import EbsSettings
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.tls.rotation.settings import RotateSettings
from strongbox.roles.zookeeper.settings import ZookeeperSettings
from tests.support.pki.tls import canary

ACCOUNT = "123456789012"
ARN = f"arn:aws:kms:eu-central-1:{ACCOUNT}:key/00000000-0000-0000-0000-000000000000"
KMIP = {
    "custody_kind": "kmip",
    "custody_kmip_key": "kafka",
    "custody_kmip_servers": ["kms1.test"],
    "custody_kmip_ca_file": "ca.pem",
    "custody_kmip_certificate": "operator.pem",
    "custody_kmip_private_key": "operator.key",
}
VAULT = {
    "custody_kind": "vault",
    "custody_vault_address": "https://vault.test:8200",
    "custody_vault_key": "transit/kafka",
}
EBS = {
    "ebs_instance": "i-0123456789abcdef0",
    "ebs_region": "eu-central-1",
    "ebs_volumes": {"main": {"size_gib": 50}},
    "ebs_key_users": [f"arn:aws:iam::{ACCOUNT}:role/provisioner"],
}
# For each setting prefix: the settings class, and valid settings to combine with the invalid one.
ROLES = {
    "audit": (AuditSettings, {}),
    "custody_kmip": (CustodySettings, KMIP),
    "custody_vault": (CustodySettings, VAULT),
    "custody": (CustodySettings, {}),
    "ebs": (EbsSettings, EBS),
    "evidence": (EvidenceSettings, {}),
    "hardening": (HardeningSettings, {}),
    "kafka": (KafkaSettings, {"kafka_broker_id": 1, "kafka_archive": "kafka.tgz"}),
    "rotate": (RotateSettings, {}),
    "tls": (TlsSettings, {}),
    "zookeeper": (ZookeeperSettings, {"zookeeper_id": 1, "zookeeper_archive": "kafka.tgz"}),
}


# A case with several settings has their prefix as `setting`, and a dict of them as `value`.
@pytest.mark.parametrize(
    ("setting", "value", "expected_message"),
    [
        # Audit log
        ("audit_siem", "udp://siem.test:514", "must be relp://HOST:PORT, or syslog://HOST:PORT"),
        ("audit_siem", "relp://siem.test", "must be relp://HOST:PORT"),
        ("audit_siem", "relp://siem.test:0", "must be relp://HOST:PORT"),
        ("audit_found", "siem-search", "must have {id} among its arguments"),
        ("audit_found", ["siem-search", 3], "as a string or a list of strings"),
        ("audit_period_s", 1, "greater than or equal to 10"),
        # Evidence
        (
            "evidence_requirements",
            ["dora", "sox"],
            "'sox' is not a known compliance framework: use pci-dss, hipaa",
        ),
        ("evidence_accepted", {"x": {"reason": "y", "until": "soon"}}, "write it as 2027-03-31"),
        ("evidence_accepted", {"x": {"until": "2027-03-31"}}, "reason"),
        # Certificates
        ("tls_key_type", "rsa-2048", "tls_key_type: rsa-2048 is refused: 2048-bit RSA"),
        ("tls_key_type", "ed25519", "not every Java client"),
        ("tls_key_type", "dsa", "should be 'ec-p256' or 'rsa-3072'"),
        ("tls_key_type", 3, "should be 'ec-p256' or 'rsa-3072'"),
        ("tls_store_type", "JKS", "jks is refused"),
        ("tls_store_type", ["pem"], "should be 'pem' or 'pkcs12'"),
        ("tls_client_delivery", {"a": {"command": "x", "location": "etc"}}, "not an absolute path"),
        ("tls_client_delivery", {"a@EDGE": {"command": "x", "location": "/a"}}, "NAME/LISTENER"),
        ("tls_extra_names", ["a" * 64 + ".test"], "has 64 characters: shorten it to at most 63"),
        ("tls_leaf_days", 0, "tls_leaf_days: Input should be greater than or equal to 1"),
        ("tls_leaf_days", 826, "tls_leaf_days: 826 days is refused, as a stolen certificate"),
        ("tls_leaf_days", "a year", "tls_leaf_days: must be a whole number"),
        ("tls", {"tls_leaf_days": 400, "tls_ca_days": 399}, "cannot outlive its CA"),
        ("tls_ca_days", 1, "greater than or equal to 2"),
        ("tls_ca_days", 7306, "less than or equal to 7305"),
        ("tls_renew_fraction", 0.0, "0.05 to 0.8"),
        ("tls_renew_fraction", 0.9, "0.05 to 0.8"),
        ("tls_passphrase_file", "", "tls_passphrase_file: is empty"),
        ("tls_passphrase_command", "pass 'show", "unbalanced quotes"),
        ("tls_passphrase_command", [], "names no program"),
        ("tls_passphrase_command", ["pass", 3], "as a string or a list of strings"),
        ("tls_passphrase_env", "A=B", "not the name of an environment variable"),
        (
            "tls",
            {"tls_passphrase_file": "f", "tls_passphrase_env": "V", "tls_passphrase_command": "c"},
            "command and tls_passphrase_env are set: keep only one source for the passphrase",
        ),
        ("tls_extra_names", ["Kafka.Example"], "not a host name"),
        ("tls_leafdays", 3, "did you mean 'tls_leaf_days'?"),
        # Custody (key management for volumes)
        ("custody_kind", "hsm", "'local' or 'aws-kms' or 'kmip' or 'vault'"),
        ("custody_recipients", ["age1short"], "must be age recipients"),
        ("custody_recipients", ["AGE-SECRET-KEY-1{canary}"], "contains an age identity"),
        ("custody_identity_command", "pass 'show", "unbalanced quotes"),
        ("custody_identity_command", [], "names no program"),
        ("custody_identity_command", ["pass", 3], "as a string or a list of strings"),
        (
            "custody",
            {"custody_identity_command": "pass {canary}", "custody_identity_file": "f"},
            "set only one of them",
        ),
        ("custody_kind", "aws-kms", "custody_kms_key: is required"),
        ("custody_kms_key", "alias/kafka", "must be a key's ARN"),
        ("custody_kms_key", ARN.replace("key/", "alias/"), "must be a key's ARN"),
        ("custody_kms_old_keys", ["alias/kafka"], "must be keys' ARNs"),
        ("custody_kms_endpoint", "http://kms.example.com", "must be an https URL"),
        ("custody_kind", "kmip", "custody_kmip_key: is required"),
        ("custody_kmip_key", "", "custody_kmip_key: is required"),
        ("custody_kmip_servers", [], "custody_kmip_servers: is required to connect"),
        ("custody_kmip_private_key", "", "custody_kmip_private_key: is required to connect"),
        (
            "custody",
            {"custody_kmip_old_keys": ["k"]},
            "custody_kmip_servers: is required to connect",
        ),
        ("custody_kmip_servers", ["https://{canary}@kms"], "must be HOST or HOST:PORT"),
        ("custody_kmip_key", "a=b", "must be a unique id or a name, without '='"),
        ("custody_kmip_old_keys", ["a\n"], "must be a unique id or a name, without '='"),
        ("custody_kms_endpoint", "https://u:{canary}@kms.example.com", "without path or"),
        ("custody_vault_address", "", "custody_vault_address: is required"),
        ("custody_vault_key", "", "custody_vault_key: is required"),
        ("custody_vault_address", "http://vault", "must be https://HOST:PORT"),
        ("custody_vault_address", "https://u:p@vault", "must be https://HOST:PORT"),
        ("custody_vault_key", "kafka", "must be MOUNT/NAME, such as transit/kafka"),
        ("custody_vault_key", "transit/keys/kafka", "must be MOUNT/NAME"),
        ("custody_vault_old_keys", ["../kafka"], "custody_vault_old_keys: must be MOUNT/NAME"),
        ("custody_vault_namespace", "a b", "custody_vault_namespace: must be a namespace"),
        ("custody_vault_approle", "", "custody_vault_approle: must be the path"),
        ("custody_vault_min_version", 0, "custody_vault_min_version"),
        ("custody_vault_role_id", "x", "set both"),
        (
            "custody_vault",
            {
                "custody_vault_role_id": "x",
                "custody_vault_secret_id_file": "x",
                "custody_vault_token_command": "x",
            },
            "set only one",
        ),
        (
            "custody",
            {"custody_vault_old_keys": ["transit/kafka"]},
            "custody_vault_address: is required with custody_vault_old_keys",
        ),
        # EBS volumes
        ("ebs_instance", "kafka1", "must be the id of an EC2 instance"),
        ("ebs_region", "", "set both or neither"),
        ("ebs_region", "Frankfurt", "must be a region such as"),
        ("ebs_volumes", {}, "is empty, although ebs_instance is set"),
        ("ebs", {"ebs_instance": "", "ebs_region": ""}, "needs ebs_instance and ebs_region"),
        ("ebs_volumes", {"Data": {"size_gib": 1}}, "'Data' is not a valid name: use 1 to 16 of"),
        ("ebs_volumes", {"main": {"size_gib": 0}}, "greater than or equal to 1"),
        ("ebs_volumes", {"main": {"size_gib": 1, "type": "gp2"}}, "'gp3' or 'io2'"),
        ("ebs_volumes", {"main": {"size_gib": 1, "iops": 100}}, "iops of gp3 must be 3000 to 3000"),
        ("ebs_volumes", {"main": {"size_gib": 10, "iops": 5001}}, "must be 3000 to 5000 with"),
        (
            "ebs_volumes",
            {"main": {"size_gib": 3, "type": "io2"}},
            "size_gib of io2 must be at least 4",
        ),
        (
            "ebs_volumes",
            {"main": {"size_gib": 4, "type": "io2", "iops": 4001}},
            "iops of io2 must be",
        ),
        ("ebs_volumes", {"main": {"size_gib": 9, "throughput_mib": 1000}}, "throughput_mib = 1000"),
        ("ebs_volumes", {"main": {"size_gib": 1, "iosp": 1}}, "did you mean 'iops'"),
        ("ebs_kms_alias", "strongbox", "ebs_kms_alias: must be alias/NAME"),
        ("ebs_kms_alias", "alias/aws/ebs", "not one of AWS's own"),
        ("ebs_kms_key", "alias/x", "ebs_kms_key: must be a key's ARN"),
        ("ebs_kms_key", ARN.replace("eu-central-1", "eu-west-1"), "is a key in eu-west-1"),
        ("ebs_rotation_days", 30, "90 to 2560"),
        ("ebs_rotation_days", 2561, "less than or equal to 2560"),
        ("ebs_key_users", ["*"], "ebs_key_users: must be ARNs of IAM roles"),
        ("ebs_key_users", [f"arn:aws:iam::{ACCOUNT}:root"], "must be ARNs of IAM roles"),
        ("ebs_key_administrators", ["admin"], "ebs_key_administrators: must be ARNs"),
        ("ebs_tags", {"strongbox:state": "x"}, "are reserved"),
        ("ebs_tags", {"aws:x": "x"}, "are reserved"),
        ("ebs_delete_old", "all", "must be the id of a volume"),
        ("ebs_rotation", 1, "unknown setting 'ebs_rotation': did you mean"),
        # Brokers
        ("kafka_broker_id", -1, "greater than or equal to 0"),
        ("kafka_client_auth", "requested", "'required' or 'none'"),
        ("kafka_client_port", 9093, "must differ"),
        ("kafka_client_tls_protocols", ["TLSv1.1"], "known vulnerabilities"),
        ("kafka_client_tls_protocols", ["SSLv3"], "known vulnerabilities"),
        ("kafka_client_tls_protocols", ["TLSv1.4"], "must be TLSv1.3, or"),
        ("kafka_client_tls_protocols", ["TLSv1.2"], "must include TLSv1.3"),
        ("kafka_client_tls_protocols", [], "must include TLSv1.3"),
        ("kafka_min_insync_replicas", 3, "otherwise no broker could ever restart"),
        ("kafka_min_insync_replicas", 1, "acknowledged records could be lost"),
        ("kafka_heap", "1000000m", "between"),
        ("kafka_super_users", ["app"], "NAME@operators"),
        ("kafka_super_users", ["app@cluster"], "NAME@operators"),
        ("kafka_super_users", ["a;User:*@operators"], "NAME@operators"),
        ("kafka_archive", "https://repo example", "path or URL"),
        ("kafka_listeners", {"partners": {"port": 9095}}, "capital letters and digits, such as"),
        ("kafka_listeners", {"PLAINTEXT": {"port": 9095}}, "cannot be a listener's name"),
        ("kafka_listeners", {"CLIENT": {"port": 9095}}, "cannot be a listener's name"),
        ("kafka_listeners", {"PARTNERS": {"port": 9094}}, "has port 9094, which CLIENT already"),
        ("kafka_listeners", {"PARTNERS": 9095}, "PARTNERS: must be a dictionary"),
        ("kafka_listeners", {"PARTNERS": {"port": 9095, "auth": "none"}}, "auth: "),
        (
            "kafka_listeners",
            {"PARTNERS": {"port": 9095, "advertised": "https://lb.example"}},
            "is not NAME or NAME:PORT",
        ),
        (
            "kafka_listeners",
            {"PARTNERS": {"port": 9095, "advertised": "lb.example:77777"}},
            "is not NAME or NAME:PORT",
        ),
        ("kafka_listeners", {"PARTNERS": {"port": 9095, "auth": "PLAIN"}}, "PLAIN is refused"),
        ("kafka_listeners", {"PARTNERS": {"port": 9095, "auth": "SASL_PLAINTEXT"}}, "is refused"),
        ("kafka_users", {"billing": {"sha512_file": "x"}}, "no listener accepts SCRAM logins"),
        ("kafka_config", {"log.retention.hour": "1"}, "did you mean 'log.retention.hours'"),
        ("kafka_config", {"log.retention.bytes": "10GB"}, "bytes must be a whole number, without"),
        ("kafka_config", {"num.io.threads": 0}, "num.io.threads must be at least 1"),
        ("kafka_config", {"compression.type": "zst"}, "must be one of uncompressed, zstd, lz4"),
        ("kafka_config", {"broker.rack": "1\nauthorizer.class.name="}, "line breaks"),
        ("kafka_config", {"broker.rack": "${env:HOME}"}, "config provider reference"),
        # ZooKeeper
        ("zookeeper_id", 0, "greater than or equal to 1"),
        ("zookeeper_id", 256, "less than or equal to 255"),
        ("zookeeper_purge_interval_hours", 0, "secrets that were deleted"),
        ("zookeeper_snap_retain_count", 2, "at least 3"),
        ("audit_siem", "relp://siem.example.test.:6514", "without the final dot"),
        ("zookeeper_heap", "512", "followed by m or g"),
        ("zookeeper_heap", "1.5g", "a whole number followed by m or g, such as 1536m"),
        ("zookeeper_heap", "64m", "between"),
        ("zookeeper_heap", "2t", "between"),
        ("zookeeper_heap", "512m -XX:+HeapDumpOnOutOfMemoryError", "followed by m or g"),
        ("zookeeper_quorum_port", 2182, "must differ"),
        ("zookeeper_archive", "", "path or URL"),
        ("zookeeper_archive_sha512", "a b", "128 hex digits or a path"),
        # Kernel hardening
        ("hardening_ptrace_scope", 0, "hardening_ptrace_scope"),
        ("hardening_swap", "on", "hardening_swap"),
        ("hardening_max_map_count", 1000, "hardening_max_map_count"),
        ("hardening_heap_dump_minutes", 100000, "hardening_heap_dump_minutes"),
        ("hardening_core_dumps", True, "hardening_core_dumps"),
        # Rotations
        ("rotate_ca", "clients", "--data rotate=ca to replace them"),
    ],
)
def test_invalid_setting_is_refused_by_name_without_echoing_its_value(
    setting, value, expected_message
):
    role, others = next(of for begin, of in ROLES.items() if setting.startswith(begin))
    secret = canary().upper()
    changes = value if setting in ROLES else {setting: value}
    changes = json.loads(json.dumps(changes).replace("{canary}", secret))
    with pytest.raises(SettingsError) as refused:
        role.load(others | changes, "kafka1")
    message = str(refused.value)
    assert expected_message in message
    assert all(line.startswith("kafka1: ") for line in message.splitlines())
    assert secret not in message


@pytest.mark.parametrize(
    ("declare", "limit"),
    [
        (lambda name: {"topics": {name: {"partitions": 1}}}, 249),
        (lambda name: {"delete_topics": [name]}, 249),
        (lambda name: {"acls": {"shop": {"produces": [name]}}}, 249),
        (lambda name: {"acls": {name: {"produces": ["orders"]}}}, 64),
    ],
)
def test_long_name_is_refused_for_its_length(declare, limit):
    AccessSettings.model_validate(declare("x" * limit))
    with pytest.raises(ValueError, match=f"(at most|up to) {limit}"):
        AccessSettings.model_validate(declare("x" * (limit + 1)))
