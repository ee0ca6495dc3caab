"""Decides whether a confluent-kafka consumer's configuration could lose records."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from strongbox_messages.errors import SettingsError

_STORE, _RESET = "enable.auto.offset.store", "auto.offset.reset"
_NO_SHARE_CONSUMERS = (
    "share consumers are not supported, as brokers drop a record after five deliveries, also if "
    "only its key was unavailable"
)


def stores_offsets_itself(config: Mapping[str, Any]) -> bool:
    """Return whether the application has turned the automatic storage of offsets off."""
    return str(config.get(_STORE)).lower() in ("false", "f", "0")


def build_client_config(
    config: Mapping[str, Any], options: Mapping[str, Any], deserializer: object
) -> dict[str, Any]:
    """Return the configuration of the client inside a decrypting consumer.

    :param options: the consumer's keyword arguments, which override *config* as in the client.
    """
    _check_mapping(config)
    config = {**config, **options}
    _check_group_consumer(config)
    if given := [name for name in config if name.startswith("value.deserializer")]:
        raise SettingsError(
            f"{given[0]} would get ciphertext: remove it, and pass your own deserializer as the "
            "consumer's third argument"
        )
    # With `latest`, a restart before a partition's first commit skips the records that waited.
    return {_RESET: "earliest", **config, _STORE: False, "value.deserializer": deserializer}


def check_deserializer_config(config: Mapping[str, Any] | None) -> None:
    """Raise SettingsError unless a consumer with this configuration keeps an undecrypted record."""
    if config is None:
        raise SettingsError(
            "DecryptingDeserializer cannot see whether its consumer would lose records: use "
            "DecryptingConsumer(config, decryptor, inner), or pass the consumer's configuration "
            "as config="
        )
    _check_mapping(config)
    _check_group_consumer(config)
    # A share consumer cannot be created with this setting, so it also proves that this is none.
    if _RESET not in config:
        raise SettingsError(
            f"{_RESET} is missing, so a new group would skip the records that it could not decrypt "
            "before a restart: set it to earliest, or use DecryptingConsumer; "
            f"{_NO_SHARE_CONSUMERS}"
        )
    if not stores_offsets_itself(config):
        raise SettingsError(
            f"{_STORE} is not false, so the consumer would commit records that it could not "
            "decrypt: use DecryptingConsumer, or set it to false and call store_offsets(record) "
            "after processing"
        )


def _check_mapping(config: object) -> None:
    if not isinstance(config, Mapping):
        raise TypeError(
            f"config must be the consumer's configuration, a dict, not {type(config).__name__}"
        )


def _check_group_consumer(config: Mapping[str, Any]) -> None:
    if shared := [name for name in config if name.startswith("share.")]:
        raise SettingsError(
            f"{shared[0]}: {_NO_SHARE_CONSUMERS}: use DecryptingConsumer in a consumer group"
        )
