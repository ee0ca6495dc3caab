"""The `custody_*` settings, which select how the volumes' keys are wrapped."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Self

from pydantic import Field, model_validator

from strongbox.compliance.crypto_assets import KeyAsset
from strongbox.custody.age import AgeSettings
from strongbox.custody.aws_kms import AwsKmsSettings
from strongbox.custody.backend_base import (
    BootUnwrapConfig,
    CustodyBackendSettings,
    KeyServiceEndpoint,
    MigratingCustody,
)
from strongbox.custody.key_inventory_entries import InventoryKeyUse
from strongbox.custody.kmip.settings import KmipSettings
from strongbox.custody.protocol import Custody
from strongbox.custody.vault.settings import VaultSettings


class CustodySettings(VaultSettings, KmipSettings, AwsKmsSettings, AgeSettings):
    """The settings of all key-wrapping backends. Methods delegate to the backend that
    `custody_kind` selects.

    Any other backend whose settings are still present can unwrap the keys that it wrapped.
    """

    stale_confirm: str = Field(
        default="",
        description="Lets a deploy continue although the hosts are ahead of this folder's CAs, "
        "key backups or commit, if no newer copy is left or to roll back. For one run, and ignored "
        "in group_data: --data custody_stale_confirm=CLUSTER.",
    )

    @model_validator(mode="after")
    def _validate_kind(self) -> Self:
        if self.kind not in CUSTODIANS:
            raise ValueError(f"custody_kind: must be {' or '.join(map(repr, CUSTODIANS))}")
        # The default kind needs no settings here: clusters without encrypted volumes have it too.
        if self.kind != AgeSettings.KIND and (missing := self.describe_missing_setting()):
            raise ValueError(missing)
        return self

    def create_key_wrapper(self) -> Custody:
        combined = CUSTODIANS[self.kind].create_key_wrapper(self)
        for kind, custodian in CUSTODIANS.items():
            if kind != self.kind and any(getattr(self, field) for field in custodian.KEEP):
                combined = MigratingCustody(
                    combined, custodian.create_key_wrapper(self), custodian.SCHEME
                )
        return combined

    def describe_missing_setting(self) -> str:
        """Return an error message for the first unset setting that wrapping requires, or ""."""
        needs = CUSTODIANS[self.kind].NEEDS.items()
        missing = (
            f"{self.full_key(name)}: {why}" for name, why in needs if not getattr(self, name)
        )
        return next(missing, "")

    def render_key_service_setup(self, cluster: str, hosts: Sequence[str]) -> str:
        return CUSTODIANS[self.kind].render_key_service_setup(self, cluster, hosts)

    def describe_host_revocation(self, cluster: str, host: str) -> str:
        return CUSTODIANS[self.kind].describe_host_revocation(self, cluster, host)

    def list_endpoints(self) -> Iterator[KeyServiceEndpoint]:
        for backend in CUSTODIANS.values():
            yield from backend.list_endpoints(self)

    def list_boot_endpoints(self) -> Iterator[KeyServiceEndpoint]:
        """Yield the servers that a host contacts to unlock its volumes at boot."""
        return CUSTODIANS[self.kind].list_endpoints(self)

    def list_current_keys(self, use: InventoryKeyUse) -> Iterator[KeyAsset]:
        return CUSTODIANS[self.kind].list_current_keys(self, use)

    def list_former_keys(self) -> Iterator[KeyAsset]:
        for backend in CUSTODIANS.values():
            yield from backend.list_former_keys(self)

    def boot_unwrap_config(
        self, cluster: str, host: str, imds: str = ""
    ) -> BootUnwrapConfig | None:
        return CUSTODIANS[self.kind].boot_unwrap_config(self, cluster, host, imds)


CUSTODIANS: dict[str, type[CustodyBackendSettings]] = {
    kind.KIND: kind
    for kind in reversed(CustodySettings.__bases__)
    if issubclass(kind, CustodyBackendSettings)
}
