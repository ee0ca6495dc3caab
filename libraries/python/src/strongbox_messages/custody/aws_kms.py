"""The key provider ``aws-kms``: KMS generates and unwraps data keys for one domain and topic.

Both are in the encryption context, so key policies can name them, and CloudTrail logs them.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from os import getenv
from threading import Lock, local
from typing import TYPE_CHECKING

from boto3.session import Session
from botocore import exceptions as failures
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.session import get_session

from strongbox_messages import forks
from strongbox_messages.custody.protocol import (
    DamagedError,
    DataKey,
    DeniedError,
    DisabledError,
    KeyProviderError,
    UnavailableError,
)
from strongbox_messages.session import DATA_KEY
from strongbox_messages.session_header import SessionHeader

if TYPE_CHECKING:
    from mypy_boto3_kms import KMSClient

_OPTIONS = Config(
    connect_timeout=5,
    read_timeout=10,
    retries={"mode": "standard", "total_max_attempts": 3},
    # Ignore AWS_ENDPOINT_URL: only the settings choose the endpoint.
    ignore_configured_endpoint_urls=True,  # type: ignore[call-arg]
)
_MAX_BLOB_BYTES = 6144  # bytes; KMS reports a longer one like a malformed request
_UNAVAILABLE = {
    "DependencyTimeoutException",
    "KMSInternalException",
    "KeyUnavailableException",
    "LimitExceededException",
    "MalformedHttpRequestException",
    "RequestAbortedException",
    "RequestLimitExceeded",
    "RequestTimeout",
    "RequestTimeoutException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
}
_CREDENTIALS = {
    "ExpiredToken",
    "ExpiredTokenException",
    "IncompleteSignature",
    "InvalidClientTokenId",
    "InvalidSignatureException",
    "MissingAuthenticationToken",
    "MissingAuthenticationTokenException",
    "OptInRequired",
    "RequestExpired",
    "SignatureDoesNotMatch",
    "UnrecognizedClientException",
}


class AwsKms:
    """Generates and unwraps data keys with AWS KMS.

    :param endpoint: URL, or empty for the region's own.
    """

    def __init__(self, endpoint: str = "") -> None:
        self._endpoint = endpoint
        self._lock = Lock()
        self._clients: dict[str, KMSClient] = {}
        forks.watch(self)

    def after_fork(self) -> None:
        # Drop the connections, which belong to the parent process.
        self._lock, self._clients = Lock(), {}

    def new_key(self, key_id: str, domain: str, topic: str) -> DataKey:
        with self._request("kms:GenerateDataKey", key_id) as kms:
            answer = kms.generate_data_key(
                KeyId=key_id, NumberOfBytes=DATA_KEY, EncryptionContext=_context(domain, topic)
            )
            version = str(answer.get("KeyMaterialId", ""))
            made = DataKey(answer["Plaintext"], version, answer["CiphertextBlob"])
            _check(answer["KeyId"], key_id)
            if len(made.key) != DATA_KEY:
                raise _unexpected_response_error("kms:GenerateDataKey", key_id)
        return made

    def unwrap(self, header: SessionHeader) -> bytes:
        if len(header.wrapped) > _MAX_BLOB_BYTES:
            raise _damaged_key_error(f"kms:Decrypt with {header.key_id}")
        with self._request("kms:Decrypt", header.key_id) as kms:
            answer = kms.decrypt(
                KeyId=header.key_id,
                CiphertextBlob=header.wrapped,
                EncryptionContext=_context(header.domain, header.topic),
            )
            _check(answer["KeyId"], header.key_id)
            return answer["Plaintext"]

    @contextmanager
    def _request(self, action: str, arn: str) -> Iterator[KMSClient]:
        _quiet.on = True
        try:
            yield self._client(arn.split(":")[3])
        except ClientError as error:
            if f"kms:{error.operation_name}" != action:  # the credential provider refused, not KMS
                raise _no_credentials(error.operation_name, action, arn) from None
            raise _refusal(error, action, arn) from None
        except BotoCoreError as error:
            raise _failure(error, action, arn) from None
        except KeyError:
            raise _unexpected_response_error(action, arn) from None
        except KeyProviderError:
            raise
        except Exception as error:
            # botocore propagates errors from credential files and programs.
            raise _no_credentials(type(error).__name__, action, arn) from None
        finally:
            _quiet.on = False

    def _client(self, region: str) -> KMSClient:
        with self._lock:
            if region not in self._clients:
                session = get_session()
                # Older versions of botocore verify no certificate if one of these is empty.
                bundle = session.get_config_variable("ca_bundle") or getenv("REQUESTS_CA_BUNDLE")
                self._clients[region] = Session(botocore_session=session).client(
                    "kms",
                    region_name=region,
                    endpoint_url=self._endpoint or None,
                    verify=bundle or True,
                    config=_OPTIONS,
                )
            return self._clients[region]


def _context(domain: str, topic: str) -> dict[str, str]:
    return {"strongbox:domain": domain, "strongbox:topic": topic}


def _check(returned_key: str, requested_key: str) -> None:
    if returned_key != requested_key:
        raise DeniedError(
            f"the response for KMS key {requested_key} names another key: "
            "check strongbox.aws.endpoint"
        )


def _damaged_key_error(what: str) -> DamagedError:
    return DamagedError(
        f"{what}: the record's data key is damaged, or was wrapped for another key, domain or topic"
    )


def _unexpected_response_error(action: str, arn: str) -> UnavailableError:
    return UnavailableError(
        f"{action} with {arn}: the response is not from AWS KMS: check strongbox.aws.endpoint"
    )


def _refusal(error: ClientError, action: str, arn: str) -> KeyProviderError:
    details = error.response.get("Error", {})
    code, text = str(details.get("Code", "")), str(details.get("Message", "")).lower()
    status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
    what = f"{action} with {arn}"
    that_key = f"--region {arn.split(':')[3]} --key-id {arn}"  # the CLI's region may differ
    if code in _UNAVAILABLE or status == 429 or status >= 500:
        return UnavailableError(f"{what}: KMS is temporarily unavailable ({code})")
    if code in _CREDENTIALS:
        return UnavailableError(f"{what}: AWS does not accept the credentials ({code}): renew them")
    if code == "NotFoundException":
        return DeniedError(
            f"{what}: there is no such key: correct strongbox.keys.TOPIC or strongbox.aws.endpoint"
        )
    if code in {"DisabledException", "KMSInvalidStateException"}:
        if "deletion" in text:
            return DisabledError(
                f"{what}: the key is pending deletion: aws kms cancel-key-deletion {that_key}"
            )
        if code == "DisabledException":
            return DisabledError(f"{what}: the key is disabled: aws kms enable-key {that_key}")
        if "disabled" in text or "not enabled" in text:
            return DisabledError(f"{what}: the key is disabled in its key store: enable it there")
        # KMS reports any failure of a custom key store with this code too.
        return UnavailableError(
            f"{what}: the key or its key store is unavailable: aws kms describe-key {that_key}"
        )
    if not code or code.isdigit():  # an HTTP status from a proxy, not an error of KMS
        return _unexpected_response_error(action, arn)
    if code in {"InvalidCiphertextException", "IncorrectKeyException"}:
        return _damaged_key_error(what)
    return DeniedError(
        f"{what}: KMS refuses the request ({code}): check the key's policy and state"
    )


def _no_credentials(failed: str, action: str, arn: str) -> UnavailableError:
    return UnavailableError(
        f"{action} with {arn}: there are no usable AWS credentials ({failed}): give the process "
        "an IAM role, or set AWS_PROFILE"
    )


def _failure(error: BotoCoreError, action: str, arn: str) -> KeyProviderError:
    hint = "check the network and strongbox.aws.endpoint"
    if isinstance(error, failures.NoCredentialsError | failures.CredentialRetrievalError):
        hint = (
            "there are no usable AWS credentials: give the process an IAM role, or set AWS_PROFILE"
        )
    return UnavailableError(f"{action} with {arn}: no answer ({type(error).__name__}): {hint}")


class _Quiet(local):
    on = False


_quiet = _Quiet()
# At DEBUG, botocore logs each response, including its data key.
logging.getLogger("botocore.parsers").addFilter(lambda record: not _quiet.on)
