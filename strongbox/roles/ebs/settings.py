"""Settings of EBS volumes that are encrypted under a customer managed KMS key."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated, ClassVar, Literal

from pydantic import AfterValidator, Field, model_validator

from strongbox.custody.aws_regions import REGION
from strongbox.engine.settings import (
    RoleSettings,
    Settings,
    find_differing_settings,
    find_duplicate_values,
)

KEY_ARN = re.compile(r"arn:aws[a-z-]*:kms:([a-z0-9-]+):([0-9]{12}):key/[A-Za-z0-9-]+")
_ROLE_ARN = re.compile(r"arn:aws[a-z-]*:iam::[0-9]{12}:(role|user)/[A-Za-z0-9+=,.@_/-]+")
_ALIAS = re.compile(r"alias/(?!aws/)[A-Za-z0-9/_-]{1,240}")
_INSTANCE = re.compile(r"i-[0-9a-f]{8,17}")
_NAME = re.compile(r"[a-z][a-z0-9]{0,15}")
# Of each type: the smallest size in GiB, the fewest and the most IOPS, and the most for each GiB.
_LIMITS = {"gp3": (1, 3000, 80000, 500), "io2": (4, 100, 256000, 1000)}
_BASELINE = 3000  # IOPS that even the smallest volumes get
#: The prefix of the AWS tags that strongbox sets and relies on.
TAG_PREFIX = "strongbox:"


def _validate_iam_principals(values: tuple[str, ...]) -> tuple[str, ...]:
    for value in values:
        if not _ROLE_ARN.fullmatch(value):
            raise ValueError(
                "must be ARNs of IAM roles or users, arn:aws:iam::ACCOUNT:role/NAME: a wildcard "
                "or a whole account would open the key too widely"
            )
    return tuple(sorted(set(values)))


Principals = Annotated[tuple[str, ...], AfterValidator(_validate_iam_principals)]


class EbsVolume(Settings):
    """One declared EBS volume of a host. It is created if no volume has its tags."""

    size_gib: int = Field(
        ge=1,
        le=65536,
        description="Size in GiB: at least 1 for gp3 and 4 for io2. A smaller volume is enlarged.",
    )
    type: Literal["gp3", "io2"] = Field(default="gp3", description="EBS volume type.")
    iops: int = Field(default=3000, ge=100, le=256000, description="Provisioned IOPS.")
    throughput_mib: int = Field(
        default=125, ge=125, le=2000, description="Provisioned throughput in MiB/s. For gp3 only."
    )

    @model_validator(mode="after")
    def _validate_size_and_iops_limits(self) -> EbsVolume:
        """Check size, IOPS and throughput against AWS's limits for the volume type."""
        min_gib, min_iops, max_iops, per_gib = _LIMITS[self.type]
        if self.size_gib < min_gib:
            raise ValueError(f"size_gib of {self.type} must be at least {min_gib}")
        max_iops = min(max_iops, max(_BASELINE, per_gib * self.size_gib))
        if not min_iops <= self.iops <= max_iops:
            raise ValueError(
                f"iops of {self.type} must be {min_iops} to {max_iops} with "
                f"size_gib = {self.size_gib}"
            )
        if self.type == "gp3" and self.throughput_mib * 4 > self.iops:
            raise ValueError(
                f"throughput_mib = {self.throughput_mib} needs iops of at least "
                f"{self.throughput_mib * 4}"
            )
        return self


class EbsSettings(RoleSettings):
    prefix: ClassVar[str] = "ebs"

    instance: str = Field(
        default="",
        description="ID of the host's EC2 instance (i-…). Hosts outside AWS leave it empty and "
        "need no `ebs_` setting.",
    )
    region: str = Field(default="", description="AWS region of the instance and of the KMS key.")
    volumes: dict[str, EbsVolume] = Field(
        default={},
        strict=False,
        description="The host's EBS volumes, by their names in volumes_layout.",
    )
    kms_alias: str = Field(
        default="",
        description="Alias of the KMS key that encrypts the volumes. The key is created if it "
        "does not exist. Default: alias/strongbox-CLUSTER-ebs.",
    )
    kms_key: str = Field(
        default="",
        description="ARN of the KMS key to use: your own, or the one that strongbox has created. "
        "If set, a run is refused when the alias refers to another key.",
    )
    rotation_days: int = Field(
        default=365,
        ge=0,
        le=2560,
        description="Days between automatic rotations of the KMS key's material, 90 to 2560. With "
        "0, strongbox does not manage rotation.",
    )
    key_administrators: Principals = Field(
        default=(),
        strict=False,
        description="ARNs of the IAM roles that may change and delete the KMS key, but not use it.",
    )
    key_users: Principals = Field(
        default=(),
        strict=False,
        description="ARNs of the IAM roles that create and attach volumes, that is, run "
        "`strongbox run ebs` or start instances. They may use the key only through EC2.",
    )
    tags: dict[str, str] = Field(
        default={},
        strict=False,
        description="Additional tags, such as a cost centre, that the key, the volumes and the "
        "snapshots get when they are created.",
    )
    encryption_by_default: bool = Field(
        default=False,
        description="Also turn on EBS encryption by default for the whole account in this region. "
        "Other users' new volumes are then encrypted with the account's default key, which "
        "strongbox does not change.",
    )
    delete_old: str = Field(
        default="",
        description="ID of a volume that `strongbox run ebs-reencrypt` has replaced, to delete it "
        "and the snapshots that were used to copy it. For one run, never in group_data: --data "
        "ebs_delete_old=vol-….",
    )
    wait_s: int = Field(
        default=600,
        ge=10,
        le=86400,
        description="Timeout in seconds for creating, attaching, enlarging or detaching a volume, "
        "and for a change to become visible in AWS. Snapshots get twelve times as long, and more "
        "while they progress.",
    )

    @model_validator(mode="after")
    def _validate_consistency(self) -> EbsSettings:
        """Check the formats of the EBS settings, and that they are consistent with each other."""
        self._validate_instance_and_region()
        self._validate_declared_volumes()
        self._validate_kms_key()
        self._validate_deletion_and_tags()
        return self

    def _validate_instance_and_region(self) -> None:
        if self.instance and not _INSTANCE.fullmatch(self.instance):
            raise ValueError("ebs_instance: must be the id of an EC2 instance, such as i-0abc…")
        if bool(self.instance) != bool(self.region):
            raise ValueError("ebs_instance and ebs_region: set both or neither")
        if self.region and not REGION.fullmatch(self.region):
            raise ValueError(
                "ebs_region: must be a region such as eu-central-1; for a new region, upgrade "
                "botocore"
            )

    def _validate_declared_volumes(self) -> None:
        if self.instance and not self.volumes:
            raise ValueError(
                "ebs_volumes: is empty, although ebs_instance is set: declare at least one volume"
            )
        if self.volumes and not self.instance:
            raise ValueError(
                "ebs_volumes: needs ebs_instance and ebs_region: set both for this host, or remove "
                "ebs_volumes"
            )
        for name in self.volumes:
            if not _NAME.fullmatch(name):
                raise ValueError(
                    f"ebs_volumes: {name!r} is not a valid name: use 1 to 16 of a-z and 0-9, "
                    "starting with a letter"
                )

    def _validate_kms_key(self) -> None:
        if self.kms_alias and not _ALIAS.fullmatch(self.kms_alias):
            raise ValueError(
                "ebs_kms_alias: must be alias/NAME, and not one of AWS's own (alias/aws/…)"
            )
        key = KEY_ARN.fullmatch(self.kms_key)
        if self.kms_key and not key:
            raise ValueError("ebs_kms_key: must be a key's ARN, arn:aws:kms:REGION:ACCOUNT:key/ID")
        if key and self.region and key[1] != self.region:
            raise ValueError(
                f"ebs_kms_key: is a key in {key[1]}, but ebs_region is {self.region}, and EBS "
                f"cannot use another region's key: use a key in {self.region}"
            )
        if 0 < self.rotation_days < 90:
            raise ValueError(
                "ebs_rotation_days: must be 90 to 2560, or 0 to leave rotation unmanaged"
            )

    def _validate_deletion_and_tags(self) -> None:
        if self.delete_old and not re.fullmatch(r"vol-[0-9a-f]{8,17}", self.delete_old):
            raise ValueError("ebs_delete_old: must be the id of a volume, such as vol-0abc…")
        for tag in self.tags:
            if tag.startswith((TAG_PREFIX, "aws:")):
                raise ValueError(
                    f"ebs_tags: {tag!r}: the prefixes strongbox: and aws: are reserved: rename the "
                    "tag"
                )

    def resolve_kms_alias(self, cluster: str) -> str:
        return self.kms_alias or f"alias/strongbox-{cluster}-ebs"


# The settings that may differ between hosts.
_PER_HOST_FIELDS = {"instance", "volumes", "delete_old", "wait_s"}


def problems(nodes: Mapping[str, EbsSettings], custody_key: str) -> list[str]:
    """Return one line for each conflict between the hosts' EBS settings.

    :param custody_key: the ARN of the KMS key that wraps LUKS keys, or empty.
    """
    ebs_hosts = {name: settings for name, settings in nodes.items() if settings.instance}
    shared = [field for field in EbsSettings.model_fields if field not in _PER_HOST_FIELDS]
    conflicts = [
        f"ebs_{field} differs between {hosts}: set it for all hosts"
        for field, hosts in find_differing_settings(ebs_hosts, shared).items()
    ]
    conflicts += find_duplicate_values(ebs_hosts, "instance")
    return conflicts + [
        f"{name}: ebs_kms_key and custody_kms_key are the same key, so anyone who may attach a "
        "volume could unwrap its LUKS key: use two keys"
        for name, settings in ebs_hosts.items()
        if settings.kms_key and settings.kms_key == custody_key
    ]
