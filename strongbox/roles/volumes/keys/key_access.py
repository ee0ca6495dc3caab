"""The part of `step_executor.KeyExecutor` that `header_pin_update` uses.

The executor updates the pin after each of its steps, so that module cannot import the executor.
"""

from __future__ import annotations

from typing import Protocol

from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import Custody
from strongbox.roles.volumes.files import LuksVolume
from strongbox.roles.volumes.header_digest_check import Pin
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.roles.volumes.token import Token


class KeyAccess(Protocol):
    """Access to one volume's keys, tokens and pin. `KeyExecutor` describes the methods."""

    @property
    def volume(self) -> LuksVolume: ...

    @property
    def custody(self) -> Custody: ...

    @property
    def records(self) -> KeyBackupStore: ...

    def get_stored_header_pin(self, found: LuksHeader) -> Pin: ...

    def write_header_pin_to_host(self, found: LuksHeader, pin: Pin) -> LuksHeader: ...

    def unwrap_token_key(self, token: Token) -> bytes: ...

    def unwrap_verified_key(self, found: LuksHeader, token: Token) -> bytes: ...

    def can_key_open_keyslot(self, found: LuksHeader, token: Token) -> bool: ...

    def remove_luks_token(self, found: LuksHeader, number: int) -> LuksHeader: ...
