"""Custody ``aws-kms``: wraps keys under an AWS KMS key, which never leaves KMS.

A key's `KeyContext` is sent as the KMS encryption context. KMS therefore refuses to unwrap under
any other context, policies can restrict a host to its own keys, and CloudTrail shows which key was
requested.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from threading import RLock
from typing import TYPE_CHECKING, Any, ClassVar, Self

from pydantic import Field, model_validator

from strongbox.compliance.crypto_assets import AES_256_GCM, KeyAsset
from strongbox.custody.aws_regions import regional_kms_endpoint
from strongbox.custody.backend_base import (
    BootUnwrapConfig,
    CustodyBackendSettings,
    KeyServiceEndpoint,
    list_boot_unwrap_modules,
)
from strongbox.custody.key_inventory_entries import (
    FORMER_WRAPPING_KEY,
    InventoryKeyUse,
    make_key_service_key_entry,
)
from strongbox.custody.kms_requests import (
    SCHEME,
    KmsCustodyBase,
    format_kms_cli_options,
    translate_kms_error,
)
from strongbox.custody.mute_aws_logs import mute_aws_logging
from strongbox.custody.protocol import Custody, CustodyAway, CustodyError, KeyContext

if TYPE_CHECKING:
    from mypy_boto3_kms import KMSClient

ATTEMPTS = 3  # a few seconds apart at most; callers that can wait longer retry
_CONNECT_TIMEOUT, _READ_TIMEOUT = 5, 10  # seconds
ARN = re.compile(r"arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:key/[A-Za-z0-9-]+")
_ENDPOINT = re.compile(r"https://[a-z0-9.:-]+/?|http://(127\.0\.0\.1|localhost):[0-9]+/?")

# A credential helper may prompt the operator, and hosts are handled concurrently.
_client_lock = RLock()


class AwsKmsSettings(CustodyBackendSettings):
    """Settings for wrapping volume keys with AWS KMS: the KMS keys and endpoint."""

    KIND: ClassVar[str] = "aws-kms"
    SCHEME: ClassVar[str] = SCHEME
    NEEDS: ClassVar[Mapping[str, str]] = {"kms_key": "is required with custody_kind = 'aws-kms'"}
    KEEP: ClassVar[tuple[str, ...]] = ("kms_old_keys",)

    kms_key: str = Field(
        default="",
        description="With `aws-kms`: ARN of the AWS KMS key (arn:aws:kms:REGION:ACCOUNT:key/ID). "
        "An alias is not accepted, because it can be pointed at another key.",
    )
    kms_old_keys: tuple[str, ...] = Field(
        default=(),
        strict=False,
        description="ARNs of previous KMS keys, which are used only to unwrap. List the old key "
        "here when you change custody_kms_key.",
    )
    kms_endpoint: str = Field(
        default="",
        description="URL of a KMS endpoint to use instead of the regional one, such as a VPC "
        "endpoint. It applies to keys in the region of custody_kms_key.",
    )

    @model_validator(mode="after")
    def _validate_kms_settings(self) -> Self:
        self.check_setting_matches_pattern(
            "kms_key", ARN, "a key's ARN, arn:aws:kms:REGION:ACCOUNT:key/ID"
        )
        self.check_setting_matches_pattern(
            "kms_old_keys", ARN, "keys' ARNs, arn:aws:kms:REGION:ACCOUNT:key/ID"
        )
        self.check_setting_matches_pattern(
            "kms_endpoint", _ENDPOINT, "an https URL without path or credentials"
        )
        return self

    def create_key_wrapper(self) -> Custody:
        return AwsKmsCustody(self.kms_key, self.kms_endpoint, self.kms_old_keys)

    def list_endpoints(self) -> Iterator[KeyServiceEndpoint]:
        for arn in filter(None, (self.kms_key, *self.kms_old_keys)):
            region = region_from_arn(arn)
            is_own_region = not self.kms_key or region == region_from_arn(self.kms_key)
            name, url = f"AWS KMS in {region}", self.kms_endpoint if is_own_region else ""
            yield KeyServiceEndpoint(name, url, "IAM", url or name)

    def list_current_keys(self, use: InventoryKeyUse) -> Iterator[KeyAsset]:
        yield make_kms_key_entry(use, self.kms_key, self.kms_endpoint)

    def list_former_keys(self) -> Iterator[KeyAsset]:
        for arn in self.kms_old_keys:
            yield make_kms_key_entry(FORMER_WRAPPING_KEY, arn)

    def describe_host_revocation(self, cluster: str, host: str) -> str:
        return (
            f"delete its IAM role (by default strongbox-{host}), and remove that role from the "
            f"policy of {self.kms_key}"
        )

    def boot_unwrap_config(self, cluster: str, host: str, imds: str) -> BootUnwrapConfig | None:
        keys = [self.kms_key, *self.kms_old_keys]
        return BootUnwrapConfig(
            scheme=SCHEME,
            modules=list_boot_unwrap_modules("kms_unwrap_on_host", "kms_requests", "https"),
            settings={
                "kms_keys": keys,
                "kms_endpoints": {key: self._kms_endpoints_for_host(key, imds) for key in keys},
                "imds_endpoint": imds.rstrip("/"),
            },
            by_identity=False,
        )

    def _kms_endpoints_for_host(self, key: str, imds: str) -> list[str]:
        """Return the KMS endpoint URLs that a host tries for a key, in order."""
        region = region_from_arn(key)
        if self.kms_endpoint and region == region_from_arn(self.kms_key):
            return [self.kms_endpoint.rstrip("/")]
        # The regional endpoint has no IPv6 address, unless a VPC gives it one.
        dual = [regional_kms_endpoint(region, dual_stack=True)] if "[" in imds else []
        return [regional_kms_endpoint(region), *dual]


class AwsKmsCustody(KmsCustodyBase):
    """Wraps and unwraps keys with AWS KMS from the operator's machine, using boto3.

    :param key_arn: the full ARN of the KMS key, never an alias.
    :param endpoint: a URL, or empty for the regional endpoint.
    :param old_keys: ARNs of previous keys, which only unwrap.
    """

    def __init__(self, key_arn: str, endpoint: str = "", old_keys: Sequence[str] = ()) -> None:
        super().__init__((key_arn, *old_keys))
        self._endpoint = endpoint

    def __repr__(self) -> str:
        return f"AwsKmsCustody({self._key})"

    def _send_kms_request(
        self, action: str, key: str, context: KeyContext, request: Mapping[str, Any]
    ) -> Mapping[str, Any]:
        with mute_aws_logging():
            try:
                call = getattr(self._kms_client_for_region(region_from_arn(key)), action.lower())
                response: Mapping[str, Any] = call(**request)
                return response
            # botocore passes on any error from a credentials file or helper program.
            except Exception as error:
                raise translate_boto_error(error, f"kms:{action}", key, context) from None

    def _kms_client_for_region(self, region: str) -> KMSClient:
        """Return the boto3 KMS client for a region. The custom endpoint applies only to the key's
        region.
        """
        own_region = not self._key or region == region_from_arn(self._key)
        with _client_lock:
            return get_kms_client(region, self._endpoint if own_region else "")


@cache  # creating a client is as slow as importing boto3
def get_kms_client(region: str, endpoint: str) -> KMSClient:
    """Return a cached boto3 KMS client for a region.

    :param endpoint: a URL, or empty for the regional endpoint.
    """
    # Importing boto3 takes half a second, and most runs do not need it.
    import boto3
    from botocore.config import Config

    config = Config(
        connect_timeout=_CONNECT_TIMEOUT,
        read_timeout=_READ_TIMEOUT,
        retries={"mode": "standard", "total_max_attempts": ATTEMPTS},
        # Never send keys to an endpoint that AWS_ENDPOINT_URL names.
        ignore_configured_endpoint_urls=True,  # type: ignore[call-arg]
    )
    return boto3.session.Session().client(
        "kms", region_name=region, endpoint_url=endpoint or None, config=config
    )


def translate_boto_error(
    error: Exception, action: str, key: str, context: KeyContext
) -> CustodyError:
    """Convert an exception from a boto3 KMS call into a `CustodyError` that names the fix.

    :param action: the IAM action, such as ``kms:Decrypt``.
    :param key: the ARN of the KMS key.
    """
    from botocore import exceptions as failures

    operation = getattr(error, "operation_name", type(error).__name__)
    # A ClientError may come from the credential provider instead of KMS.
    if isinstance(error, failures.ClientError) and f"kms:{operation}" == action:
        details = error.response.get("Error", {})
        code, text = str(details.get("Code", "")), str(details.get("Message", ""))
        status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
        return translate_kms_error(code, text, status, action, key, context)
    subject = f"{action} with KMS key {key} for the {context}"
    if isinstance(error, failures.SSLError):
        return CustodyError(
            f"{subject}: the certificate of the KMS endpoint is not trusted: check "
            "custody_kms_endpoint, and AWS_CA_BUNDLE for a proxy that intercepts TLS"
        )
    if isinstance(error, failures.HTTPClientError | failures.ConnectionError):
        return CustodyAway(
            f"{subject}: KMS does not answer ({type(error).__name__}): check the network and "
            "custody_kms_endpoint, then run it again"
        )
    return CustodyError(
        f"{subject}: boto3 could not send the request ({operation}). If you have no valid AWS "
        "credentials, log in, set AWS_PROFILE, or run this on a machine with an IAM role"
    )


def region_from_arn(arn: str) -> str:
    return arn.split(":")[3]


def make_kms_key_entry(use: InventoryKeyUse, arn: str, endpoint: str = "") -> KeyAsset:
    def fetch_key_date(key: KeyAsset) -> KeyAsset:
        return replace(key, created=_fetch_kms_key_date(arn, endpoint))

    rotation = f"aws kms rotate-key-on-demand {format_kms_cli_options(arn)}"
    return replace(
        make_key_service_key_entry(use, arn, "AWS KMS", rotation, fetch_key_date),
        algorithm=AES_256_GCM,
    )


def _fetch_kms_key_date(arn: str, endpoint: str) -> datetime.date:
    """Return the date of a KMS key's latest rotation, or of its creation if it was never
    rotated.
    """
    from botocore.exceptions import ClientError

    try:
        with mute_aws_logging():
            kms = get_kms_client(region_from_arn(arn), endpoint)
            metadata = kms.describe_key(KeyId=arn)["KeyMetadata"]
            pages = kms.get_paginator("list_key_rotations").paginate(KeyId=arn)
            rotations = [
                rotation.get("RotationDate") for page in pages for rotation in page["Rotations"]
            ]
    except Exception as error:  # credential providers raise errors of their own
        code = type(error).__name__
        if isinstance(error, ClientError):
            code = str(error.response.get("Error", {}).get("Code", ""))
        raise CustodyError(
            f"AWS KMS did not return its rotations ({code}): check the network, and use "
            "credentials that the key policy allows kms:DescribeKey and kms:ListKeyRotations"
        ) from None
    if dates := [date for date in rotations if date]:
        return max(dates).astimezone(datetime.UTC).date()
    is_replica = metadata.get("MultiRegionConfiguration", {}).get("MultiRegionKeyType") == "REPLICA"
    if is_replica or metadata.get("Origin") in ("EXTERNAL", "EXTERNAL_KEY_STORE"):
        raise CustodyError(
            "its key material was imported or replicated, so it may be older than the KMS key: "
            "rotate the key"
        )
    return metadata["CreationDate"].astimezone(datetime.UTC).date()


#: A cached `make_kms_key_entry`, so that a key that all hosts use is queried once per run.
shared_kms_key = cache(make_kms_key_entry)
