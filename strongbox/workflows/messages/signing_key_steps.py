"""Lists what an operator must do before consumers accept an application's signed messages."""

from __future__ import annotations

from collections.abc import Sequence

from strongbox.operator_io.suggested_commands import (
    format_inventory_option,
)
from strongbox.roles.clients.client_bundle import MESSAGES
from strongbox.wiring.message_encryption_config import (
    ApplicationEncryption,
)


def list_signing_key_setup_steps(
    application: ApplicationEncryption, inventory: str, before: Sequence[str]
) -> list[str]:
    """Return the operator's remaining tasks before consumers accept the signed messages that an
    application sends or reads.

    :param before: the application's public signing keys before this command, to detect a new key.
    """

    def replace_step(name: str) -> str:
        command = f"strongbox messages settings{format_inventory_option(inventory)} {name}"
        return f"replace {MESSAGES} of {name} with the output of `{command}`"

    name = application.name
    lines = [
        f"{writer} has no signing key yet, so {name} would refuse its messages: create the "
        f"bundle of {writer}, then {replace_step(name)}"
        for writer in application.writers_without_signing_keys()
    ]
    if application.list_public_signing_keys() != before:
        lines += [
            f"the signing key is new: before {name} uses it, {replace_step(reader)}"
            for reader in application.readers_with_bundles()
        ]
    return lines
