"""Secrets in connector properties are refused and never printed; ordinary values are accepted."""

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.roles.connectors.plan import _list_config_changes, summarize_stack_trace
from tests.support.roles.connectors.settings import declared

SECRET = "Example-1234"
EMBEDDED = [
    "jdbc:postgresql://db1:5432/copy?user=copy&password={}",
    "jdbc:postgresql://db1/copy?sslpassword={}&ssl=true",
    "jdbc:sqlserver://db1;databaseName=a;Password={};encrypt=true",
    "jdbc:db2://db1:50000/a:password={};",
    "jdbc:teradata://db1/USER=a,PASSWORD={}",
    "jdbc:oracle:thin:bob/{}@//db1:1521/orders",
    "Driver=x;UID=a;PWD={}",
    "Server=db1; User ID = a; Password = {}",
    "jdbc:mysql://db1/a?password=true{}",
    "host=db1 user=a password={}",
    "mongodb+srv://bob:{}@db1/?retryWrites=true",
    "redis://:{}@cache:6379",
    "https://store.example.com/a?sv=2024&sig={}",
    "https://api.example.com/a?api_key={}",
    "DefaultEndpointsProtocol=https;AccountName=a;AccountKey={}",
    "Content-Type: a/b, Authorization: Bearer {}",
    '{{"type": "service_account", "private_key": "{}"}}',
    "-----BEGIN PRIVATE KEY----- {}",
]
NAMED = [
    "value.converter.basic.auth.user.info", "aws.secret.access.key", "aws.secretKey",
    "snowflake.private.key", "snowflake.private.key.passphrase", "azblob.account.key",
    "source.cluster.ssl.keystore.key", "connection.Password", "http.api.key",
]  # fmt: skip


@pytest.mark.parametrize(
    ("key", "value"),
    [*(("connection.url", it) for it in EMBEDDED), *((key, "bob:{}") for key in NAMED)],
)
def test_secret_in_connector_settings_is_refused_without_showing_its_value(key, value):
    value = value.format(SECRET)
    with pytest.raises(SettingsError, match=rf"{key} .* in 'secrets'") as refused:
        declared(settings={key: value})
    assert SECRET not in str(refused.value)
    assert SECRET not in str(_list_config_changes("a", {key: value}, {}))
    assert declared(secrets={key: {"file": "a"}})


@pytest.mark.parametrize("value", EMBEDDED)
def test_secret_quoted_in_a_stack_trace_is_masked(value):
    assert SECRET not in summarize_stack_trace(
        f"a.B: failed\nCaused by: a.C: no driver: {value.format(SECRET)}"
    )


def test_diff_hides_the_old_plaintext_of_a_property_that_moved_to_secrets():
    assert SECRET not in str(
        _list_config_changes("a", {"pin": SECRET}, {"pin": "${dir:/secrets/a/1:pin}"})
    )


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("connection.url", "jdbc:postgresql://db1:5432/copy?user=a@example.com&sslmode=require"),
        ("connection.url", "jdbc:oracle:thin:@//db1:1521/orders"),
        ("connection.url", "jdbc:oracle:thin:/@wallet"),
        ("connection.url", "jdbc:sqlserver://db1:1433;user=a@example.com;trustStoreType=JKS"),
        ("connection.url", "jdbc:mysql://db1/a?allowPublicKeyRetrieval=true&password="),
        ("connection.uri", "mongodb://db1:27017,db2:27017/?authMechanism=MONGODB-X509"),
        ("http.url", "https://api.example.com/a?pageToken=${offset}"),
        ("query", "select id from users where token = 'a' and password is not null"),
        ("column.exclude.list", "public.users.password,public.users.token"),
        ("value.converter.basic.auth.credentials.source", "USER_INFO"),
        ("aws.access.key.id", "any"),
        ("sftp.privateKey", "/etc/sftp/id.pem"),
        ("sftp.private.key", "/etc/sftp/id_rsa"),
        ("auth.useToken", "false"),
        ("connection.url", "jdbc:snowflake://db1/?client_store_temporary_credential=false&db=a"),
        ("connection.url", "jdbc:db2://db1:50000/a:useCachedCredentials=true;"),
        ("transforms.a.replacement", "Basic information"),
        ("primary.key.mode", "record_key"),
    ],
)
def test_non_secret_connector_property_is_accepted(key, value):
    assert declared(settings={key: value}).settings[key] == value
