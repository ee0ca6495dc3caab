"""The package's public exceptions. No message contains a key or a record's content."""

from __future__ import annotations


class StrongboxError(Exception):
    """The base class of this library's exceptions, except for `StoppedError`."""


class SettingsError(StrongboxError, ValueError):
    """A setting is missing or invalid. The message is one line with the fix."""


class DecryptionError(StrongboxError):
    """A record was refused: it is not encrypted, was modified, or the settings do not accept it.

    Example::

        try:
            message = decryptor.decrypt(value, topic, partition, offset)
        except DecryptionError as error:
            logging.error("%s", error)  # and move the record to a dead-letter topic

    :param reason: the check that failed. ``clear``: the record is plaintext. ``topic``, ``domain``,
        ``key``, ``writer``, ``signature``, ``skipped``: the settings do not accept it. ``unwrap``:
        its key is disabled, or its data key damaged. ``version``, ``flags``: it has a newer format.
        ``malformed``, ``commitment``, ``content``: it was modified.
    :param why: the cause and the fix, in words.
    """

    def __init__(
        self,
        reason: str,
        why: str,
        topic: str = "",
        partition: int | None = None,
        offset: int | None = None,
    ) -> None:
        super().__init__(reason, why, topic, partition, offset)
        self.reason, self.why = reason, why
        self.topic, self.partition, self.offset = topic, partition, offset

    def of(self, topic: str, partition: int | None, offset: int | None) -> DecryptionError:
        """Return this error with the record's position added."""
        return DecryptionError(self.reason, self.why, topic, partition, offset)

    def __str__(self) -> str:
        position = _describe_position(self.topic, self.partition, self.offset)
        return f"{position}: refused ({self.reason}): {self.why}"


class KeyUnavailableError(StrongboxError):
    """A message was not encrypted, as the key service gave no data key. A retry may succeed."""


class StoppedError(BaseException):
    """Decryption cannot continue, although the record may be intact. Let it end the process.

    The age identity is wrong, the settings do not cover the topic, or `Decryptor.close` ended a
    wait for the key service. Like `KeyboardInterrupt`, this is not an `Exception`: a handler that
    skips bad records would skip good ones.
    """


def _describe_position(topic: str, partition: int | None, offset: int | None) -> str:
    position = f"topic {topic}" if topic else "a record"
    if partition is not None:
        position += f", partition {partition}"
    if offset is not None:
        position += f", offset {offset}"
    return position


def _name_topic(message: object, topic: str) -> str:
    """Complete the settings that a message names, such as ``strongbox.keys.TOPIC``."""
    return str(message).replace(".TOPIC", f".{topic}")
