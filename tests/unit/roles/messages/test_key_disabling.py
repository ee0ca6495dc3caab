"""Reporting and disabling the keys that topics use, against librdkafka's mock broker."""

from pathlib import Path
from types import SimpleNamespace
from uuid import uuid4

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from strongbox_messages import SettingsError, topic_scan

from strongbox.cli import messages
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.messages import key_disabling
from strongbox.roles.messages.key_disabling import KeyDisableError
from strongbox.roles.messages.settings import MessagesSettings
from strongbox.workflows.messages import disable_key, key_usage
from tests.support.execution.speed import HANGS_S
from tests.support.key_services.custody import bao
from tests.support.key_services.vault import ROOT, serving
from tests.support.roles.messages.bundles import INVENTORY, ORDERS, site

__all__ = ["bao", "site"]


CLIENT = "client.properties"


class Impatient(AdminClient):
    """An admin client with a short DescribeConfigs timeout, as the mock broker never answers."""

    def describe_configs(self, asked, **_):
        return super().describe_configs(asked, request_timeout=0.1)


@pytest.fixture
def broker(site, monkeypatch):
    """librdkafka's mock broker. It cannot report compaction; tests/lab covers that."""
    assert topic_scan._GATHER == 0.5
    monkeypatch.setattr(topic_scan, "_GATHER", 0.02)  # a scan waits this long for a full batch
    producer = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (found,) = producer.list_topics("orders", 30).brokers.values()
    (site.folder / CLIENT).write_text(
        f"bootstrap.servers={found.host}:{found.port}\nfetch.wait.max.ms=10\n"
    )
    return producer


def test_key_usage_is_reported_per_topic_and_marks_what_readers_refuse(site, broker, monkeypatch):
    monkeypatch.setattr(key_usage, "AdminClient", Impatient)
    # The mock broker creates each topic that is asked for; tests/machine covers this check.
    monkeypatch.setattr(key_usage, "_require_visible_patterns", lambda *_: None)
    site.client("payments")
    value = site.writer("payments").encrypt(b"12 EUR", "orders")
    for topic, content in (("orders", value), ("orders", b"clear"), ("other", value)):
        broker.produce(topic, content, partition=0, timestamp=86_400_000)
    assert broker.flush(HANGS_S) == 0

    def lines(*topics):
        found = []
        with pytest.raises(OperatorError, match="waiting for controller"):
            for line in key_usage.report_key_usage(
                site.cluster("cluster.py").message_encryption_settings, topics, CLIENT
            ):
                found.append(line)
        return found

    when = "1 record, 1970-01-02 00:00 to 1970-01-02 00:00, partitions 0"
    clear, encrypted = lines("orders")[1:]
    assert clear == f"  clear: {when}; readers refuse them"
    assert encrypted.startswith("  age:orders ") and encrypted.endswith(f": {when}")
    assert lines("o*") == ["orders:", clear, encrypted, "other:", encrypted]
    declared = site.cluster("cluster.py").message_encryption_settings
    assert [*key_usage.report_key_usage(declared, ["ordres*"], CLIENT)] == [
        "ordres*: no topic has this prefix"
    ]
    recipients = {"orders": site.settings["custody_recipients"]}
    site.write(
        messages_topics={"orders": ORDERS | {"keys": "age:new", "clear_until": "9999-12-31"}},
        messages_age_recipients={"new": recipients["orders"]},
    )
    assert lines("orders")[1:] == [f"  clear: {when}", f"{encrypted}; readers refuse them"]
    site.write(
        messages_topics={"orders": ORDERS | {"keys": "age:new", "mirrors": ["other"]}},
        messages_age_recipients={"new": recipients["orders"]},
    )
    assert lines("other")[1:] == [f"{encrypted}; readers refuse them"]


def test_invalid_client_property_is_reported_in_one_line(site, capfd):
    (site.folder / CLIENT).write_text("bootstrap.server=127.0.0.1:9\n")
    assert site.run("messages", "keys", *INVENTORY, "--client", CLIENT).exit_code == 1
    assert capfd.readouterr().err == (
        'strongbox: No such configuration property: "bootstrap.server"\n'
    )


def test_keys_command_fails_without_a_bundle_or_topics(site):
    result = site.run("messages", "keys", *INVENTORY)
    assert result.exit_code == 1
    assert "strongbox clients issue -i cluster.py --operator admin" in result.output
    site.declare()
    result = site.run("messages", "keys", *INVENTORY)
    assert "messages_topics is empty: name a topic, or '*' for all" in result.output


def test_keys_command_takes_a_readers_bundle_if_there_is_none_of_admin(site):
    def chosen(*topics):
        declared = site.cluster("cluster.py").message_encryption_settings
        return messages._find_local_bundle(declared, topics).parent

    site.declare(orders=ORDERS | {"readers": ["audit", "billing"]})
    site.client("audit", "--location", "/etc/audit")
    site.client("billing")
    assert chosen("orders") == Path("clients/billing")
    assert chosen("orders", "*") == Path("clients/admin")
    site.client("admin", "--operator")
    assert chosen("orders") == Path("clients/admin")


def test_writers_settings_can_be_redirected_into_its_bundle(site):
    site.client("payments")
    file = site.bundle("payments", "messages.properties")
    before = file.read_text()
    file.write_text("")  # as the shell does
    site.replace_settings("payments")
    assert file.read_text() == before


@pytest.mark.parametrize("as_json", [False, True])
def test_plaintext_is_an_error_unless_the_declaration_allows_it(site, broker, monkeypatch, as_json):
    monkeypatch.setattr(key_usage, "_is_compacted", lambda *_: False)
    site.client("payments")
    value = site.writer("payments").encrypt(b"12 EUR", "orders")
    subscription = b"\x81\x02key" + bytes(4)  # of a foreign-key join: it holds no message
    for topic, contents in {
        "orders": (value, None, b"clear", b"", b"clear" + value, b"\xf8SB\x01clear"),
        "migrated": (b"clear",),
        "app-a-subscription-registration-topic": (subscription,),
        "news-subscription-registration-topic": (subscription,),
        "other": (b"clear",),
    }.items():
        for content in contents:
            broker.produce(topic, content, partition=0)
    assert broker.flush(HANGS_S) == 0

    def errors(topic, clear_until=""):
        site.declare(
            **dict.fromkeys(("orders", "app-*", "news-subscription-registration-topic"), ORDERS),
            migrated=ORDERS | {"clear_until": clear_until},
        )
        declared, lines = site.cluster("cluster.py").message_encryption_settings, []
        try:
            lines.extend(key_usage.report_key_usage(declared, [topic], CLIENT, as_json))
        except OperatorError as error:
            assert topic in lines[0], "the listing is printed too"
            return str(error)
        return ""

    assert errors("orders").startswith("topic orders has 4 unencrypted records: make every")
    assert errors("migrated", "2020-01-01").startswith("topic migrated has 1 unencrypted record:")
    assert errors("migrated", "9999-12-31") == ""
    assert errors("app-a-subscription-registration-topic") == errors("other") == ""
    assert "has 1 unencrypted record" in errors("news-subscription-registration-topic")


def test_disabling_a_custody_key_or_an_invalid_key_id_is_refused(site, monkeypatch):
    arn = "arn:aws:kms:eu-central-1:123456789012:key/1"
    site.write(custody_kms_old_keys=[arn])

    def refusal_for(key):
        result = site.run("messages", "disable", *INVENTORY, "--client", CLIENT, key)
        assert result.exit_code == 1
        return result.output

    assert f"aws-kms:{arn} is also used by custody_kms_old_keys" in refusal_for(f"aws-kms:{arn}")
    site.write(
        custody_vault_address="https://vault.test:8200/",
        custody_vault_namespace="team",
        custody_vault_key="transit/kafka",
        messages_vault_address="https://vault.test:8200",
    )
    assert "vault:team/transit/kafka is also used by custody_vault_key" in refusal_for(
        "vault:team/transit/kafka"
    )
    assert "must be aws-kms:ARN, with the ARN of the key, not of an alias" in refusal_for(
        "aws-kms:alias/orders"
    )
    monkeypatch.setenv("AWS_PROFILE", "misspelt")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    for key, settings, reason in (
        (f"aws-kms:{arn}", {"aws_endpoint": "http://127.0.0.1:1"},
         "ProfileNotFound: check the credentials"),
        ("age:orders", {}, "delete every copy of those identities"),
        ("vault:a/b", {"vault_address": "http://127.0.0.1:1"}, "run `vault write a/keys/b/config"),
        ("vault:a/b", {"vault_address": "https://[::1]"},
         "no Vault token in /none: log in with `vault login`, or name another file with --token"),
        ("vault:a/b", {"vault_address": "https://[::1]", "vault_ca_file": "/none"},
         "/none: No such file or directory: .* The file is needed on this machine too"),
    ):  # fmt: skip
        with pytest.raises(KeyDisableError, match=reason):
            key_disabling.make_message_key_disabler(MessagesSettings(**settings), key, 0, "/none")


def test_key_is_disabled_through_a_local_vault_agent(bao, tmp_path):
    bao.call("transit/keys/agent", type="aes256-gcm96")
    token = tmp_path / "token"
    token.write_text(ROOT)
    token.chmod(0o600)

    def agent(path, _, body):
        asked = path.removeprefix("/v1/")
        return 200, bao.call(asked, "GET") if body is None else bao.call(asked, **body)

    with serving(agent) as address:
        settings = MessagesSettings(vault_address=address)
        key_disabling.make_message_key_disabler(
            settings, "vault:transit/agent", 0, str(token)
        ).disable()
    assert bao.call("transit/keys/agent", "GET")["data"]["min_decryption_version"] == 2


@pytest.fixture
def key(bao, tmp_path):
    """A Vault key with three versions."""
    name, token = uuid4().hex, tmp_path / "token"
    path = f"transit/keys/{name}"
    bao.call(path, type="aes256-gcm96")
    for _ in range(2):
        bao.call(f"{path}/rotate")
    token.write_text(ROOT)
    token.chmod(0o600)
    return SimpleNamespace(
        name=f"vault:transit/{name}",
        settings=MessagesSettings(vault_address=bao.address, vault_ca_file=str(bao.ca)),
        token=str(token),
        oldest_enabled=lambda: bao.call(path, "GET")["data"]["min_decryption_version"],
    )


def test_versions_that_are_searched_for_in_topics_are_those_that_vault_disables(key):
    disabler = key_disabling.make_message_key_disabler(key.settings, key.name, 2, key.token)
    assert [version for version in "123" if disabler.disables_version(version)] == ["1", "2"]
    disabler.disable()
    assert key.oldest_enabled() == 3


def test_disabling_an_earlier_version_does_not_enable_later_ones_again(key):
    for version in (2, 1):
        key_disabling.make_message_key_disabler(
            key.settings, key.name, version, key.token
        ).disable()
        assert key.oldest_enabled() == 3


@pytest.fixture
def disable(key, broker, monkeypatch):
    """Disables version 1 of the key. The mock broker has no ACLs; tests/machine covers those."""
    monkeypatch.setattr(disable_key, "_can_describe_all_topics", lambda _: True)
    return lambda dry: list(
        disable_key.disable_message_key(
            key.settings, CLIENT, key.name, 1, key.token, erase=False, dry=dry
        )
    )


def test_dry_run_disables_no_key(key, disable):
    assert disable(dry=True) == [f"{key.name} would be disabled: no record needs it"]
    assert key.oldest_enabled() == 1


def test_key_is_not_disabled_if_a_topic_cannot_be_read(key, disable, monkeypatch):
    def fail(topic, _settings):
        raise SettingsError(f"topic {topic}: no leader")

    monkeypatch.setattr(topic_scan, "scan", fail)
    with pytest.raises(OperatorError, match="topic orders: no leader\nnothing was disabled"):
        disable(dry=False)
    assert key.oldest_enabled() == 1
