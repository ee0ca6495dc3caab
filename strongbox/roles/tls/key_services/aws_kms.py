"""CA keys in AWS KMS. A key's name is its alias, which resolves only in the caller's account."""

from __future__ import annotations

import hashlib
import json
import time
from typing import TYPE_CHECKING, Any

from cryptography.hazmat.primitives.serialization import load_der_public_key

from strongbox.roles.custody import aws_kms
from strongbox.roles.custody.quiet_logs import quiet
from strongbox.roles.tls.key_services.service import (
    POLICY,
    KeyInfo,
    KeyServiceAwayError,
    KeyServiceError,
    missing,
    name_prefix,
)
from strongbox.roles.tls.keys import KeyType

if TYPE_CHECKING:
    from strongbox.roles.tls.key_services.settings import KeyServiceSettings

_TAG = "strongbox-ca-key"
_LONGEST_MESSAGE = 4096  # bytes
_PROPAGATION_S = 330  # AWS takes up to five minutes to authorize by a new key's tag
_NOT_FOUND, _DENIED = "NotFoundException", "AccessDeniedException"
_FIXES = {
    _DENIED: POLICY,
    "DisabledException": "enable the key",
    "KMSInvalidStateException": "cancel the key's deletion, and enable it",
}


class AwsKms:
    def __init__(self, settings: KeyServiceSettings) -> None:
        self._region, self._endpoint = settings.aws_kms, settings.endpoint
        self._new_until = 0.0

    def __str__(self) -> str:
        return f"AWS KMS in {self._region}"

    def find(self, name: str) -> KeyInfo | None:
        found = self._ask("describe_key", KeyId=f"alias/{name}")
        if found is None:
            return None
        key = found["KeyMetadata"]
        public = self._ask("get_public_key", KeyId=key["Arn"])
        exposure = ("was imported",) if key.get("Origin") == "EXTERNAL" else ()
        return KeyInfo(load_der_public_key(public["PublicKey"]) if public else None, exposure)

    def create(self, name: str, key_type: KeyType) -> None:
        key = self._ask(
            "create_key", KeyUsage="SIGN_VERIFY", Description=name,
            KeySpec="RSA_3072" if key_type is KeyType.RSA_3072 else "ECC_NIST_P256",
            Tags=[{"TagKey": _TAG, "TagValue": name}],
        )["KeyMetadata"]  # fmt: skip
        self._new_until = time.monotonic() + _PROPAGATION_S
        try:
            self._ask("create_alias", AliasName=f"alias/{name}", TargetKeyId=key["KeyId"])
        except KeyServiceError as error:
            raise type(error)(f"{error}. The key {key['Arn']} stays unused: delete it") from None

    def sign(self, name: str, data: bytes, is_rsa: bool) -> bytes:
        fits = len(data) <= _LONGEST_MESSAGE
        found = self._ask(
            "sign", KeyId=f"alias/{name}", MessageType="RAW" if fits else "DIGEST",
            Message=data if fits else hashlib.sha256(data).digest(),
            SigningAlgorithm="RSASSA_PKCS1_V1_5_SHA_256" if is_rsa else "ECDSA_SHA_256",
        )  # fmt: skip
        if found is None:
            raise missing(self, name)
        return bytes(found["Signature"])

    def destroy_command(self, name: str) -> str:
        # By tag, which also finds a key whose run was killed before it got its alias.
        region = f"--region {self._region}"
        return (
            f'aws kms schedule-key-deletion {region} --key-id "$(aws resourcegroupstaggingapi '
            f"get-resources {region} --tag-filters Key={_TAG},Values={name} "
            "--query 'ResourceTagMappingList[0].ResourceARN' --output text)\""
        )

    def policy(self, cluster: str) -> str:
        names = f"{name_prefix(cluster)}*"
        partition = {"cn": "aws-cn", "us-gov": "aws-us-gov"}.get(self._region.rsplit("-", 2)[0])
        arn = f"arn:{partition or 'aws'}:kms:{self._region}:*"

        def allow(actions: str, resource: str, tag: str = "") -> dict[str, Any]:
            listed = [f"kms:{action}" for action in actions.split()]
            condition = {"Condition": {"StringLike": {f"aws:{tag}/{_TAG}": names}}} if tag else {}
            return {"Effect": "Allow", "Action": listed, "Resource": resource, **condition}

        policies = {
            "sign": [allow("Sign", f"{arn}:key/*", "ResourceTag")],
            "read": [allow("DescribeKey GetPublicKey", f"{arn}:key/*", "ResourceTag")],
            "create": [
                allow("CreateKey TagResource", "*", "RequestTag"),
                allow("CreateAlias", f"{arn}:alias/{names}"),
                allow("CreateAlias DescribeKey GetPublicKey", f"{arn}:key/*", "ResourceTag"),
            ],
        }
        documents = {
            f"strongbox-{cluster}-ca-{use}": {"Version": "2012-10-17", "Statement": statements}
            for use, statements in policies.items()
        }
        return json.dumps(documents, indent=2)

    def _ask(self, operation: str, **request: Any) -> Any:
        """Return the answer of KMS, or None if the key does not exist."""
        from botocore.exceptions import ClientError

        while True:
            try:
                with quiet():
                    client = aws_kms.client(self._region, self._endpoint)
                    return getattr(client, operation)(**request)
            except ClientError as error:
                code = error.response.get("Error", {}).get("Code", "")
                status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
            # Credentials come from files and programs too, whose errors botocore lets through.
            except Exception as error:
                raise KeyServiceAwayError(
                    f"{self} could not be asked ({type(error).__name__}): check the network and "
                    "your AWS credentials, then run again"
                ) from None
            if code in (_NOT_FOUND, _DENIED) and time.monotonic() < self._new_until:
                time.sleep(2)
                continue
            if code == _NOT_FOUND:
                return None
            fix = _FIXES.get(code, "check your AWS credentials and CloudTrail, then run again")
            kind = KeyServiceAwayError if status >= 500 else KeyServiceError
            key = request.get("KeyId", "a new key")
            raise kind(f"{self} refuses {operation} for {key} ({code}): {fix}")
