"""AWS KMS requests and error handling that the operator's machine and hosts share.

AWS's own error text is never passed on, because it may quote the request.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from typing import Any

from strongbox.custody import backend_support
from strongbox.custody.protocol import (
    Custody,
    CustodyAway,
    CustodyError,
    KeyContext,
    WrappedKey,
)

SCHEME = "aws-kms"

_TEMPORARY_ERROR_CODES = {
    "DependencyTimeoutException",
    "InternalFailure",
    "KMSInternalException",
    "KeyUnavailableException",
    "LimitExceededException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "ServiceUnavailable",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
}
EXPIRED = {"ExpiredToken", "ExpiredTokenException", "RequestExpired"}
UNKNOWN_CREDENTIALS = {
    "IncompleteSignature",
    "InvalidClientTokenId",
    "InvalidSignatureException",
    "MissingAuthenticationTokenException",
    "SignatureDoesNotMatch",
    "UnrecognizedClientException",
}


def format_kms_cli_options(key: str) -> str:
    """Return the ``--region`` and ``--key-id`` options that select a key in an `aws kms`
    command.
    """
    return f"--region {key.split(':')[3]} --key-id {key}"


def translate_kms_error(
    code: str, text: str, status: int, action: str, key: str, context: KeyContext
) -> CustodyError:
    """Convert an error response from KMS into a `CustodyError` that names the fix.

    :param code: AWS's error code.
    :param text: AWS's error message. It is only searched, never shown.
    :param action: the IAM action, such as ``kms:Decrypt``.
    :param key: the ARN of the KMS key.
    """
    what = f"{action} with KMS key {key} for the {context}"
    cli_options = format_kms_cli_options(key)
    if code in _TEMPORARY_ERROR_CODES or status == 429 or status >= 500:
        return CustodyAway(f"{what}: KMS is temporarily unavailable ({code}): run it again later")
    is_deleted = "pendingdeletion" in text.lower().replace(" ", "")
    if code == "KMSInvalidStateException" and not is_deleted:
        # A custom key store reports every failure with this code.
        return CustodyAway(
            f"{what}: the key is unavailable, or its key store is unreachable: check its state "
            f"(aws kms describe-key {cli_options}), then run it again"
        )
    if code in EXPIRED:
        return CustodyError(f"{what}: the AWS session has expired: log in again")
    if code in UNKNOWN_CREDENTIALS:
        return CustodyError(
            f"{what}: AWS does not accept the credentials ({code}): log in again, and check this "
            "machine's clock"
        )
    remedies = {
        "AccessDeniedException": (
            f"these AWS credentials may not use {action} on the key: compare the key policy "
            "with `strongbox custody policy -i INVENTORY` (strongbox help custody)"
        ),
        "DisabledException": f"the key is disabled: aws kms enable-key {cli_options}",
        "KMSInvalidStateException": (
            "the key is pending deletion, after which it unlocks no volume: immediately run aws "
            f"kms cancel-key-deletion {cli_options} && aws kms enable-key {cli_options}"
        ),
        "NotFoundException": (
            "there is no such key: correct custody_kms_key (if the key was deleted, use a printed "
            "recovery key)"
        ),
        "InvalidCiphertextException": (
            f"the ciphertext does not belong to the {context}, or is damaged: restore the key "
            "backup or the LUKS header (strongbox help volume-keys)"
        ),
        "IncorrectKeyException": (
            "it was wrapped under another KMS key: set custody_kms_key to that key"
        ),
        "InvalidKeyUsageException": "the key is not for encryption: it must be a symmetric key "
        "with usage ENCRYPT_DECRYPT",
    }
    remedies["AccessDenied"] = remedies["AccessDeniedException"]
    fallback = f"KMS refuses the request ({code}): look for the request in CloudTrail"
    return CustodyError(f"{what}: {remedies.get(code, fallback)}")


class KmsCustodyBase(Custody):
    """Base class that wraps and unwraps keys with AWS KMS. Subclasses send the requests.

    :param keys: ARNs of the KMS keys that may unwrap. The first one also wraps.
    """

    def __init__(self, keys: Sequence[str]) -> None:
        self._key, self._keys = keys[0], keys

    def wrap(self, key: bytes, context: KeyContext) -> WrappedKey:
        backend_support.check_key_length(key, context)
        sealed = self._call_kms("Encrypt", self._key, context, "CiphertextBlob", Plaintext=key)
        return WrappedKey(SCHEME, self._key, base64.b64encode(sealed).decode())

    def unwrap(self, wrapped: WrappedKey, context: KeyContext) -> bytes:
        backend_support.check_wrapping_scheme(wrapped, SCHEME, context)
        if wrapped.key_id not in self._keys:
            under = f"KMS key {wrapped.key_id}"
            raise backend_support.unknown_wrapping_key_error(
                context, under, "custody_kms_key", self._key
            )
        blob = backend_support.decode_ciphertext(wrapped, context)
        key = self._call_kms("Decrypt", wrapped.key_id, context, "Plaintext", CiphertextBlob=blob)
        return backend_support.check_key_length(key, context)

    def is_current(self, wrapped: WrappedKey) -> bool:
        return (wrapped.scheme, wrapped.key_id) == (SCHEME, self._key)

    def describe(self) -> str:
        return f"aws-kms: whoever the policy of {self._key} lets"

    def _call_kms(
        self, action: str, key: str, context: KeyContext, wanted: str, **given: bytes
    ) -> bytes:
        """Call a KMS action with a key and encryption context, and return the response field
        *wanted*.
        """
        # Without KeyId, KMS would use any key that the ciphertext names, even another account's.
        request = {"KeyId": key, "EncryptionContext": context.as_dict(), **given}
        response = self._send_kms_request(action, key, context, request)
        if response.get("KeyId") != key:
            raise CustodyError(
                f"kms:{action} with KMS key {key} for the {context} was answered with another "
                "key: check that custody_kms_endpoint points to AWS KMS"
            )
        return bytes(response[wanted])

    def _send_kms_request(
        self, action: str, key: str, context: KeyContext, request: Mapping[str, Any]
    ) -> Mapping[str, Any]:
        """Send one request to KMS and return its response.

        :raises CustodyError: if KMS refuses or does not respond.
        """
        raise NotImplementedError
