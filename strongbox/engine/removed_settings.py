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


def advise_on_removed_setting(key: str) -> str:
    """Return what to do about a setting that once existed; otherwise an empty string."""
    if key in RENAMED_SETTINGS:
        return f"it was renamed, so write {RENAMED_SETTINGS[key]} instead"
    return ""
