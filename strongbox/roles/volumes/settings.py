"""Settings of the encrypted volumes for a service's data, keys and logs."""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping
from typing import Annotated, ClassVar, Literal

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from strongbox.engine.settings import (
    HOSTNAME,
    WEAKER,
    Hostname,
    Names,
    RoleSettings,
    ServiceFolder,
    Settings,
    validate_absolute_path,
)
from strongbox.roles.volumes.names import MAIN, luks_uuid

_NAME = re.compile(r"[a-z][a-z0-9]{0,15}")
_IMDS = re.compile(
    r"http://(169\.254\.169\.254|\[fd00:ec2::254\]|(127\.0\.0\.1|localhost):[0-9]+)/?"
)
_STABLE = ("/dev/disk/by-id/", "/dev/disk/by-path/", "/dev/disk/by-partuuid/", "/dev/mapper/")
# Azure's data disks by LUN, on SCSI and on NVMe. This excludes its OS and temporary disks.
_AZURE = re.compile(r"/dev/disk/azure/(scsi[0-9]+/lun|data/by-lun/)[0-9]+(-part[0-9]+)?")
_KERNEL_NAME = re.compile(r"/dev/((sd|vd|xvd|hd|ubd)[a-z]+|nvme|dm-|md|mmcblk)[0-9np]*")
_OF_CONTENT = ("/dev/disk/by-uuid/", "/dev/disk/by-label/")


def _validate_stable_device_path(value: str) -> str:
    validate_absolute_path(value.replace(":", ""))  # many disk names contain colons
    if value.startswith(_STABLE) or re.fullmatch(rf"/dev/loop[0-9]+|{_AZURE.pattern}", value):
        return value
    if _KERNEL_NAME.fullmatch(value):
        why = "can refer to another disk after a reboot"
    elif value.startswith(_OF_CONTENT):
        why = "names the disk's content, which formatting replaces"
    else:
        why = "is not a kind of disk name that strongbox knows to be stable"
    raise ValueError(
        f"{value} {why}: use a path under one of {', '.join(_STABLE)} (ls -l /dev/disk/by-id)"
        + (", or /dev/disk/azure/scsi1/lunN" if "/azure/" in value else "")
    )


def _validate_imds_url(value: str) -> str:
    # The service at this address decides which IAM role the host uses, so only known addresses are
    # allowed.
    if value and not _IMDS.fullmatch(value):
        raise ValueError(
            "is not the address of an instance metadata service: leave it empty, or use "
            "http://[fd00:ec2::254] on IPv6"
        )
    return value


def _validate_extra_keyslots(values: tuple[str, ...]) -> tuple[str, ...]:
    for value in values:
        if not re.fullmatch(rf"{_NAME.pattern}/([12]?[0-9]|3[01])", value):
            raise ValueError(f"{value!r} is not VOLUME/NUMBER with a keyslot 0 to 31, as in main/2")
    return values


def _validate_host_slash_volume(value: str) -> str:
    host, _, volume = value.partition("/")
    if value and not (HOSTNAME.fullmatch(host) and _NAME.fullmatch(volume)):
        raise ValueError(f"{value!r} is not HOST/VOLUME (HOST is the host's common_hostname)")
    return value


def _validate_volume_list(value: str) -> str:
    return ",".join(_validate_host_slash_volume(item.strip()) for item in value.split(","))


def _parse_pcrs(value: object) -> tuple[int, ...]:
    items = value if isinstance(value, list | tuple) else re.split("[,+]", str(value))
    numbers = {str(item).strip() for item in items}
    if not numbers or numbers - {*map(str, range(24))}:
        raise ValueError("must list PCRs by their numbers from 0 to 23, such as [7]")
    return tuple(sorted(map(int, numbers)))


def split_wipe_confirmations(value: str) -> list[str]:
    """Return each ``HOST:SERIAL`` of ``volumes_wipe_confirm``. A serial number may have a comma."""
    return re.split(r",\s*(?=[\w.-]+:)", value) if value else []


def _validate_wipe_confirmation(value: object) -> object:
    # Before the type: pyinfra reads --data of digits only as a number.
    items = [item.partition(":") for item in split_wipe_confirmations(str(value))]
    if not all(HOSTNAME.fullmatch(host) and serial for host, _, serial in items):
        raise ValueError(
            f"{value!r} is not HOST:SERIAL: copy the value from the error that refused the disk "
            "(HOST is the host's common_hostname)"
        )
    return value


class Volume(Settings):
    """One disk, or an LVM volume or partition, that becomes an encrypted file system."""

    device: Annotated[str, AfterValidator(_validate_stable_device_path)] = Field(
        description="Stable path of the disk, partition or LVM volume, such as /dev/disk/by-id/…."
    )
    min_gib: float = Field(
        ge=0, description="Minimum size in GiB. `strongbox run site` refuses a smaller device."
    )
    max_gib: float = Field(
        gt=0,
        description="Maximum size in GiB. A volume is formatted on a device, or grows with it, "
        "only up to this size.",
    )
    mount: ServiceFolder | None = Field(
        default=None,
        description="Mount point. Default: common_base_dir for `main`, and common_base_dir-NAME "
        "for other volumes.",
    )
    filesystem: Literal["xfs", "ext4"] = Field(
        default="xfs", description="File system to create on the volume."
    )
    encryption: Literal["luks", "ebs"] = Field(
        default="luks",
        description="Encryption at rest: `luks` (LUKS2), or `ebs` for an EBS volume that is "
        "verified to be encrypted with the declared KMS key.",
    )
    ebs_volume: str = Field(
        default="", description="ID of the EBS volume (vol-…). Required if `encryption` is `ebs`."
    )
    rotational: bool | None = Field(
        default=None,
        description="Whether the device is a spinning disk, which sets the defaults of `discard` "
        "and `workqueues`. Default: detected.",
    )
    discard: bool | None = Field(
        default=None,
        description="Pass discards (TRIM) to the device. This reveals which blocks are free. "
        "Default: on, except for spinning disks.",
    )
    workqueues: bool | None = Field(
        default=None, description="Use dm-crypt's work queues. Default: only for spinning disks."
    )

    @model_validator(mode="after")
    def _validate_consistency(self) -> Volume:
        """Reject min_gib above max_gib, and an EBS volume without a valid id."""
        if self.min_gib > self.max_gib:
            raise ValueError(f"min_gib ({self.min_gib}) must not exceed max_gib ({self.max_gib})")
        if self.encryption == "ebs" and not re.fullmatch(r"vol-[0-9a-f]{8,17}", self.ebs_volume):
            raise ValueError("ebs_volume must be the id of the EBS volume, such as vol-0abc…")
        return self


class VolumesSettings(RoleSettings):
    prefix: ClassVar[str] = "volumes"

    layout: dict[str, Volume] = Field(
        default={},
        strict=False,
        description="The host's encrypted volumes (disks), by name. `main` is required and holds "
        "all files of the service. If a broker has more volumes, its log directories are on those "
        "instead.",
    )
    host: Hostname | None = Field(
        default=None,
        description="The host name that identifies the host's volumes, their keys and their EBS "
        "tags, and that stands for HOST in other `volumes_` settings. Set it to the former "
        "common_hostname when a host with another name takes over the volumes. Default: "
        "common_hostname.",
    )
    unencrypted: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Weaker: no volume is encrypted, and all data is stored on the root file "
        "system. For tests only.",
    )
    unlock: Literal["operator", "boot"] = Field(
        default="operator",
        description="Who unlocks the LUKS volumes after a reboot: `operator` (with `strongbox run "
        "unlock`; the host stores no usable key) or `boot` (the host itself, through a key "
        "service).",
    )
    unlock_on_ssh_key: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Weaker: `strongbox run unlock` does not ask a locked host without a TPM for "
        "the fingerprint on its console. Whoever has copies of its root disk and its volumes, and "
        "takes its address, then receives their keys. For hosts without a console.",
    )
    unlock_identity: str = Field(
        default="",
        description="File on the operator's machine with the credential that authenticates a host "
        "to Vault or a KMIP server, for volumes_unlock = 'boot'. {host} in the path is replaced "
        "by volumes_host or common_hostname. The file is needed only until the host has received "
        "it.",
    )
    unlock_sealed_by: Literal["tpm2", "host"] = Field(
        default="tpm2",
        json_schema_extra=WEAKER,
        description="What protects the host's credential for unlocking at boot: its TPM (`tpm2`) "
        "or, weaker, a key on its root file system (`host`). With `host`, anyone who has a copy "
        "of all disks can request their keys.",
    )
    unlock_pcrs: Annotated[tuple[int, ...], BeforeValidator(_parse_pcrs)] = Field(
        default=(7,),
        description="The TPM's PCRs to which the host's credential is bound. If one changes, the "
        "host cannot unlock at boot. PCR 7 has the Secure Boot state, and PCR 16 does not depend "
        "on what was booted. Ignored with volumes_unlock_sealed_by = 'host'.",
    )
    unlock_imds: Annotated[str, AfterValidator(_validate_imds_url)] = Field(
        default="",
        description="URL of the instance metadata service (IMDS) that provides the host's IAM "
        "role, for volumes_unlock = 'boot'. Default: that of AWS, http://169.254.169.254.",
    )
    extra_keyslots: Annotated[Names, AfterValidator(_validate_extra_keyslots)] = Field(
        default=(),
        json_schema_extra=WEAKER,
        description="Weaker: LUKS keyslots that may exist besides those of the machine key and "
        "the recovery key, each as VOLUME/NUMBER, such as one enrolled with Clevis. Their keys "
        "open the volume, and strongbox does not rotate them.",
    )
    wipe_confirm: Annotated[str, BeforeValidator(_validate_wipe_confirmation)] = Field(
        default="",
        description="Confirms that a disk may be wiped, by the host's common_hostname and the "
        "disk's serial number. For one run, never in group_data: --data "
        "volumes_wipe_confirm=HOST:SERIAL. Copy it from the refusal; separate several by commas.",
    )

    rotate: Literal["machine", "recovery", "all", "due"] = Field(
        default="machine",
        description="Which LUKS keyslot keys `strongbox run rotate-volume-keys` replaces: the "
        "machine keys, the recovery keys, both, or those that are due by "
        "evidence_cryptoperiod_days. For one run: --data volumes_rotate=all.",
    )
    keyslot_confirm: str = Field(
        default="",
        description="Confirms that `strongbox run rotate-volume-keys` may remove a keyslot that "
        "holds neither the machine key nor the recovery key. For one run, never in group_data: "
        "--data volumes_keyslot_confirm=HOST/VOLUME/NUMBER.",
    )
    header_confirm: Annotated[str, AfterValidator(_validate_volume_list)] = Field(
        default="",
        description="Confirms that the LUKS header of a volume is accepted and pinned, although "
        "it or its backup cannot be authenticated. In an erasure, it confirms that the volume's "
        "key backups are those of the erased disk. For one run, never in group_data: --data "
        "volumes_header_confirm=HOST/VOLUME. Separate several by commas.",
    )
    snapshot_confirm: str = Field(
        default="",
        description="The cluster's name, to confirm that its disks were restored from snapshots: "
        "`strongbox run unlock` replaces their outdated LUKS headers, and starts no service. For "
        "one run, never in group_data: --data volumes_snapshot_confirm=CLUSTER.",
    )
    reencrypt_confirm: str = Field(
        default="",
        description="The volume that `strongbox run reencrypt-volumes` re-encrypts with a new "
        "volume key. For one run, never in group_data: --data "
        "volumes_reencrypt_confirm=HOST/VOLUME.",
    )
    restore: str = Field(
        default="",
        description="The volume whose LUKS header `strongbox run restore-header` restores from "
        "its backup. For one run, never in group_data: --data volumes_restore=HOST/VOLUME.",
    )
    erase_confirm: str = Field(
        default="",
        description="Serial number or LUKS UUID of the disk that `strongbox run erase-volumes` "
        "erases irreversibly (crypto-erase). For one run, never in group_data: --data "
        "volumes_erase_confirm=DISK.",
    )
    decommission: bool = Field(
        default=False,
        description="The host whose disk `strongbox run erase-volumes` erases gets no new one: "
        "also disable all its services, and remove the boot entries of all its volumes, its boot "
        "unlock service and its host credential. For one run: --data volumes_decommission=True.",
    )

    @model_validator(mode="after")
    def _validate_consistency(self) -> VolumesSettings:
        """Require a `main` volume unless unencrypted, valid volume names, and distinct devices and
        mount points.
        """
        if self.unencrypted:
            if self.layout:
                raise ValueError(
                    "volumes_unencrypted contradicts volumes_layout: remove one of them"
                )
            return self
        if MAIN not in self.layout:
            raise ValueError(
                f"volumes_layout: declares no volume {MAIN!r}; see strongbox help volumes (on a "
                "test host without spare disks, set volumes_unencrypted = True)"
            )
        for name in self.layout:
            if not _NAME.fullmatch(name):
                raise ValueError(
                    f"volumes_layout: {name!r} is not a valid volume name: use 1-16 characters of "
                    "a-z and 0-9, starting with a letter"
                )
        for field in ("device", "mount"):
            values = [value for item in self.layout.values() if (value := getattr(item, field))]
            if len(set(values)) < len(values):
                shared = next(value for value in values if values.count(value) > 1)
                raise ValueError(
                    f"volumes_layout: two volumes have the same {field}, {shared}: give each "
                    "volume its own"
                )
        return self

    def get_extra_keyslots(self, volume: str) -> frozenset[int]:
        declared = (item.partition("/") for item in self.extra_keyslots)
        return frozenset(int(slot) for name, _, slot in declared if name == volume)

    def mount_point(self, name: str, base_dir: str) -> str:
        declared = self.layout[name].mount
        return declared or (base_dir if name == MAIN else f"{base_dir}-{name}")

    def find_nested_mount_points(self, base_dir: str) -> list[str]:
        """Return an error message for each mount point that is inside another volume's."""
        points = sorted((f"{self.mount_point(name, base_dir)}/", name) for name in self.layout)
        return [
            f"volumes_layout: the mount point of {below!r} is inside that of {above!r}: give each "
            "volume a separate mount point"
            for (upper, above), (lower, below) in itertools.combinations(points, 2)
            if lower.startswith(upper)
        ]

    @property
    def log_dir_volume_names(self) -> list[str]:
        """The sorted names of the volumes for a broker's log directories; empty if `main` holds
        them.
        """
        return sorted(name for name in self.layout if name != MAIN)


def describe_volumes_by_uuid(cluster: str, hosts: Mapping[str, VolumesSettings]) -> dict[str, str]:
    """Return a description of each volume of the cluster, by LUKS UUID.

    :param hosts: each host's settings, by the host name that identifies its volumes.
    """
    return {
        luks_uuid(cluster, hostname, name): f"volume {name!r} of {hostname}"
        for hostname, settings in hosts.items()
        for name in settings.layout
    }
