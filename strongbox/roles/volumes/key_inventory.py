"""Reads the keys of a host's volumes for the key inventory."""

from __future__ import annotations

from collections.abc import Container, Iterator

from strongbox.compliance.check_types import InspectionError
from strongbox.compliance.crypto_assets import Asset, KeyKind, chain_asset_generators
from strongbox.custody.aws_kms import ARN, shared_kms_key
from strongbox.custody.crypto_assets import list_wrapping_keys
from strongbox.custody.key_inventory_entries import InventoryKeyUse
from strongbox.custody.settings import CustodySettings
from strongbox.roles.volumes import crypto_assets, evidence
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.keys.operations import observe_luks_headers


def list_volume_keys(
    name: str, host: VolumesHost, custody: CustodySettings, dated: Container[str]
) -> Iterator[Asset]:
    """Yield the LUKS keys, the keys that wrap them, and the KMS keys of EBS volumes.

    :param dated: the kinds of keys whose age is asked of their key service.
    """
    if host.luks_volumes:
        yield from list_wrapping_keys(custody, KeyKind.WRAPPING in dated)
    headers = observe_luks_headers(name, host)
    yield from map(crypto_assets.make_backup_key_inventory_entry, headers)
    recorded = (
        evidence.read_recorded_ebs_kms_keys(name, host)
        if evidence.list_ebs_volume_ids(host)
        else {}
    )
    yield from chain_asset_generators(
        *(
            crypto_assets.list_luks_key_inventory_entries(volume, header)
            for volume, header in headers.items()
        ),
        *(
            _describe_ebs_kms_key(volume, arn, KeyKind.EBS in dated)
            for volume, arn in recorded.items()
        ),
    )


def _describe_ebs_kms_key(ebs_volume: str, arn: str, ask: bool) -> Iterator[Asset]:
    if not ARN.fullmatch(arn):
        raise InspectionError(f"no KMS key is recorded for {ebs_volume}: run `strongbox run ebs`")
    yield shared_kms_key(InventoryKeyUse("EBS key", "wraps EBS's data keys", KeyKind.EBS, ask), arn)
