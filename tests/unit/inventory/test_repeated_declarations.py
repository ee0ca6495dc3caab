"""Declarations that Python or Kafka would ignore, and the names and notations of other tools."""

import ast
from pathlib import Path

import pytest

from strongbox.engine import ansible_names
from strongbox.engine.settings import CommonSettings, SettingsError, find_unknown_keys
from strongbox.inventory.cluster import ROLES
from strongbox.inventory.repeated_declarations import (
    find_imported_settings,
    find_repeated_declarations,
)
from strongbox.roles.access.settings import AccessSettings, find_regex_like_prefixes
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.services.dynamic_settings import find_overridden_fallbacks

PROJECT = Path(__file__).parents[3]
DENIED = "{'web': {'may_not': ['Read topic pay']}}"
ALLOWED = "{'web': {'consumes': ['*']}}"


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("t = {'a': {'x': 1},\n'b': {},\n'a': {}}", "lines 1 and 3: the key 'a' is repeated in t,"),
        ("t = {'a': {'may': [1], **u, 'may': [2]}}", "line 1: the key 'may' is repeated in t,"),
        ("brokers = [('k', {'id': 1, 'id': 2})]", "the key 'id' is repeated in brokers"),
        ("def f(n):\n return {f'{n}-x': 1, f'{n}-x': 2}", "the key f'{n}-x' is repeated,"),
        ("t = {_A: 1, _A: 2}", "the key _A is repeated"),
        ("heap = '2g'\nport = 1\nheap: str = '6g'", "lines 1 and 3: heap is assigned twice"),
        ("t = {'a': 1}\nt |= {'b': 1}\nt = {'c': 1}", "lines 1 and 3: t is assigned twice"),
        ("t = {'a': f()}\nt = {'a': g()}", "t is assigned twice"),
        ("brokers = [f(1)]\nbrokers = [f(2)]", "brokers is assigned twice"),
        (f"access_acls = {DENIED}\naccess_acls |= {ALLOWED}", "lines 1 and 2: 'web' is declared"),
        (f"access_acls = {DENIED}\naccess_acls.update({ALLOWED})", "and loses 'may_not'"),
        (f"access_acls = {DENIED}\naccess_acls['web'] = {{'may_not': []}}", "part of 'may_not'"),
        (f"_A = {DENIED}\n_B = {ALLOWED}\naccess_acls = {{**_A, **_B}}", "lines 1 and 2: 'web'"),
        (f"_A = {DENIED}\naccess_acls = _A | {ALLOWED}", "declared twice in access_acls"),
    ],
)
def test_discarded_declaration_is_named_with_both_lines(source, message):
    (warning,) = find_repeated_declarations(ast.parse(source))
    assert message in warning


@pytest.mark.parametrize(
    "source",
    [
        "_U = {'ms': 1}\naccess_topics = {'a': {**_U, 'ms': -1}}",
        "access_topics = {'a': {'ms': 1}}\naccess_topics |= {'a': {'ms': 2}, 'b': {}}",
        "t = {'a': 1, 'a': 1, next(n): 1, next(n): 2}",
        "t = {'a': 1}\nt = t | {'b': 2}",
        "t = 1\nu = t\nt = 2",
        "t = 1\nif big:\n t = 2",
        "t = 1\ndel t\nt = 2",
        "t = ['a']\nt = ['a', 'b']",
        "t = {'a': 1}\nt = globals()['t'] | {'b': 2}",
    ],
)
def test_deliberate_override_gives_no_warning(source):
    assert find_repeated_declarations(ast.parse(source)) == []


def test_shipped_files_repeat_nothing():
    for folder in ("group_data", "inventories"):
        for file in [
            *PROJECT.glob(f"{folder}/*.py"),
            *PROJECT.glob(f"*/workflows/new/{folder}/*.py"),
        ]:
            assert find_repeated_declarations(ast.parse(file.read_text())) == [], file


@pytest.mark.parametrize(
    ("rest", "is_lost"),
    [("", True), ("acls |= {}", True), ("other = acls", False), ("__all__ = ['acls']", False)],
)
def test_imported_setting_is_named(rest, is_lost):
    tree = ast.parse(f"from shared import acls, helper\n{rest}")
    assert len(find_imported_settings(tree, {"acls"})) == is_lost


@pytest.mark.parametrize(
    ("config", "ignored"),
    [
        ({"retention.hours": 720, "retention.ms": 1000}, ["retention.hours"]),
        ({"retention.hours": 720, "retention.minutes": 1}, ["retention.hours"]),
        ({"roll.hours": 1, "roll.ms": 5, "roll.jitter.hours": 1}, ["roll.hours"]),
        ({"retention.hours": 1, "retention.ms": 3_600_000}, []),
        ({"retention.hours": -1, "retention.ms": -1}, []),
    ],
)
def test_property_that_another_overrides_is_named(config, ignored):
    lines = find_overridden_fallbacks({f"log.{key}": str(it) for key, it in config.items()})
    assert [line.partition("=")[0] for line in lines] == [f"log.{name}" for name in ignored]


@pytest.mark.parametrize(
    ("topics", "acls", "meant"),
    [
        (["orders", "orders-eu"], {"produces": ["orders.*"]}, "orders*"),
        (["orders-eu"], {"may_not": ["Read topic orders.*"]}, "orders*"),
        ([], {"groups": ["etl-.*"]}, "etl-*"),
        ([], {"transactions": [".*"]}, "*"),
        (["orders", "orders.eu"], {"produces": ["orders.*"]}, ""),
        (["orders"], {"groups": ["orders.*"], "consumes": ["other.*", "orders*"]}, ""),
        (["shop"], {"consumes": ["shop.*"]}, ""),
    ],
)
def test_regular_expression_in_an_acl_is_named(topics, acls, meant):
    data = {"access_topics": {name: {} for name in topics}, "access_acls": {"web": acls}}
    lines = find_regex_like_prefixes(AccessSettings.load(data), [], ["shop.*"])
    assert [line.rpartition("write ")[2] for line in lines] == ([repr(meant)] if meant else [])


def test_regular_expression_for_encrypted_topics_is_named():
    settings = AccessSettings.load({"access_topics": {"orders": {}}})
    (line,) = find_regex_like_prefixes(settings, ["orders.*"], [])
    assert line.startswith("messages_topics: 'orders.*' is no regular expression")


def test_minus_one_selects_the_default_count():
    topics = {"a": {"partitions": -1, "replicas": "-1"}}
    topic = AccessSettings.load({"access_topics": topics}).topics["a"]
    assert (topic.partitions, topic.replicas) == (None, None)


@pytest.mark.parametrize(
    ("name", "fix"),
    [
        ("k.test.", "without the final dot"),
        ("K.test", "in lower case"),
        ("k.test.:9093", "without the port and without the final dot"),
    ],
)
def test_host_name_in_another_notation_is_refused_with_its_fix(name, fix):
    with pytest.raises(SettingsError, match=f"write 'k.test', {fix}$"):
        CommonSettings.load({"common_cluster": "a", "common_hostname": name})


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("ansible_host", "'ssh_hostname'"),
        ("ansible_ssh_private_key_file", "'ssh_key'"),
        ("ansible_python_interpreter", "remove it"),
        ("kafka_connect_custom_properties", "'connect_config'"),
        ("ssl_enabled", "TLS is always on"),
    ],
)
def test_name_from_ansible_gets_its_counterpart(name, message):
    (line,) = find_unknown_keys({name: 1}, ROLES, (), "")
    assert message in line


def test_name_from_ansible_with_a_roles_prefix_gets_the_same_advice_from_the_role():
    with pytest.raises(SettingsError, match="did you mean 'kafka_config'"):
        KafkaSettings.load({"kafka_broker_custom_properties": {}})


def test_counterparts_of_ansibles_names_exist():
    keys = {key for role in ROLES for key in role.field_names_by_key()}
    assert all(it in keys or it.startswith("ssh_") for _, it in ansible_names._SETTINGS)


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("kafka_topics", "did you mean 'access_topics'?"),
        ("kafka_acls", "did you mean 'access_acls'?"),
        ("kafka_log_retention_hours", "set 'log.retention.hours' in kafka_config"),
        ("kafka_num_partitions", "set 'num.partitions' in kafka_config"),
        ("kafka_auto_create_topics_enable", "declare topics in access_topics"),
        ("kafka_home", "lists all settings"),
        ("kafka_retention", "lists all settings"),
        ("kafka_heep", "did you mean 'kafka_heap'?"),
        ("kafka_heap_size", "did you mean 'kafka_heap'?"),
    ],
)
def test_unknown_setting_gets_no_suggestion_that_only_shares_its_prefix(name, advice):
    (line,) = find_unknown_keys({name: 1}, ROLES, (), "")
    assert line.endswith(advice)
    with pytest.raises(SettingsError) as caught:
        KafkaSettings.load({name: 1})
    assert line in str(caught.value)
