"""Checks of a host's LUKS keys: headers, key backups and the KMS keys of EBS volumes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.host.volume_status_probe import EBS_VERIFIED_FILE
from strongbox.roles.volumes.keys.operations import find_header_deviations, observe_luks_headers
from strongbox.roles.volumes.keys.step_executor import KEY_STEP_ERRORS, assess_volume_keys
from strongbox.roles.volumes.luks2_header import LuksHeader


def check_luks_headers_and_backups(name: str, host: VolumesHost) -> CheckResult:
    """Compare each LUKS header and its key backups with the declaration. Unwraps no key."""
    headers = observe_luks_headers(name, host)
    findings = [
        f"volume {volume.volume!r}: {line}"
        for volume, header in headers.items()
        for line in (
            *find_header_deviations(volume, header, host),
            *find_keys_needing_rewrap(volume, header, host),
        )
    ]
    names = ", ".join(volume.volume for volume in headers)
    return CheckResult(
        findings, PassEvidence(len(headers), f"LUKS headers and key backups of {names}")
    )


def find_keys_needing_rewrap(
    volume: LuksVolume, header: LuksHeader, host: VolumesHost
) -> list[str]:
    """Return findings if a volume's unlock key or key backups are not encrypted for the declared
    age recipients or key service key.
    """
    try:
        tokens = assess_volume_keys(volume, header, host.key_backup_store).tokens
    except KEY_STEP_ERRORS:
        return []  # `find_header_deviations` reports it
    findings, custody = [], host.custody()
    if not all(custody.is_current(token.wrapped) for token in tokens if token.wrapped):
        findings.append(
            "its machine key is not wrapped for the declared recipients or key, so former ones "
            "can still unwrap it: run `strongbox run rotate-volume-keys`"
        )
    if not host.key_backup_store.is_current(volume.make_encryption_context("")):
        findings.append(
            "its key backups are not wrapped for the declared recipients or key: run `strongbox "
            "custody rewrap`, or after removing a recipient, `strongbox run rotate-volume-keys "
            "--volumes-rotate all`"
        )
    return findings


def list_ebs_volume_ids(host: VolumesHost) -> list[str]:
    """Return the ids of the volumes that only EBS encrypts."""
    return [item.ebs_volume for item in host.settings.layout.values() if item.encryption == "ebs"]


def read_recorded_ebs_kms_keys(name: str, host: VolumesHost) -> dict[str, str]:
    """Return the KMS key that deploys/ebs.py recorded for each volume; empty if it has none."""
    probe = make_probe_query(read_file_lines, str(EBS_VERIFIED_FILE), on_new_host=list[str]())
    record = require_fact(get_cached_or_query(probe, name), f"{EBS_VERIFIED_FILE} on {name}")
    recorded = dict(line.partition(" ")[::2] for line in record)
    return {volume: recorded.get(volume, "") for volume in list_ebs_volume_ids(host)}


def check_ebs_kms_keys(name: str, host: VolumesHost, kms_key: str) -> CheckResult:
    """Compare the KMS keys that deploys/ebs.py recorded on the host with ``ebs_kms_key``."""
    keys = read_recorded_ebs_kms_keys(name, host)
    findings = [
        f"{volume} is encrypted with {key}, not with ebs_kms_key: run `strongbox run ebs-reencrypt`"
        if key
        else f"{volume} is not verified as encrypted: run `strongbox run ebs`"
        for volume, key in keys.items()
        if not key or kms_key not in ("", key)
    ]
    summary = ", ".join(f"{volume} under {key}" for volume, key in keys.items())
    return CheckResult(findings, PassEvidence(len(keys), summary))


def check_ebs_volumes(
    name: str, host: VolumesHost, kms_key: str, ask_aws: Callable[[Mapping[str, str]], CheckResult]
) -> CheckResult:
    """Check the host's record of its EBS volumes, which the start guard relies on, and then AWS.

    :param ask_aws: checks the volumes, given with their recorded KMS keys by ID, against AWS.
    """
    on_host = check_ebs_kms_keys(name, host, kms_key)
    in_aws = ask_aws(read_recorded_ebs_kms_keys(name, host))
    return replace(in_aws, findings=[*on_host.findings, *in_aws.findings])
