"""Key service that keeps CA keys in AWS KMS.

A key's name is its alias, which resolves only in the caller's account.
"""

from __future__ import annotations

import hashlib
import json
import time
from typing import Any

from cryptography.hazmat.primitives.serialization import load_der_public_key

from strongbox.custody import aws_kms
from strongbox.custody.aws_regions import partition_of_region
from strongbox.custody.mute_aws_logs import mute_aws_logging
from strongbox.pki.key_services.key_service_base import (
    POLICY,
    KeyInfo,
    KeyServiceError,
    KeyServiceUnavailableError,
    ca_key_name_prefix,
    make_key_missing_error,
)
from strongbox.pki.key_services.settings_model import KeyServiceSettings
from strongbox.pki.private_keys import KeyType

_TAG = "strongbox-ca-key"
_LONGEST_MESSAGE = 4096  # bytes
_PROPAGATION_S = 330  # AWS takes up to five minutes to authorize by a new key's tag
_NOT_FOUND, _DENIED = "NotFoundException", "AccessDeniedException"
_FIXES = {
    _DENIED: POLICY,
    "ThrottlingException": "run again later",
    "DisabledException": "enable the key",
    "KMSInvalidStateException": "cancel the key's deletion, and enable it",
}
_STATES = {
    "Disabled": "is disabled: enable it",
    "PendingDeletion": "is pending deletion: cancel that, and enable it",
}


class AwsKmsKeyService:
    """The `KeyService` that creates CA keys in AWS KMS and signs with them."""

    has_one_role = False

    def __init__(self, settings: KeyServiceSettings) -> None:
        self._region, self._endpoint = settings.aws_kms, settings.endpoint
        self._new_until: dict[str, float] = {}  # by key name: until when to retry

    def __str__(self) -> str:
        return f"AWS KMS in {self._region}"

    def find(self, name: str) -> KeyInfo | None:
        response = self._call_kms("describe_key", name, KeyId=f"alias/{name}")
        if response is None:
            return None
        key = response["KeyMetadata"]
        exposure = ("was imported",) if key.get("Origin") == "EXTERNAL" else ()
        unusable = _STATES.get(key.get("KeyState"), "")
        if unusable or key.get("KeyUsage") != "SIGN_VERIFY":
            return KeyInfo(None, exposure, unusable)
        public = self._call_kms("get_public_key", name, KeyId=key["Arn"])
        return KeyInfo(load_der_public_key(public["PublicKey"]) if public else None, exposure)

    def names(self, prefix: str) -> list[str]:
        aliases, request = [], dict[str, str]()
        while True:
            page = self._call_kms("list_aliases", f"{prefix}*", **request)
            aliases += [item["AliasName"].removeprefix("alias/") for item in page["Aliases"]]
            if not page.get("Truncated"):
                break
            request = {"Marker": page["NextMarker"]}
        infos = {name: self.find(name) for name in aliases if name.startswith(prefix)}
        return [
            name
            for name, info in infos.items()
            if info and info.unusable != _STATES["PendingDeletion"]
        ]

    def create(self, name: str, key_type: KeyType) -> None:
        key = self._call_kms(
            "create_key",
            name,
            KeyUsage="SIGN_VERIFY",
            Origin="AWS_KMS",
            MultiRegion=False,
            KeySpec="RSA_3072" if key_type is KeyType.RSA_3072 else "ECC_NIST_P256",
            Description=name,
            Tags=[{"TagKey": _TAG, "TagValue": name}],
        )["KeyMetadata"]
        self._new_until[name] = time.monotonic() + _PROPAGATION_S
        try:
            alias = {"AliasName": f"alias/{name}", "TargetKeyId": key["KeyId"]}
            if self._call_kms("create_alias", name, **alias) is None:
                raise KeyServiceUnavailableError(
                    f"{self} does not find the new key {name}: run again"
                )
        except KeyServiceError as error:
            raise type(error)(f"{error}. The key {key['Arn']} stays unused: delete it") from None

    def sign(self, name: str, data: bytes, is_rsa: bool) -> bytes:
        fits = len(data) <= _LONGEST_MESSAGE
        response = self._call_kms(
            "sign",
            name,
            KeyId=f"alias/{name}",
            MessageType="RAW" if fits else "DIGEST",
            Message=data if fits else hashlib.sha256(data).digest(),
            SigningAlgorithm="RSASSA_PKCS1_V1_5_SHA_256" if is_rsa else "ECDSA_SHA_256",
        )
        if response is None:
            raise make_key_missing_error(self, name)
        return bytes(response["Signature"])

    def destroy_command(self, name: str, unfinished: bool = False) -> str:
        where = f"--region {self._region}"
        delete = f"aws kms schedule-key-deletion {where} --key-id"
        if unfinished:  # it may lack its alias, and a repeated request can have created two
            return (
                f"for key in $(aws resourcegroupstaggingapi get-resources {where} "
                f"--resource-type-filters kms --tag-filters Key={_TAG},Values={name} "
                "--query 'ResourceTagMappingList[].ResourceARN' --output text); "
                f'do {delete} "${{key##*/}}"; done'
            )
        return (
            f'{delete} "$(aws kms describe-key {where} --key-id alias/{name} '
            '--query KeyMetadata.KeyId --output text)"'
        )

    def policy(self, cluster: str) -> str:
        names = f"{ca_key_name_prefix(cluster)}*"
        arn = f"arn:{partition_of_region(self._region)}:kms:{self._region}:*"

        def allow(actions: str, resource: str, condition: dict[str, Any]) -> dict[str, Any]:
            listed = [f"kms:{action}" for action in actions.split()]
            limits = {"Condition": condition} if condition else {}
            return {"Effect": "Allow", "Action": listed, "Resource": resource, **limits}

        own = {f"aws:ResourceTag/{_TAG}": names}
        tags = {
            "StringLike": {f"aws:RequestTag/{_TAG}": names},
            "ForAllValues:StringEquals": {"aws:TagKeys": [_TAG]},
        }
        generated = {
            "StringEquals": {"kms:KeyOrigin": "AWS_KMS", "kms:KeyUsage": "SIGN_VERIFY"},
            "Bool": {"kms:MultiRegion": "false"},
        }
        # The tag grants permission to sign, so it must not be possible to put it on an unrelated
        # key.
        unclaimed = {
            "StringLikeIfExists": own,
            "ForAllValues:StringLike": {"kms:ResourceAliases": [f"alias/{names}"]},
        }
        policies = {
            "sign": [allow("Sign", f"{arn}:key/*", {"StringLike": own})],
            "read": [
                allow("DescribeKey GetPublicKey", f"{arn}:key/*", {"StringLike": own}),
                allow("ListAliases", "*", {}),
            ],
            "create": [
                allow("CreateKey", "*", tags | generated),
                allow("TagResource", "*", tags | unclaimed),
                allow("CreateAlias", f"{arn}:alias/{names}", {}),
                allow("CreateAlias DescribeKey GetPublicKey", f"{arn}:key/*", {"StringLike": own}),
            ],
        }
        documents = {
            f"strongbox-{cluster}-ca-{use}": {"Version": "2012-10-17", "Statement": statements}
            for use, statements in policies.items()
        }
        return json.dumps(documents, indent=2)

    def _call_kms(self, operation: str, name: str, **request: Any) -> Any:
        """Call a KMS operation for the key *name*, and return the response, or None if the key does
        not exist.

        Retries while the permissions for a new key are still propagating.
        """
        from botocore.exceptions import ClientError

        while True:
            try:
                with mute_aws_logging():
                    client = aws_kms.get_kms_client(self._region, self._endpoint)
                    return getattr(client, operation)(**request)
            except ClientError as error:
                code = error.response.get("Error", {}).get("Code", "")
                status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
            # botocore also passes on arbitrary errors from credential files and programs.
            except Exception as error:
                raise KeyServiceUnavailableError(
                    f"{self} could not be asked ({type(error).__name__}): check the network and "
                    "your AWS credentials, then run again"
                ) from None
            if code in (_NOT_FOUND, _DENIED) and time.monotonic() < self._new_until.get(name, 0):
                time.sleep(2)
                continue
            if code == _NOT_FOUND:
                return None
            fix = _FIXES.get(code, "check your AWS credentials and CloudTrail, then run again")
            kind = KeyServiceError
            if status >= 500:
                kind, fix = KeyServiceUnavailableError, "run again later"
            action = operation.title().replace("_", "")
            raise kind(f"{self} refuses kms:{action} for the key {name} ({code}): {fix}")
