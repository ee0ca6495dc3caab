"""Credentials in HTTP headers, salts in names, and names that only resemble a secret."""

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.roles.connectors.connector_declarations import describe_how_to_keep_connectors
from strongbox.roles.connectors.plan import (
    _list_config_changes,
    describe_differing_properties,
    mask_property_value,
    summarize_stack_trace,
)
from tests.support.roles.connectors.settings import declared

KEY = "9d41c07be2a85f36d1e4"
HASHED = "column.mask.hash.SHA-256.with.salt."


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(
            (name, f"Accept: text/plain, {header}")
            for name in ("http.request.headers", "extras")
            for header in (
                f"Authorization: Token {KEY}", f"authorization:Splunk {KEY}",
                "Authorization: Token kettle",
                f"Authorization: {KEY}", f"Proxy-Authorization=Negotiate {KEY}",
                f"Authorization: AWS4-HMAC-SHA256 Credential={KEY}",
                f"Authorization: Zoho-oauthtoken {KEY}",
                f'Authorization: Digest username="a", response="{KEY}"', "X-Auth-Token: kettle",
                f"PRIVATE-TOKEN: {KEY}", f"apikey:{KEY}", f"Ocp-Apim-Subscription-Key: {KEY}",
                f"x-functions-key: {KEY}", f"X-Auth: {KEY}", f"Cookie: sid={KEY}",
            )
        ),
        ("headers", "Accept:text/plain|api-key:kettle"),
        ("headers", "Authorization: kettle"),
        ("headers", "Authorization: Custom kettle"),
        ("headers", "Cookie: theme=dark; sid=kettle"),
        ("headers", f"api-key: kettle, Authorization: Bearer {KEY}"),
        ("headers", f"Developer-Key={KEY}"),
        ("headers", f'{{"Authorization": "SSWS {KEY}"}}'),
        ("headers", f'[{{"name": "Authorization", "value": "ApiKey {KEY}"}}]'),
        ("headers", "[{'name': 'X-Api-Key', 'value': 'kettle'}]"),
        ("headers", f"Authentication: Bearer {KEY}"),
        ("connect.http.config", f'{{"headers":[["Authorization","Bearer {KEY}"]]}}'),
        ("connect.http.config", f'{{"headers": [["X-Api-Key", "{KEY}"]]}}'),
        ("http.headers.authorization", "Token kettle"),
        ("camel.sink.endpoint.authHeader", f"GenieKey {KEY}"),
        ("header.Cookie", "sid=kettle"),
        ("header.X-Functions-Key", KEY),
        ("header.1.value", f"Token {KEY}"),
        ("connection.options", "user=bob,password=kettle"),
        ("table.options", "user=bob,password=kettle"),
        ("registry", "url=a,basic.auth.user.info=bob:kettle"),
        ("topic.map", f"orders=a,token={KEY}"),
        ("query", "select * from dblink('host=db password=kettle', 'select 1')"),
        ("database.initial.statements", "SET ROLE reader IDENTIFIED BY kettle"),
        ("sql.password", "with kettle"),
    ],
)  # fmt: skip
def test_credential_is_refused_in_settings_and_masked_in_changes(name, value):
    with pytest.raises(SettingsError, match="secret") as refused:
        declared(settings={name: value})
    shown = f"{refused.value}{_list_config_changes('a', {name: value}, {})}"
    assert KEY not in shown and "kettle" not in shown


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("headers", "Content-Type:application/json|X-Token-Type:jwt|X-Partition-Key:region"),
        ("headers", "X-Tenant-Id: 6a174c20-f6de-a53c-74d2-6018fcceff64"),
        ("headers", "Authorization: Bearer ${token}, Accept: text/plain"),
        ("headers", "Authorization: Token {{token}}"),
        ("headers", "X-Api-Key: ${key}|Idempotency-Key: ${key}"),
        ("headers", "Access-Control-Allow-Credentials: true"),
        ("headers.forward", "Authorization,Cookie"),
        ("transforms.move.headers", "token:auth_token"),
        ("http.auth", "API key"),
        ("aws.secret.arn", "arn:aws:secretsmanager:eu-west-1:123456789012:secret:shop/db-a1B2c3"),
        ("topic2TableMap", "shop.user_info=users,shop.api_token=tokens"),
        ("topicsToTables", "credentials=logins, password=old_passwords"),
        ("snowflake.topic2table.map", "api-token:API_TOKENS_2027_V2,user_info:USERS"),
        ("routes", "shop.orders=orders,shop.user_info=users"),
        ("topic.a.ks.users.mapping", "id=key.id,password=value.password,token=value.token"),
        ("transforms.rename.renames", "token:auth_token,authorization:approval"),
        ("transforms.cast.spec", "pin:int32,token:string"),
        ("query", "SELECT * FROM a JOIN b ON (token=b.token) WHERE a.id=b.id AND password=:old"),
        ("query", "select id, password from users where password = '' or kind = 'password'"),
        ("snapshot.select.statement.overrides.shop.user_info", "SELECT * FROM shop.user_info"),
        ("snapshot.select.statement.overrides.shop.token", "select id from shop.token"),
        (f"{HASHED}topsecret", "shop.users.phone"),
    ],
)
def test_value_that_only_resembles_a_secret_is_accepted(name, value):
    assert declared(settings={name: value}).settings == {name: value}


def test_table_map_is_shown_in_changes():
    tables = "shop.orders=orders,shop.api_token=tokens"
    assert mask_property_value("topic2TableMap", tables) == tables


def test_salt_in_a_name_is_in_no_change_report_advice_or_error():
    config = {f"{HASHED}kettle": "shop.users.phone", f"{HASHED}kettle2": "shop.users.name"}
    with pytest.raises(SettingsError) as refused:
        declared(settings={f"{HASHED}kettle+": "a", f"{HASHED}kettle": "${file:a}"})
    changes = str(_list_config_changes("a", {}, config))
    advice = describe_how_to_keep_connectors({"a": config})
    for text in (changes, advice):
        assert "shop.users.phone" in text and "shop.users.name" in text
    shown = (
        changes, advice, refused.value, describe_differing_properties("a", {}, config),
        summarize_stack_trace(f"The '{HASHED}kettle' value is invalid"),
    )  # fmt: skip
    assert "kettle" not in str(shown)
