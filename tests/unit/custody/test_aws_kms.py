import base64
import io
import logging
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest
from botocore import exceptions as failures
from botocore.exceptions import ClientError
from botocore.stub import Stubber

from strongbox.custody import aws_kms
from strongbox.custody.aws_kms import AwsKmsCustody
from strongbox.custody.mute_aws_logs import mute_aws_logging
from strongbox.custody.protocol import CustodyAway, CustodyError, WrappedKey
from tests.support.execution.speed import nobody
from tests.support.key_services.custody import CONTEXT, made_kms_key
from tests.support.pki.tls import canary

REGION = "eu-central-1"
ARN = f"arn:aws:kms:{REGION}:123456789012:key/00000000-0000-0000-0000-000000000000"
OTHER = ARN[:-1] + "1"


def elsewhere(region):
    """Return a key in a region that no other test uses, because clients are cached."""
    return ARN.replace(REGION, region)


# Clients are cached, so each must be created while AWS is mocked.
pytestmark = pytest.mark.usefixtures("kms")


@pytest.fixture(scope="module")
def custody(kms):
    return AwsKmsCustody(made_kms_key(kms))


@pytest.fixture(scope="module")
def never_sent(kms):
    return AwsKmsCustody(ARN)


@pytest.fixture
def stubbed(never_sent):
    with Stubber(never_sent._kms_client_for_region(REGION)) as stubber:
        yield never_sent, stubber


def test_key_is_rotated_to_a_kms_key_in_another_region(custody):
    key, wrapped = custody.new_key(CONTEXT)
    there = made_kms_key(boto3.client("kms", region_name="eu-west-1"))
    rotated = AwsKmsCustody(there, old_keys=(custody._key,)).rotate(wrapped, CONTEXT)
    assert rotated.key_id == there
    assert AwsKmsCustody(there).unwrap(rotated, CONTEXT) == key


def test_missing_kms_key_error_names_the_setting(kms):
    with pytest.raises(CustodyError, match="there is no such key: correct custody_kms_key"):
        AwsKmsCustody(ARN).new_key(CONTEXT)


REFUSED = [
    ("AccessDeniedException", 400, "may not use kms:Decrypt on the key.*strongbox custody policy"),
    ("DisabledException", 400, f"disabled: aws kms enable-key --region {REGION} --key-id {ARN}"),
    ("KMSInvalidStateException", 400, f"cancel-key-deletion --region {REGION}"),
    ("NotFoundException", 400, "there is no such key"),
    ("InvalidCiphertextException", 400, "does not belong to the machine key"),
    ("IncorrectKeyException", 400, "under another KMS key"),
    ("InvalidKeyUsageException", 400, "must be a symmetric key"),
    ("ExpiredTokenException", 400, "the AWS session has expired: log in again"),
    ("UnrecognizedClientException", 400, "does not accept the credentials"),
    ("InvalidSignatureException", 400, "this machine's clock"),
    ("SomethingNewException", 400, r"KMS refuses the request \(SomethingNewException\)"),
]
AWAY = [
    ("ThrottlingException", 400),
    ("LimitExceededException", 400),
    ("KMSInternalException", 500),
    ("DependencyTimeoutException", 503),
    ("KeyUnavailableException", 500),
    ("ServiceUnavailable", 503),
    ("UnheardOf", 502),
    ("UnheardOf", 429),
]


def stub_error(stubber, code, status, secret):
    text = f"{ARN} is pending deletion. {secret}"
    stubber.add_client_error("decrypt", code, text, status)


@pytest.mark.parametrize(("code", "status", "reason"), REFUSED)
def test_permanent_kms_error_is_explained_without_echoing_the_response(
    stubbed, code, status, reason
):
    custody, stubber = stubbed
    secret = canary()
    stub_error(stubber, code, status, secret)
    with pytest.raises(CustodyError, match=reason) as error:
        custody.unwrap(WrappedKey("aws-kms", ARN, "AAAA"), CONTEXT)
    assert not isinstance(error.value, CustodyAway)
    assert f"kms:Decrypt with KMS key {ARN}" in str(error.value)
    assert str(CONTEXT) in str(error.value)
    assert secret not in str(error.value)
    assert "\n" not in str(error.value)
    assert error.value.__cause__ is None


@pytest.mark.parametrize(("code", "status"), AWAY)
def test_transient_kms_error_is_reported_as_unavailable(stubbed, code, status):
    custody, stubber = stubbed
    secret = canary()
    stub_error(stubber, code, status, secret)
    with pytest.raises(CustodyAway, match=rf"is temporarily unavailable \({code}\)") as error:
        custody.unwrap(WrappedKey("aws-kms", ARN, "AAAA"), CONTEXT)
    assert secret not in str(error.value)


def test_invalid_key_state_is_reported_as_unavailable_and_advises_describe_key(stubbed):
    custody, stubber = stubbed
    stubber.add_client_error("encrypt", "KMSInvalidStateException", "is pending import")
    with pytest.raises(CustodyAway, match=r"kms:Encrypt .*describe-key"):
        custody.wrap(b"k" * 64, CONTEXT)


@pytest.mark.parametrize(
    ("failure", "reason", "away"),
    [
        (failures.NoCredentialsError(), "log in, set AWS_PROFILE", False),
        (failures.ProfileNotFound(profile="x"), "log in, set AWS_PROFILE", False),
        (failures.UnauthorizedSSOTokenError(), "log in, set AWS_PROFILE", False),
        (
            ClientError({"Error": {"Code": "AccessDenied"}}, "AssumeRole"),
            "request (AssumeRole)",
            False,
        ),
        (failures.SSLError(endpoint_url="x", error="y"), "certificate of the KMS", False),
        (failures.EndpointConnectionError(endpoint_url="x"), "does not answer", True),
        (failures.ConnectTimeoutError(endpoint_url="x"), "does not answer", True),
        (failures.ReadTimeoutError(endpoint_url="x"), "does not answer", True),
        (failures.ProxyConnectionError(proxy_url="x"), "does not answer", True),
        (failures.ConnectionClosedError(endpoint_url="x"), "does not answer", True),
        (
            failures.ParamValidationError(report="the key"),
            "boto3 could not send the request",
            False,
        ),
    ],
)
def test_boto3_exceptions_are_translated_to_custody_errors(failure, reason, away):
    error = aws_kms.translate_boto_error(failure, "kms:Decrypt", ARN, CONTEXT)
    assert reason in str(error)
    assert isinstance(error, CustodyAway) == away
    assert "the key" not in str(error).removeprefix("kms:Decrypt with").replace(str(CONTEXT), "")


def test_error_response_without_a_code_gives_a_generic_message():
    error = aws_kms.translate_boto_error(ClientError({}, "Decrypt"), "kms:Decrypt", ARN, CONTEXT)
    assert "KMS refuses the request ()" in str(error)


@pytest.fixture
def config(monkeypatch, tmp_path):
    """The AWS config file that supplies the credentials."""
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    return tmp_path / "config"


def test_missing_credentials_are_reported(config):
    with pytest.raises(CustodyError, match=r"could not send the request \(NoCredentialsError\)"):
        AwsKmsCustody(elsewhere("eu-west-2")).new_key(CONTEXT)


def test_credential_process_runs_once_across_threads(config, tmp_path):
    """Hosts are processed concurrently, and the process may prompt the user."""
    answer = '{"Version": 1, "AccessKeyId": "a", "SecretAccessKey": "b"}'
    (tmp_path / "program").write_text(f"echo >>{tmp_path}/count; echo '{answer}'")
    config.write_text(f"[default]\ncredential_process = sh {tmp_path}/program\n")
    custody = AwsKmsCustody(elsewhere("eu-south-1"))
    with ThreadPoolExecutor() as threads:
        assert len({*threads.map(custody._kms_client_for_region, ["eu-south-1"] * 3)}) == 1
    assert (tmp_path / "count").read_text() == "\n"


def test_missing_credential_process_is_reported(config):
    config.write_text("[default]\ncredential_process = /absent\n")
    with pytest.raises(CustodyError, match=r"could not send the request \(FileNotFoundError\)"):
        AwsKmsCustody(elsewhere("eu-west-3")).new_key(CONTEXT)


def test_unreachable_endpoint_is_reported_as_unavailable(monkeypatch):
    monkeypatch.setattr(aws_kms, "ATTEMPTS", 1)
    with nobody() as (host, port):
        custody = AwsKmsCustody(ARN, f"http://{host}:{port}")
        with pytest.raises(CustodyAway, match=r"does not answer \(EndpointConnectionError\)"):
            custody.new_key(CONTEXT)


def test_endpoint_url_environment_variables_are_ignored(monkeypatch):
    for name in ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_KMS"):
        monkeypatch.setenv(name, "http://attacker.test")
    custody = AwsKmsCustody(elsewhere("eu-north-1"))
    found = custody._kms_client_for_region("eu-north-1").meta.endpoint_url
    assert found == "https://kms.eu-north-1.amazonaws.com"


@pytest.mark.parametrize(
    ("method", "answer"),
    [
        ("encrypt", {"CiphertextBlob": b"c", "KeyId": OTHER}),
        ("decrypt", {"Plaintext": b"k" * 64, "KeyId": OTHER}),
    ],
)
def test_response_from_another_kms_key_is_refused(stubbed, method, answer):
    custody, stubber = stubbed
    stubber.add_response(method, answer)
    wrapped = WrappedKey("aws-kms", ARN, "AAAA")
    calls = {
        "encrypt": lambda: custody.wrap(b"k" * 64, CONTEXT),
        "decrypt": lambda: custody.unwrap(wrapped, CONTEXT),
    }
    with pytest.raises(CustodyError, match="answered with another key"):
        calls[method]()


def test_debug_logs_hold_no_key(kms, custody):
    log = io.StringIO()
    handler = logging.StreamHandler(log)
    names = ["", "boto3", "botocore", "botocore.endpoint", "botocore.parsers", "urllib3"]
    before = {name: logging.getLogger(name).level for name in names}
    try:
        for name in names:
            logging.getLogger(name).setLevel(logging.DEBUG)
        logging.getLogger().addHandler(handler)
        secret = canary().encode()
        made, wrapped = custody.new_key(CONTEXT)
        sealed = custody.wrap(secret, CONTEXT)
        assert custody.unwrap(sealed, CONTEXT) == secret
        custody.unwrap(wrapped, CONTEXT)
        custody.rotate(wrapped, CONTEXT)
        shown = log.getvalue()
        # Control: without muting, the same call logs the key, so the test can detect a leak.
        kms.encrypt(KeyId=custody._key, Plaintext=secret)
        assert base64.b64encode(secret).decode() in log.getvalue()
        assert logging.getLogger("botocore.parsers").level == logging.DEBUG
    finally:
        logging.getLogger().removeHandler(handler)
        for name, level in before.items():
            logging.getLogger(name).setLevel(level)
    for key in (secret, made):
        for form in (key.hex(), base64.b64encode(key).decode(), repr(key)[2:-1]):
            assert form not in shown
    for item in (wrapped, sealed):
        assert item.ciphertext not in shown


def test_nested_muting_restores_log_levels_only_at_the_outermost_exit():
    logger = logging.getLogger("botocore.parsers")
    before = logger.level
    logger.setLevel(logging.DEBUG)
    with mute_aws_logging():
        with mute_aws_logging():
            assert not logger.isEnabledFor(logging.CRITICAL)
        assert not logger.isEnabledFor(logging.CRITICAL)
    assert logger.level == logging.DEBUG
    logger.setLevel(before)
