"""Adds the key age check, and the inventory entries for SSH, to each host's verification."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from pyinfra import inventory

from strongbox.compliance import cryptoperiods
from strongbox.compliance.check_types import CheckResult, RoleCheck, disabled_check
from strongbox.compliance.crypto_assets import (
    Algorithm,
    Asset,
    KeyAsset,
    KeyExchange,
    ProtocolAsset,
)
from strongbox.engine.host_role import HostRole
from strongbox.roles.evidence import stored_report_reader
from strongbox.roles.evidence.key_age import KEY_AGE, check_key_ages


class KeyAgeCheckRole(HostRole):
    """Contributes the check that no key is older than its cryptoperiod."""

    checks = (KEY_AGE,)

    @property
    def role_checks(self) -> Iterable[RoleCheck]:
        if not self.here.cryptoperiods.days:
            return (disabled_check(KEY_AGE, f"{cryptoperiods.SETTING} is not set"),)
        return (RoleCheck(KEY_AGE, self._check_key_ages),)

    def _check_key_ages(self) -> CheckResult:
        """Check the ages of the host's keys against their cryptoperiods."""
        cluster = self.here.cluster
        listed = stored_report_reader.load_key_first_seen_dates(
            Path(cluster.evidence_dir) / cluster.name
        )
        return check_key_ages(
            self.here.crypto_assets, self.here.cryptoperiods, listed, cryptoperiods.today_utc()
        )


class SshAssetsRole(HostRole):
    """Contributes the SSH connection and the SSH host key to the cryptographic inventory."""

    @property
    def crypto_assets(self) -> Iterator[Asset]:
        """Yield the protocol and host key of this run's SSH connection.

        sshd may accept other algorithms from other clients.
        """
        client = getattr(inventory.get_host(self.here.name).connector, "client", None)
        transport = client.get_transport() if client else None
        if transport is None:  # @local
            return
        offered = transport.get_security_options().kex
        may_be_hybrid = any("mlkem" in name or "sntrup" in name for name in offered)
        yield ProtocolAsset(
            id=f"ssh-{self.here.name}",
            name="SSH",
            purpose="deploys, which carry the keys of volumes and keystores",
            place="the connection of this verification",
            family="ssh",
            version="2",
            suites=(transport.local_cipher,),
            # paramiko does not expose the negotiated key exchange method.
            key_exchange=None if may_be_hybrid else KeyExchange.CLASSICAL,
        )
        key = transport.get_remote_server_key()
        yield KeyAsset(
            id=f"ssh-{key.fingerprint}",
            name="SSH host key",
            purpose="authenticates the host to operators",
            place="sshd",
            algorithm=Algorithm(key.get_name(), "signature"),
            bits=key.get_bits(),
            material="private-key",
            protection="not managed by strongbox",
        )
