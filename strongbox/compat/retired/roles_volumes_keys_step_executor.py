"""Retired from `strongbox.roles.volumes.keys.step_executor`."""

from __future__ import annotations

from typing import Any, NoReturn

from strongbox.compat.retired.roles_volumes_keys_script_runner import run_key_script
from strongbox.compat.retired.withdrawn import WithdrawnError


def keys_to_try(volume: object, found: object, custody: object, records: object) -> NoReturn:
    raise WithdrawnError(
        "keys_to_try",
        "it took keys from a LUKS header and from key backups without authenticating them",
        "roles.volumes.keys.step_executor.KeyExecutor.unwrap_verified_key",
    )


class RetiredKeyExecutor:
    def run_host_script(self: Any, *arguments: Any, **options: Any) -> list[str]:
        return [*run_key_script(self, *arguments, **options)]
