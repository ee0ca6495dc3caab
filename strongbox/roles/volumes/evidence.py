"""Checks of a host's LUKS keys: headers, key backups and the KMS keys of EBS volumes."""

from __future__ import annotations

from strongbox.compliance.checks import Judgement, Observed
from strongbox.engine.fact_cache import question, recall
from strongbox.engine.host.commands import lines
from strongbox.engine.operations import known
from strongbox.roles.volumes.files import VolumeKeys, VolumesHost
from strongbox.roles.volumes.host.status import VERIFIED
from strongbox.roles.volumes.keys.executor import ERRORS, keys_seen
from strongbox.roles.volumes.keys.operations import header_deviations, observe
from strongbox.roles.volumes.luks2 import Header


def check_keys(name: str, host: VolumesHost) -> Judgement:
    """Compare each LUKS header and its key backups with the declaration. Unwraps no key."""
    headers = observe(name, host)
    findings = [
        f"volume {volume.volume!r}: {line}"
        for volume, header in headers.items()
        for line in (*header_deviations(volume, header, host), *outdated(volume, header, host))
    ]
    names = ", ".join(volume.volume for volume in headers)
    return Judgement(findings, Observed(len(headers), f"LUKS headers and key backups of {names}"))


def outdated(volume: VolumeKeys, header: Header, host: VolumesHost) -> list[str]:
    """Report keys that are wrapped for other recipients, or under another key, than declared."""
    try:
        tokens = keys_seen(volume, header, host.records).tokens
    except ERRORS:
        return []  # `header_deviations` reports it
    findings, custody = [], host.custody()
    if not all(custody.is_current(token.wrapped) for token in tokens if token.wrapped):
        findings.append(
            "its machine key is not wrapped for the declared recipients or key, so former ones "
            "can still unwrap it: run deploys/rotate_volume_keys.py"
        )
    if not host.records.is_current(volume.context("")):
        findings.append(
            "its key backups are not wrapped for the declared recipients or key: run `strongbox "
            "custody rewrap`, or after removing a recipient, deploys/rotate_volume_keys.py --data "
            "volumes_rotate=all"
        )
    return findings


def ebs_volumes(host: VolumesHost) -> list[str]:
    """Return the ids of the volumes that only EBS encrypts."""
    return [item.ebs_volume for item in host.settings.layout.values() if item.encryption == "ebs"]


def recorded_ebs_keys(name: str, host: VolumesHost) -> dict[str, str]:
    """Return the KMS key that deploys/ebs.py recorded for each volume; empty if it has none."""
    probe = question(lines, str(VERIFIED), blank=list[str]())
    record = known(recall(probe, name), f"{VERIFIED} on {name}")
    recorded = dict(line.partition(" ")[::2] for line in record)
    return {volume: recorded.get(volume, "") for volume in ebs_volumes(host)}


def check_ebs_keys(name: str, host: VolumesHost, kms_key: str) -> Judgement:
    """Compare the KMS keys that deploys/ebs.py recorded on the host with ``ebs_kms_key``."""
    keys = recorded_ebs_keys(name, host)
    findings = [
        f"{volume} is encrypted with {key}, not with ebs_kms_key: run deploys/ebs_reencrypt.py"
        if key
        else f"{volume} is not verified as encrypted: run deploys/ebs.py"
        for volume, key in keys.items()
        if not key or kms_key not in ("", key)
    ]
    summary = ", ".join(f"{volume} under {key}" for volume, key in keys.items())
    return Judgement(findings, Observed(len(keys), summary))
