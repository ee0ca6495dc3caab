"""Disables a message key in AWS KMS or Vault, so that its records cannot be decrypted.
Reversible.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from strongbox.custody import aws_kms
from strongbox.custody.mute_aws_logs import mute_aws_logging
from strongbox.custody.protocol import CustodyError
from strongbox.custody.vault.client import VaultError
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.messages.settings import MessagesSettings

_KEYS = "strongbox messages keys -i INVENTORY '*'"


class KeyDisableError(OperatorError):
    """A message key cannot be disabled. The one-line message names the fix."""


def make_message_key_disabler(
    settings: MessagesSettings, key: str, version: int, token_file: str
) -> ServedKey:
    """Look up a message key in AWS KMS or Vault, and return an object that can disable it.

    :param version: the last key version to disable, or 0 for all.
    """
    scheme, _, key_id = key.partition(":")
    if scheme == "age":
        raise KeyDisableError(
            f"{key} cannot be disabled, as its readers hold the age identities: once `{_KEYS}` "
            "shows it in no topic, delete every copy of those identities"
        )
    if scheme == "vault":
        return VaultKeyDisabler(settings, key_id, version, token_file)
    if version:
        raise KeyDisableError("AWS KMS disables all versions of a key together: omit VERSION")
    return KmsKeyDisabler(key_id, settings.aws_endpoint)


class KmsKeyDisabler:
    """Disables a message key in AWS KMS, with all its versions.

    :ivar newest: whether the version that currently encrypts is disabled too.
    """

    newest = True

    def __init__(self, arn: str, endpoint: str) -> None:
        self._arn, self._region = arn, aws_kms.region_from_arn(arn)
        with self._translate_errors("DescribeKey"):
            self._kms = aws_kms.get_kms_client(self._region, endpoint)
            self._found = self._kms.describe_key(KeyId=arn)["KeyMetadata"]
        state = self._found["KeyState"]
        if state not in {"Enabled", "Disabled"}:
            raise KeyDisableError(
                f"{arn} cannot be disabled, as it is in state {state}: only an enabled key can; "
                f"check it with `aws kms describe-key --region {self._region} --key-id {arn}`"
            )

    def disables_version(self, version: str) -> bool:
        """Return whether `disable` affects the given key version: always, with KMS."""
        return True

    def disable(self) -> list[str]:
        """Disable the key, and return notes for the operator, one per line."""
        with self._translate_errors("DisableKey"):
            self._kms.disable_key(KeyId=self._found["KeyId"])
        related = self._found.get("MultiRegionConfiguration", {})
        others = [related.get("PrimaryKey", {}), *related.get("ReplicaKeys", [])]
        return [
            "the change may take a few minutes to propagate in AWS",
            *(
                f"the same key in another region can still decrypt the records: {other['Arn']}"
                for other in others
                if other.get("Arn", self._arn) != self._arn
            ),
            f"to undo it: aws kms enable-key --region {self._region} --key-id {self._arn}",
        ]

    @contextmanager
    def _translate_errors(self, action: str) -> Iterator[None]:
        """Re-raise errors from a KMS request as `KeyDisableError`, with the AWS libraries' logging
        muted.
        """
        from botocore.exceptions import ClientError

        remedies = {
            "AccessDeniedException": (
                f"use credentials of the key's AWS account that may call kms:{action} on this key"
            ),
            "NotFoundException": (
                "there is no such key: check the key's name against messages_topics"
            ),
        }
        try:
            with mute_aws_logging():
                yield
        except Exception as error:  # credential providers raise errors of their own
            code = type(error).__name__
            if isinstance(error, ClientError):
                code = str(error.response.get("Error", {}).get("Code", ""))
            remedy = remedies.get(code, "check the credentials, the network and the key's state")
            raise KeyDisableError(f"kms:{action} with {self._arn}: {code}: {remedy}") from None


class VaultKeyDisabler:
    """Disables a Vault transit key up to a version, by raising its ``min_decryption_version``."""

    def __init__(
        self, settings: MessagesSettings, key_id: str, version: int, token_file: str
    ) -> None:
        mount, _, name = key_id.rpartition("/")
        connection = settings.operator_connection(token_file)
        self._path = connection.namespaced(f"{mount}/keys/{name}")
        manual_steps = (
            f"once `{_KEYS}` shows no topic with the versions to disable, run "
            f"`vault write {self._path}/config min_decryption_version=OLDEST_VERSION_TO_KEEP`"
        )
        if not settings.vault_address:
            raise KeyDisableError(f"messages_vault_address is not set: set it, or, {manual_steps}")
        # A local Vault Agent on the applications' machines may not run on this machine.
        self._else = f"; or, {manual_steps}" if settings.vault_address.startswith("http:") else ""
        try:
            self._client = connection.make_client(
                "messages_vault_", alternative="name another file with --token-file"
            )
        except CustodyError as error:
            raise KeyDisableError(
                f"{error}. The file is needed on this machine too, at the same path as on the "
                "applications' machines"
            ) from None
        key_info = self._request_key_endpoint()
        self._latest, self._least = (
            int(key_info["latest_version"]),
            key_info["min_decryption_version"],
        )
        self._least_written = key_info["min_encryption_version"]
        if version > self._latest:
            raise KeyDisableError(
                f"{key_id} has no version {version}: the latest is {self._latest}; give that "
                "VERSION or an earlier one"
            )
        self._last = version or self._latest
        self.newest = self._last == self._latest

    def disables_version(self, version: str) -> bool:
        """Return whether `disable` affects the given key version. One that is not a number counts
        too.
        """
        return not version.isdecimal() or int(version) <= self._last

    def disable(self) -> list[str]:
        if self.newest:
            # Rotate first: Vault's newest key version cannot be disabled.
            self._request_key_endpoint("/rotate", {})
        min_version = str(max(self._last + 1, self._least))
        body = {"min_decryption_version": min_version}
        if self._least_written:
            body["min_encryption_version"] = str(max(int(min_version), self._least_written))
        self._request_key_endpoint("/config", body)
        return [f"to undo it: vault write {self._path}/config min_decryption_version={self._least}"]

    def _request_key_endpoint(
        self, what: str = "", body: dict[str, str] | None = None
    ) -> dict[str, Any]:
        try:
            return self._client.send_request(self._path + what, body)
        except VaultError as refusal:
            remedies = {
                403: (
                    "the token's policies deny access: use a Vault token that may read, rotate "
                    "and configure this key (--token-file)"
                ),
                404: "there is no such key: check the key's name against messages_topics",
            }
            reason = remedies.get(refusal.status, f"Vault refused the request ({refusal})")
            raise KeyDisableError(f"{self._path}{what}: {reason}") from None
        except CustodyError as error:
            raise KeyDisableError(f"{error}{self._else}") from None


ServedKey = KmsKeyDisabler | VaultKeyDisabler
