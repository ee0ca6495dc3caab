"""Tests of the AWS KMS key provider, with moto and with KMS's documented error responses."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import boto3
import pytest
from conftest import Properties, in_child
from moto.server import ThreadedMotoServer
from servers import serving

from strongbox_messages import Decryptor, Encryptor
from strongbox_messages.custody.aws_kms import AwsKms
from strongbox_messages.custody.protocol import (
    DamagedError,
    DeniedError,
    DisabledError,
    KeyProviderError,
    UnavailableError,
)
from strongbox_messages.session_header import SessionHeader

ARN = "arn:aws:kms:eu-central-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    server = ThreadedMotoServer("127.0.0.1", port=0, verbose=False)
    server.start()
    host, port = server.get_host_and_port()
    yield f"http://{host}:{port}"
    server.stop()


@pytest.fixture
def arn(endpoint: str) -> str:
    kms = boto3.client("kms", endpoint_url=endpoint, region_name="eu-central-1")
    return str(kms.create_key()["KeyMetadata"]["Arn"])


@dataclass
class Scripted:
    """Gives every request the same response. Shared, as a client is slow to create."""

    answer: tuple[int, Any] = (200, {})
    asked: list[Any] = field(default_factory=list)
    kms: AwsKms = field(default_factory=AwsKms)

    def __call__(self, path: str, headers: dict[str, str], body: Any) -> tuple[int, Any]:
        self.asked.append(body)
        return self.answer


@pytest.fixture(scope="module")
def one_server() -> Iterator[Scripted]:
    made = Scripted()
    with serving(made) as address:
        made.kms = AwsKms(address)
        yield made


@pytest.fixture
def scripted(one_server: Scripted, monkeypatch: pytest.MonkeyPatch) -> Scripted:
    monkeypatch.setattr("botocore.endpoint.time.sleep", lambda _: None)  # between its retries
    one_server.asked.clear()
    return one_server


def _head(arn: str, wrapped: bytes) -> SessionHeader:
    return SessionHeader(b"", "production", "orders", "", "aws-kms", arn, "", wrapped)


def test_message_round_trips_with_a_kms_key(
    endpoint: str, arn: str, properties: Properties
) -> None:
    properties |= {
        "strongbox.keys.orders": f"aws-kms:{arn}",
        "strongbox.aws.endpoint": endpoint,
    }
    value = Encryptor(properties).encrypt(b"hello", "orders")
    assert Decryptor(properties).decrypt(value, "orders") == b"hello"


def test_wrapped_key_is_bound_to_domain_and_topic(endpoint: str, arn: str) -> None:
    kms = AwsKms(endpoint)
    made = kms.new_key(arn, "production", "orders")
    head = _head(arn, made.wrapped)
    assert kms.unwrap(head) == made.key
    for other in (
        replace(head, topic="invoices"),
        replace(head, domain="staging"),
        replace(head, wrapped=b"damaged"),
    ):
        with pytest.raises(DamagedError, match="wrapped for another key, domain or topic"):
            kms.unwrap(other)


def test_wrapped_key_over_the_kms_size_limit_counts_as_damaged(scripted: Scripted) -> None:
    scripted.answer = 400, {"__type": "ValidationException"}
    with pytest.raises(DeniedError):
        scripted.kms.unwrap(_head(ARN, bytes(6144)))
    with pytest.raises(DamagedError, match="wrapped for another key"):
        scripted.kms.unwrap(_head(ARN, bytes(6145)))


def test_debug_logs_contain_no_data_key(
    endpoint: str, arn: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    kms = AwsKms(endpoint)
    kms.unwrap(_head(arn, kms.new_key(arn, "production", "orders").wrapped))
    assert "GenerateDataKey" in caplog.text and "Plaintext" not in caplog.text
    boto3.client("kms", endpoint_url=endpoint).list_keys()
    assert "Response body" in caplog.text  # other calls are logged as before


@pytest.mark.parametrize(
    ("status", "code", "message", "kind"),
    [
        (400, "AccessDeniedException", "User: x is not authorized", DeniedError),
        (400, "DependencyTimeoutException", "", UnavailableError),
        (400, "DisabledException", f"{ARN} is disabled.", DisabledError),
        (400, "DisabledException", f"{ARN} is pending deletion.", DisabledError),
        (400, "ExpiredTokenException", "The security token is expired", UnavailableError),
        (400, "IncorrectKeyException", "", DamagedError),
        (400, "InvalidCiphertextException", "", DamagedError),
        (400, "InvalidKeyUsageException", "", DeniedError),
        (400, "KMSInvalidStateException", f"{ARN} is pending deletion.", DisabledError),
        (400, "KMSInvalidStateException", f"{ARN} is pending replica deletion.", DisabledError),
        (400, "KMSInvalidStateException", "The external key is disabled.", DisabledError),
        (400, "KMSInvalidStateException", f"{ARN} is unavailable.", UnavailableError),
        (
            400,
            "KMSInvalidStateException",
            "The external key store proxy timed out.",
            UnavailableError,
        ),
        (400, "NotFoundException", f"Key '{ARN}' does not exist", DeniedError),
        (400, "RequestAbortedException", "", UnavailableError),
        (400, "ThrottlingException", "Rate exceeded", UnavailableError),
        (400, "UnrecognizedClientException", "The security token is invalid", UnavailableError),
        (403, "OptInRequired", "", UnavailableError),
        (408, "RequestTimeoutException", "", UnavailableError),
        (500, "KMSInternalException", "", UnavailableError),
        (500, "KeyUnavailableException", "", UnavailableError),
        (503, "ServiceUnavailable", "", UnavailableError),
    ],
)
def test_kms_error_codes_map_to_the_librarys_exceptions(
    status: int, code: str, message: str, kind: type[KeyProviderError], scripted: Scripted
) -> None:
    scripted.answer = status, {"__type": code, "message": message}
    with pytest.raises(kind) as refused:
        scripted.kms.unwrap(_head(ARN, b"wrapped"))
    assert ARN in str(refused.value)
    assert ("aws kms" in str(refused.value)) == ("--region eu-central-1 " in str(refused.value))
    with pytest.raises(kind):
        scripted.kms.new_key(ARN, "production", "orders")


@pytest.mark.parametrize("variable", ["AWS_CA_BUNDLE", "REQUESTS_CA_BUNDLE"])
@pytest.mark.parametrize("bundle", ["", "/etc/company-ca.pem"])
def test_server_certificate_is_verified_even_if_the_ca_bundle_variable_is_empty(
    variable: str, bundle: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)
    monkeypatch.delenv("REQUESTS_CA_BUNDLE", raising=False)
    monkeypatch.setenv(variable, bundle)
    client: Any = AwsKms()._client("eu-central-1")
    assert client._endpoint.http_session._verify == (bundle or True)


def test_unreachable_kms_is_an_outage(scripted: Scripted) -> None:
    with serving(lambda *_: (200, {})) as gone:
        pass
    with pytest.raises(UnavailableError, match=r"no answer \(EndpointConnectionError\)"):
        AwsKms(gone).unwrap(_head(ARN, b"wrapped"))


@pytest.mark.parametrize("program", ["/missing/program", "/bin/echo canary", "/bin/echo []"])
def test_failing_credential_process_is_an_outage(
    program: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _without_credentials(monkeypatch)
    config = tmp_path / "config"
    config.write_text(f"[default]\ncredential_process = {program}\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(config))
    with pytest.raises(UnavailableError, match="no usable AWS credentials") as outage:
        AwsKms("http://127.0.0.1:9").unwrap(_head(ARN, b"wrapped"))
    assert "canary" not in str(outage.value)


def test_missing_web_identity_token_is_an_outage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _without_credentials(monkeypatch)
    monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::111122223333:role/billing")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "missing"))
    with pytest.raises(UnavailableError, match="no usable AWS credentials"):
        AwsKms("http://127.0.0.1:9").unwrap(_head(ARN, b"wrapped"))


def test_failed_assume_role_is_an_outage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    _without_credentials(monkeypatch)
    token = tmp_path / "token"
    token.write_text("expired")
    monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::111122223333:role/billing")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(token))
    refusal = b"<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>"
    with serving(lambda *_: (403, refusal), read=bytes) as sts:
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", sts)
        with pytest.raises(UnavailableError, match=r"credentials \(AssumeRoleWithWebIdentity\)"):
            AwsKms("http://127.0.0.1:9").new_key(ARN, "production", "orders")


def _without_credentials(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
        monkeypatch.delenv(name)


def test_kms_response_for_another_key_than_configured_is_refused(scripted: Scripted) -> None:
    other = {"KeyId": ARN[:-1] + "c", "Plaintext": "AAAA", "CiphertextBlob": "AAAA"}
    scripted.answer = 200, other
    with pytest.raises(DeniedError, match="names another key"):
        scripted.kms.unwrap(_head(ARN, b"wrapped"))
    with pytest.raises(DeniedError, match="names another key"):
        scripted.kms.new_key(ARN, "production", "orders")
    context = {"strongbox:domain": "production", "strongbox:topic": "orders"}
    asked = [(body["KeyId"], body["EncryptionContext"]) for body in scripted.asked]
    assert asked == [(ARN, context)] * 2


def test_key_version_is_the_kms_key_material_id(scripted: Scripted) -> None:
    made = {"KeyId": ARN, "Plaintext": "A" * 43 + "=", "CiphertextBlob": "AAAA"}
    scripted.answer = 200, {**made, "KeyMaterialId": "a1" * 32}
    assert scripted.kms.new_key(ARN, "production", "orders").version == "a1" * 32
    scripted.answer = 200, {**made, "Plaintext": "AAAA"}
    with pytest.raises(UnavailableError):
        scripted.kms.new_key(ARN, "production", "orders")


@pytest.mark.parametrize("status", [200, 400, 403, 404])
@pytest.mark.parametrize("content", [{}, b"", b"<html>Log in</html>"])
def test_malformed_kms_responses_are_outages(
    status: int, content: object, scripted: Scripted
) -> None:
    scripted.answer = status, content
    with pytest.raises(UnavailableError):
        scripted.kms.new_key(ARN, "production", "orders")
    with pytest.raises(UnavailableError):
        scripted.kms.unwrap(_head(ARN, b"wrapped"))


def test_forked_process_has_connections_of_its_own(scripted: Scripted) -> None:
    made = {"KeyId": ARN, "Plaintext": "A" * 43 + "=", "CiphertextBlob": "AAAA"}
    scripted.answer = 200, made
    scripted.kms.unwrap(_head(ARN, b"wrapped"))
    before = dict(scripted.kms._clients)
    assert in_child(lambda: repr(scripted.kms._clients).encode()) == b"{}"
    assert scripted.kms._clients == before
