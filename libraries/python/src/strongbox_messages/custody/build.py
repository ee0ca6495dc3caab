"""Creates the key providers that the settings need, and imports only their libraries."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from strongbox_messages.custody.approle import AppRole
from strongbox_messages.custody.protocol import KeyProvider
from strongbox_messages.errors import SettingsError
from strongbox_messages.settings import Key, Settings


def for_writing(settings: Settings, keys: Iterable[Key]) -> dict[str, KeyProvider]:
    """Return a writer's provider for each scheme among the keys.

    :raises SettingsError: when a provider's library or setting is missing.
    """
    return {scheme: _provider(scheme, settings, False) for scheme in _schemes(keys)}


def for_reading(settings: Settings, keys: Iterable[Key]) -> dict[str, KeyProvider]:
    """Return a reader's provider for each scheme among the keys.

    :raises SettingsError: when a provider's library or setting is missing.
    """
    schemes = _schemes(keys)
    if "age" in schemes and not settings.age_identity_file:
        raise SettingsError(
            "strongbox.age.identity.file is missing: a reader needs it for topics with an age key"
        )
    return {scheme: _provider(scheme, settings, True) for scheme in schemes}


def _schemes(keys: Iterable[Key]) -> set[str]:
    return {key.scheme for key in keys}


def _provider(scheme: str, settings: Settings, reading: bool) -> KeyProvider:
    try:
        if scheme == "age":
            from strongbox_messages.custody.age import Age

            return Age(settings.recipients, settings.age_identity_file if reading else None)
        if scheme == "aws-kms":
            from strongbox_messages.custody.aws_kms import AwsKms

            return AwsKms(settings.aws_endpoint)
    except ModuleNotFoundError as error:
        raise SettingsError(
            f"the key provider {scheme} needs {error.name}: pip install {error.name}"
        ) from None
    from strongbox_messages.custody.vault import Vault

    if not settings.vault_address:
        raise SettingsError("strongbox.vault.address is missing: topics with a Vault key need it")
    return Vault(
        settings.vault_address,
        _vault_login(settings),
        settings.vault_ca_file,
        settings.vault_namespace,
    )


def _vault_login(settings: Settings) -> Path | AppRole:
    role_id, secret_id_file = settings.vault_role_id, settings.vault_secret_id_file
    if role_id and secret_id_file and not settings.vault_token_file:
        return AppRole(role_id, secret_id_file, settings.vault_approle)
    if role_id or secret_id_file:
        raise SettingsError(
            "strongbox.vault.role.id and strongbox.vault.secret.id.file: set both to log in with "
            "AppRole, or only strongbox.vault.token.file to use a token"
        )
    if not settings.vault_token_file:
        raise SettingsError(
            "strongbox.vault.token.file is missing: topics with a Vault key need it"
        )
    return settings.vault_token_file
