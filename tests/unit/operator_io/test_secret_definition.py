"""Settings validation, diffs, errors and logs all use the same definition of a secret."""

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.operator_io.mask_secrets import mask_text_secrets
from strongbox.roles.connect.settings import ConnectSettings
from strongbox.roles.connectors.plan import _list_config_changes
from strongbox.roles.redaction.rules import load_redaction_rules, redact_log_text
from tests.support.roles.connectors.settings import declared

RULES = load_redaction_rules()
CANARY = "Qx8CANARYk3J9vLm2Zp7Rw4Tb6Yn"


def worker(**settings):
    return ConnectSettings.load({"kafka_archive": "kafka.tgz", **settings})


def refusals(name, value):
    """For each setting that can hold the property, yield a function that loads it."""
    yield lambda: declared(settings={name: value})
    yield lambda: worker(connect_config={name: value})
    yield lambda: worker(connect_jvm_options=[f"-D{name}={value}"])


@pytest.mark.parametrize(
    "name",
    [
        "value.converter.basic.auth.user.info", "registry.userInfo", "aad.auth.appkey",
        "datadog.application.key", "newrelic.licenseKey", "splunk.hec.token", "mqtt.pass", "dbPass",
        "hsm.pin", "servicebus.sas.key", "s3.secretAccessKey", "db.pwd", "ssh.passphrase",
        "private.key.base64", "cosmos.master.key", "storage.accessKey", "field.encryption.key",
    ],
)  # fmt: skip
def test_secret_property_is_refused_in_connect_settings_and_masked_in_logs_and_diffs(name):
    for load in refusals(name, CANARY):
        with pytest.raises(SettingsError, match=rf"{name} is refused: .*secret") as refused:
            load()
        assert CANARY not in str(refused.value)
    for line in (f"\t{name} = {CANARY}", f"{{a=1, {name}={CANARY}}}", f'"{name}": "{CANARY}"'):
        assert CANARY not in redact_log_text(line, RULES) + mask_text_secrets(line)
    assert CANARY not in str(_list_config_changes("a", {name: CANARY}, {}))
    rejected = redact_log_text(f"Invalid value {CANARY} for configuration {name}", RULES)
    assert rejected == f"Invalid value ******** for configuration {name}"


@pytest.mark.parametrize(
    "value",
    ["https://shop:{}@registry", "jdbc:mysql://db/a?password={}", "pkcs11:id=1?pin-value={}"],
)
def test_url_with_a_password_is_refused_in_connect_settings_and_masked_in_logs(value):
    value = value.format(CANARY)
    for load in refusals("some.url", value):
        with pytest.raises(SettingsError, match="secret") as refused:
            load()
        assert CANARY not in str(refused.value)
    assert CANARY not in redact_log_text(value, RULES) + mask_text_secrets(value)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("value.converter.basic.auth.credentials.source", "URL"),
        ("aws.credentials.provider.class", "com.example.Chain"),
        ("aws.access.key", "AKIAIOSFODNN7EXAMPLE"),
        ("kms.master.key", "alias/orders"),
        ("db.password.file", "/etc/db/login"),
        ("oauth.token.refresh.ms", "5000"),
        ("use.token", "false"),
        ("proxy.bypass", "localhost"),
        ("type.mapping", "best_fit"),
        ("aws.secret.id", "prod/orders"),
        ("aws.credentials.profile", "prod"),
        ("credentials.refresh.seconds", "300"),
        ("db.passwordFile", "login.txt"),
        ("query", "select * from a join b on (a.pin=b.pin) where (a.pass=1)"),
    ],
)
def test_non_secret_property_with_a_secret_like_name_is_accepted_in_connect_settings(name, value):
    for load in refusals(name, value):
        load()


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("db.password.eu", "kettle"),
        ("db.password.madrid", "kettle"),
        ("db.secret.params", "kettle"),
        ("http.proxyPassword", "TOP_KETTLE"),
        ("registry.client-secret", "TOP_KETTLE"),
        ("registry.jaas", "Login required password=kettle;"),
    ],
)
def test_connect_config_refuses_password_properties_with_any_suffix(name, value):
    for load in [*refusals(name, value)][1:]:
        with pytest.raises(SettingsError, match=rf"{name} is refused: .*secret"):
            load()


@pytest.mark.parametrize("name", ["vault.secret.id", "vault.secret_id", "approle.secretId"])
def test_approle_secret_id_is_refused_in_connect_settings(name):
    for load in refusals(name, "6a174c20-f6de-a53c-74d2-6018fcceff64"):
        with pytest.raises(SettingsError, match=rf"{name} is refused: .*secret"):
            load()


@pytest.mark.parametrize(
    "line",
    [
        "{{apiKey={}, apiVersion=v2}}",
        "Login(password={}, apiVersion=1)",
        "RequestHeader(apiKey=FETCH, apiVersion=17, token={}, apiVersion=1)",
        "hashSalt={}",
        "slotPin={}",
    ],
)
def test_secret_is_masked_whatever_text_surrounds_its_name(line):
    line = line.format(CANARY)
    assert CANARY not in redact_log_text(line, RULES) + mask_text_secrets(line)


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("metadata with correlation id 7 : {{api-tokens={}}}", "TOPIC_AUTHORIZATION_FAILED"),
        ("{{password-resets=NONE, orders={}}}", "LEADER_NOT_AVAILABLE"),
        ("partition secrets-0: retrying (9 attempts left). Error: {}", "NOT_ENOUGH_REPLICAS"),
        ("{{tokens-0=PartitionData(partitionIndex=0, {})}}", "errorCode=29"),
        ("{}: the broker's reason", "DELEGATION_TOKEN_EXPIRED"),
        ("credentials-3: {}: no leader", "org.apache.kafka.common.errors.TimeoutException"),
    ],
)  # fmt: skip
def test_kafka_error_codes_stay_readable_and_a_following_password_is_masked(line, error):
    line = f"{line.format(error)}, password={CANARY}"
    for masked in (redact_log_text(line, RULES), mask_text_secrets(line)):
        assert error in masked
        assert CANARY not in masked


def test_a_password_that_looks_like_an_error_code_is_masked():
    line = "password=LOGIN_FAILED_CANARY"
    assert "CANARY" not in redact_log_text(line, RULES) + mask_text_secrets(line)


@pytest.mark.parametrize(
    "value",
    [CANARY * 200, f"{CANARY}\n" * 50, f"{CANARY};pwd=x", f"{CANARY} -----BEGIN PRIVATE KEY"],
    ids=["long", "lines", "password-inside", "key-inside"],
)
def test_rejected_secret_is_masked_whatever_its_length_and_content(value):
    line = "Invalid value {} for configuration snowflake.private.key"
    assert redact_log_text(line.format(value), RULES) == line.format("********")


@pytest.mark.parametrize(
    "line",
    [
        "Could not validate the access token: the JWT is no longer valid",
        "Could not validate the access token: JWT rejected due to invalid signature",
        "Failed to refresh token: java.net.ConnectException: Connection refused",
        "Unable to load credentials: Permission denied",
        "Failed to refresh the token: connection to login.example.test timed out",
        "Failed to refresh the token: connect to idp-1.example.test/192.0.2.7:443 failed",
        "Failed to refresh the token: no response from 192.0.2.7:8443 after 5000ms",
        "Failed to refresh the token: unable to reach https://idp.example.test/oauth2/token",
        "Failed to refresh token: java.net.UnknownHostException: login.example.test",
    ],
)
def test_reason_for_a_failed_token_stays_in_logs_and_a_secret_in_it_is_masked(line):
    assert redact_log_text(line, RULES) == line
    assert redact_log_text(f"{line}: {CANARY}", RULES) == f"{line}: ********"
    assert redact_log_text(f"{line}, password=kettle", RULES) == f"{line}, password=********"


@pytest.mark.parametrize(
    "line",
    ["bad token: kettle is unknown", "bad token: the-kettle", "  token: the kettle",
     "bad password: the kettle is on", "with credentials: a:kettle",
     "bad token: unable to reach https://bob:kettle-staple2024@idp/", "bad token: invalid QkettleZ",
     "bad token: no user kettle@example2024.com", "bad credentials: unknown bob:kettle",
     "bad token: invalid kettle.horse.staple", "bad token: unable to reach idp.test/kettle4711",
     "bad token: unable to reach https://idp.test/?kettle", "bad token: no reply to Qkettle.a.bc",
     "bad credentials: invalid password kettle2", "bad token: expired kettle-4bbb-1234567890ab"],
)  # fmt: skip
def test_secret_that_resembles_a_reason_is_masked_in_logs(line):
    assert "kettle" not in redact_log_text(line, RULES)
