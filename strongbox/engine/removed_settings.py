"""The settings that no longer exist, so that their refusal can say what to write instead."""

from __future__ import annotations

#: The successor of each renamed setting. Stored reports and Git history have the former keys.
RENAMED_SETTINGS = {
    "access_rights": "access_acls",
    "adopt_back": "adopt_rollback",
    "audit_siem_authority": "audit_siem_ca_file",
    "connectors_places": "connectors_offsets",
    "kafka_allow_acks_from_one_copy": "kafka_allow_acks_from_one_replica",
    "migrate_back": "migrate_rollback",
    "rotate_authority": "rotate_ca",
    "tls_authority_days": "tls_ca_days",
    "tls_authority_dir": "tls_ca_dir",
    "volumes_without": "skip_hosts",
}
#: Switches whose safe behaviour is now the only one, with that behaviour.
REMOVED_SWITCHES = {
    "common_host_identity": "`site` pins every host with encrypted volumes",
    "common_refuse_tracked_secrets": "secrets that Git tracks are always refused",
    "common_refuse_unknown_bastions": "a bastion's unknown host key is always refused",
    "connectors_complete": "undeclared connectors are always removed, once that is approved",
    "kafka_config_complete": "undeclared broker properties always count as drift",
    "kafka_users_complete": "undeclared SCRAM users are always removed, once that is approved",
    "metrics_drop_host_sans": "an exporter's certificate never has its host's names",
    "metrics_name_per_host": "each exporter always has its own name",
}


def advise_on_removed_setting(key: str) -> str:
    """Return what to do about a setting that once existed; otherwise an empty string."""
    if key in RENAMED_SETTINGS:
        return f"it was renamed, so write {RENAMED_SETTINGS[key]} instead"
    if key in REMOVED_SWITCHES:
        return f"remove it, as {REMOVED_SWITCHES[key]}; see `strongbox help changelog`"
    return ""
