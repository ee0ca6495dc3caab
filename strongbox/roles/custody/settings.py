"""Settings of custody: who holds the keys of the volumes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Self

from pydantic import model_validator

from strongbox.roles.custody.age import Age
from strongbox.roles.custody.aws_kms import AwsKms
from strongbox.roles.custody.custodian import AtBoot, Custodian, Succession
from strongbox.roles.custody.kmip.settings import Kmip
from strongbox.roles.custody.protocol import Custody
from strongbox.roles.custody.vault.settings import Vault

if TYPE_CHECKING:
    from strongbox.roles.custody.vault.client import VaultClient


class CustodySettings(Vault, Kmip, AwsKms, Age):
    """Those of every kind, each with a class of its own; what is asked of it the chosen one does.

    Settings of others that are there as well let those unwrap what they wrapped.
    """

    @model_validator(mode="after")
    def _kind_is_known(self) -> Self:
        if self.kind not in CUSTODIANS:
            raise ValueError(f"custody_kind: must be {' or '.join(map(repr, CUSTODIANS))}")
        # The default is there for clusters without encrypted volumes too.
        if self.kind != Age.KIND and (missing := self.missing()):
            raise ValueError(missing)
        return self

    def custody(self) -> Custody:
        found = CUSTODIANS[self.kind].custody(self)
        for kind, custodian in CUSTODIANS.items():
            if kind != self.kind and any(getattr(self, field) for field in custodian.KEEP):
                found = Succession(found, custodian.custody(self), custodian.SCHEME)
        return found

    def missing(self) -> str:
        """The setting without which nothing can be wrapped, and what to do; empty without one."""
        needs = CUSTODIANS[self.kind].NEEDS.items()
        missing = (f"{self.key(name)}: {why}" for name, why in needs if not getattr(self, name))
        return next(missing, "")

    @property
    def vault_key_path(self) -> str:
        """``custody_vault_key`` with its namespace."""
        return self._path(self.vault_key)

    def vault_client(self) -> VaultClient:
        """Return a client that logs in as the operator when it is first used."""
        from strongbox.roles.custody.vault.client import VaultClient

        ca = self.certificates("vault_ca_file")
        return VaultClient(self.vault_address.rstrip("/"), self._login, ca)

    def permissions(self, cluster: str, hosts: Sequence[str]) -> str:
        return CUSTODIANS[self.kind].permissions(self, cluster, hosts)

    def at_boot(self, cluster: str, host: str, imds: str = "") -> AtBoot | None:
        return CUSTODIANS[self.kind].at_boot(self, cluster, host, imds)


CUSTODIANS: dict[str, type[Custodian]] = {
    kind.KIND: kind for kind in reversed(CustodySettings.__bases__) if issubclass(kind, Custodian)
}
custody = CustodySettings.custody  # where deploys import it from
