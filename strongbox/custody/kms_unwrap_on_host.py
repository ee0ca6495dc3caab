"""Lets a host unwrap its own LUKS keys with AWS KMS, using its EC2 instance role.

Hosts have no boto3, so this module signs and sends KMS requests with the standard library.
"""

from __future__ import annotations

import base64
import datetime
import hashlib
import hmac
import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from strongbox.custody import backend_support
from strongbox.custody.https import send_http_request
from strongbox.custody.kms_requests import KmsCustodyBase, translate_kms_error
from strongbox.custody.protocol import CustodyAway, CustodyError, KeyContext

_IMDS = "http://169.254.169.254"
_ROLES = "/latest/meta-data/iam/security-credentials/"
_ROLE = re.compile(r"[A-Za-z0-9+=,.@_-]{1,128}")
_NO_ROLE = (
    "this instance has no IAM role: attach an instance profile that may decrypt with "
    "custody_kms_key (strongbox help boot-unlock)"
)


@dataclass(frozen=True)
class AwsCredentials:
    access_key: str
    secret_key: str = field(repr=False)
    session_token: str = field(repr=False)


def fetch_instance_credentials(endpoint: str) -> AwsCredentials:
    """Return the credentials of this EC2 instance's IAM role, from the metadata service
    (IMDSv2).
    """

    def query_imds(method: str, path: str, headers: Mapping[str, str]) -> str:
        status, body = send_http_request(
            "the instance metadata service", "volumes_unlock_imds", method, endpoint + path, headers
        )
        if status == 404:
            raise CustodyError(_NO_ROLE)
        if status == 429 or status >= 500:
            raise CustodyAway(
                f"the instance metadata service is busy (HTTP {status}): if this lasts, look for "
                "programs on this host that query it too often"
            )
        text = body.decode("latin-1")
        if status != 200 or not text.isascii() or (method == "PUT" and not text.isprintable()):
            raise CustodyAway(
                f"the instance metadata service answers HTTP {status} to {method} "
                f"{endpoint}{path}: enable IMDSv2 for this EC2 instance, or set "
                "volumes_unlock_imds to the service's URL (strongbox help boot-unlock)"
            )
        return text

    token = query_imds("PUT", "/latest/api/token", {"X-aws-ec2-metadata-token-ttl-seconds": "300"})
    headers = {"X-aws-ec2-metadata-token": token}
    role = query_imds("GET", _ROLES, headers).split("\n")[0]
    if not _ROLE.fullmatch(role):
        raise CustodyError(_NO_ROLE)
    try:
        data = json.loads(query_imds("GET", _ROLES + role, headers))
        return AwsCredentials(
            *(str(data[key]) for key in ("AccessKeyId", "SecretAccessKey", "Token"))
        )
    except (KeyError, TypeError, ValueError):
        raise CustodyAway(
            f"the instance metadata service gives no credentials for role {role}: check that the "
            "role exists and trusts ec2.amazonaws.com"
        ) from None


def sign_kms_request(
    credentials: AwsCredentials,
    region: str,
    url: str,
    headers: Mapping[str, str],
    body: bytes,
    now: datetime.datetime,
) -> dict[str, str]:
    """Return the headers for a POST of *body* to KMS, signed with AWS Signature Version 4.

    :param headers: the headers to sign, with lower-case names and without ``host``.
    :param now: in UTC.
    """
    stamp = now.strftime("%Y%m%dT%H%M%SZ")
    scope = f"{stamp[:8]}/{region}/kms/aws4_request"
    parts = urlsplit(url)
    signed = dict(headers) | {"host": parts.netloc, "x-amz-date": stamp}
    if credentials.session_token:
        signed["x-amz-security-token"] = credentials.session_token
    names = ";".join(sorted(signed))
    lines = [f"{name}:{' '.join(signed[name].split())}" for name in sorted(signed)]
    # The empty strings are the query string and the end of the headers.
    canonical = ["POST", parts.path or "/", "", *lines, "", names, hashlib.sha256(body).hexdigest()]
    digest = hashlib.sha256("\n".join(canonical).encode()).hexdigest()
    key = f"AWS4{credentials.secret_key}".encode()
    for part in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{digest}"):
        key = hmac.digest(key, part.encode(), "sha256")
    signed["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={credentials.access_key}/{scope}, "
        f"SignedHeaders={names}, Signature={key.hex()}"
    )
    return signed


class HostKmsCustody(KmsCustodyBase):
    """Unwraps keys with AWS KMS on a host, using its instance role. It cannot wrap.

    :param endpoints: the KMS URLs for each key, tried in order.
    :param imds: the URL of the instance metadata service.
    """

    def __init__(
        self, keys: Sequence[str], endpoints: Mapping[str, Sequence[str]], imds: str
    ) -> None:
        super().__init__(keys)
        self._endpoints, self._imds = endpoints, imds

    def _send_kms_request(
        self, action: str, key: str, context: KeyContext, request: Mapping[str, Any]
    ) -> Mapping[str, Any]:
        body = json.dumps(request, default=lambda data: base64.b64encode(data).decode()).encode()
        status, content = self._post_signed_request(action, key, body)
        response: Any = None
        with suppress(ValueError):
            response = json.loads(content)
        if not isinstance(response, dict):
            raise CustodyAway(
                f"KMS at {' or '.join(self._endpoints[key])} answers HTTP {status} without a valid "
                "JSON body: check that custody_kms_endpoint points to AWS KMS, and that no proxy "
                "intercepts the request"
            )
        if status != 200:
            code = re.sub(r"[^A-Za-z]", "", str(response.get("__type", "")).rpartition("#")[2])
            message = str(response.get("message", response.get("Message", "")))
            raise translate_kms_error(code, message, status, f"kms:{action}", key, context)
        return response | {"Plaintext": base64.b64decode(str(response.get("Plaintext", "")))}

    def _post_signed_request(self, action: str, key: str, body: bytes) -> tuple[int, bytes]:
        credentials, tls = (
            fetch_instance_credentials(self._imds),
            backend_support.make_key_service_tls_context("", "the system"),
        )
        headers = {
            "content-type": "application/x-amz-json-1.1", "x-amz-target": f"TrentService.{action}"
        }  # fmt: skip
        last_error = None
        for url in self._endpoints[key]:
            now = datetime.datetime.now(datetime.timezone.utc)
            signed = sign_kms_request(credentials, key.split(":")[3], url, headers, body, now)
            try:
                return send_http_request(
                    "KMS", "custody_kms_endpoint", "POST", url, signed, body, tls
                )
            except CustodyAway as error:
                last_error = error
        assert last_error is not None
        raise last_error


def _endpoint_from_legacy_settings(settings: Mapping[str, Any], key: str) -> str:
    """Return the KMS endpoint for a key, from settings that an earlier release wrote.

    Those settings have an endpoint only for the first key's region, or none.
    """
    _, partition, _, region, *_ = key.split(":")
    if region == settings["kms_keys"][0].split(":")[3] and settings.get("kms_endpoint"):
        return str(settings["kms_endpoint"])
    return f"https://kms.{region}.amazonaws.com{'.cn' if partition == 'aws-cn' else ''}"


def at_boot(settings: Mapping[str, Any], _identity: str) -> HostKmsCustody:
    """Create the AWS KMS client with which a host unwraps its own LUKS keys at boot.

    It needs no credential file: AWS authenticates the host by its instance role.
    """
    keys = settings["kms_keys"]
    endpoints = settings.get("kms_endpoints") or {
        key: [_endpoint_from_legacy_settings(settings, key)] for key in keys
    }
    for url in (url for urls in endpoints.values() for url in urls):
        parts = urlsplit(url)
        if parts.scheme != "https" and parts.hostname not in ("127.0.0.1", "localhost"):
            raise CustodyError(
                f"the KMS endpoint {url} does not use HTTPS, so the key would be sent "
                "unencrypted: set custody_kms_endpoint to an https:// URL and run `strongbox run "
                "site`"
            )
    return HostKmsCustody(keys, endpoints, settings.get("imds_endpoint") or _IMDS)
