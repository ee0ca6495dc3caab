"""Declares the packages, files, probes, checks and keys of encrypted volumes and of boot
unlocking.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cached_property, partial
from typing import Any

from strongbox.compliance.checks import Check, CouldNotLook, RoleClaim, switched_off
from strongbox.compliance.crypto_assets import Asset, KeyKind, all_of
from strongbox.engine.fact_cache import Question
from strongbox.engine.host_role import Part
from strongbox.engine.plan import ManagedDirectory, ManagedFile
from strongbox.roles.custody.aws_kms import ARN
from strongbox.roles.custody.crypto_assets import wrapping_keys
from strongbox.roles.custody.inventory_entries import Use, shared_kms_key
from strongbox.roles.volumes import crypto_assets, evidence, files
from strongbox.roles.volumes.boot import files as boot
from strongbox.roles.volumes.boot.files import KeyService
from strongbox.roles.volumes.keys.operations import observe
from strongbox.roles.volumes.keys.recovery_drill import last_tried, untried
from strongbox.roles.volumes.operations import deviations, question

VOLUMES = Check(
    "volumes.declared",
    "Every volume is on the declared disk, unlocked, and mounted as declared",
    ("164.312(a)(2)(iv)", "CM-6", "SC-28(1)"),
)
VOLUME_KEYS = Check(
    "volumes.keys",
    "LUKS headers and key backups match the host's pin, have no undeclared keyslot, and are "
    "wrapped for the declared key holders",
    ("PCI 3.5.1.3", "PCI 3.6.1.2", "SC-12", "SC-28(1)"),
)
EBS_KEYS = Check(
    "volumes.ebs",
    "deploys/ebs.py found every volume without LUKS encrypted by EBS, with ebs_kms_key if set",
    ("164.312(a)(2)(iv)", "SC-12", "SC-28(1)"),
)
TRIED = Check(
    "volumes.tried",
    "Every key holder has recorded a key test of every LUKS volume within custody_try_days",
    ("SC-12(1)",),
)
# Without LUKS, other checks are evidence of its other requirements.
_NO_KEYS = replace(VOLUME_KEYS, serves=("PCI 3.6.1.2",))


class Volumes(Part):
    """The volumes role on a host: its packages, start guard, probes, checks and inventory
    entries.
    """

    checks = (VOLUMES, VOLUME_KEYS, EBS_KEYS, TRIED)

    @property
    def packages(self) -> Iterable[str]:
        return files.packages(self.here.volumes.settings)

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        return () if self.here.volumes.settings.unencrypted else files.wanted(self.here.volumes)

    @property
    def questions(self) -> Iterable[Question[Any]]:
        return () if self.here.volumes.settings.unencrypted else (question(self.here.volumes),)

    @property
    def claims(self) -> Iterator[RoleClaim]:
        name, host, all_volumes = self.here.name, self.here.volumes, self.here.all_volumes
        if host.settings.unencrypted:  # see `roles.evidence.switched_off_checks`
            return
        find_deviations = partial(deviations, name, all_volumes)
        yield RoleClaim(VOLUMES, find_deviations, f"volumes {', '.join(host.settings.layout)}")
        if evidence.ebs_volumes(host):
            kms_key = self.here.node.ebs.kms_key
            yield RoleClaim(EBS_KEYS, partial(evidence.check_ebs_keys, name, host, kms_key))
        if not host.volumes:
            # Otherwise another host lists both checks.
            if not any(
                other.volumes or other.settings.unencrypted for other in all_volumes.values()
            ):
                for check in (_NO_KEYS, TRIED):
                    yield switched_off(check, "volumes_layout has no LUKS volume")
            return
        yield RoleClaim(VOLUME_KEYS, partial(evidence.check_keys, name, host))
        if days := self.here.node.custody.try_days:
            yield RoleClaim(TRIED, partial(untried, host, days), partial(last_tried, host))
        else:
            yield switched_off(TRIED, "custody_try_days is not set")

    @property
    def assets(self) -> Iterator[Asset]:
        name, host, periods = self.here.name, self.here.volumes, self.here.cryptoperiods.days
        if host.volumes:
            yield from wrapping_keys(self.here.node.custody, KeyKind.WRAPPING in periods)
        headers = observe(name, host)
        yield from map(crypto_assets.backup_key, headers)
        recorded = evidence.recorded_ebs_keys(name, host) if evidence.ebs_volumes(host) else {}
        yield from all_of(
            *(crypto_assets.luks_keys(volume, header) for volume, header in headers.items()),
            *(_ebs_key(volume, arn, KeyKind.EBS in periods) for volume, arn in recorded.items()),
        )


def _ebs_key(ebs_volume: str, arn: str, ask: bool) -> Iterator[Asset]:
    if not ARN.fullmatch(arn):
        raise CouldNotLook(f"no KMS key is recorded for {ebs_volume}: run deploys/ebs.py")
    yield shared_kms_key(Use("EBS key", "wraps EBS's data keys", KeyKind.EBS, ask), arn)


class OpensAtBoot(Part):
    """The boot unlock service on a host: its packages, files and host credential."""

    @cached_property
    def host(self) -> KeyService | None:
        """The boot unlock configuration. None if the host does not unlock at boot; an installed
        service is then removed.
        """
        common, settings = self.here.node.common, self.here.node.volumes
        luks = {
            name: volume.device
            for name, volume in settings.layout.items()
            if volume.encryption == "luks"
        }
        if settings.unlock != "boot" or not luks:
            return None
        custody = self.here.node.custody.at_boot(
            common.cluster, common.hostname, settings.unlock_imds
        )
        assert custody is not None  # see `strongbox.inventory.cluster`
        return KeyService(
            cluster=common.cluster,
            host=common.hostname,
            volumes=luks,
            custody=custody,
            identity=settings.unlock_identity.replace("{host}", common.hostname),
            sealed_by=settings.unlock_sealed_by,
        )

    @property
    def packages(self) -> Iterable[str]:
        return boot.packages(self.host) if self.host else ()

    @property
    def files(self) -> Iterable[ManagedDirectory | ManagedFile]:
        return boot.wanted(self.host) if self.host else ()

    @property
    def looked_at(self) -> Iterable[str]:
        return boot.STATE_PATHS

    @property
    def assets(self) -> Iterable[Asset]:
        if self.host is None or not self.host.custody.by_identity:
            return ()
        return (crypto_assets.boot_credential(self.host),)
