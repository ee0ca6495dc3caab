"""The rules for encrypted topics in a plan."""

from dataclasses import replace

from strongbox.roles.access.acl_format import _list_access_changes
from strongbox.roles.access.encryption_rules import is_encryption_rule
from strongbox.roles.access.host.reconcile import build_change_requests
from strongbox.roles.access.plan import DesiredAccess, ObservedAccess, plan_access_changes
from strongbox.wiring.access import desired_access_state
from tests.support.roles.access.settings import cluster

_KEY = {"keys": ["vault:transit/cards"], "writers": ["till"], "readers": []}
_VAULT = {"messages_vault_address": "https://vault.test", "messages_vault_token_file": "/token"}


def _declare(**topics):
    declared = {name: _KEY | more for name, more in topics.items()}
    return desired_access_state(cluster(messages_topics=declared, **_VAULT))


def _list_topic_changes(before, desired):
    found = ObservedAccess(acls=before.acls)
    changes = _list_access_changes(plan_access_changes(found, desired), found, {})
    return [(it.text, it.is_destructive) for it in changes if it.text[2:].startswith("topic ")]


def test_plan_has_a_line_for_each_topic_and_mirror():
    desired = _declare(cards={"mirrors": ["eu.cards"], "clear_until": "2099-12-31"}, **{"a-*": {}})
    accept = "brokers accept only encrypted messages"
    assert _list_topic_changes(DesiredAccess(), desired) == [
        (f"+ topic a-*: {accept}", False),
        (f"+ topic cards: {accept} after 2099-12-31", False),
        (f"+ topic eu.cards: {accept} of cards after 2099-12-31", False),
    ]


def test_allowing_plaintext_again_needs_approval_and_works_during_a_takeover():
    removal = ("- topic cards: brokers accept only encrypted messages", True)
    for desired in (_declare(), _declare(cards={"clear_until": "2099-12-31"})):
        keeping_acls = replace(desired, complete=frozenset())
        assert removal in _list_topic_changes(_declare(cards={}), keeping_acls)


def test_run_that_applies_only_some_acls_keeps_the_rules():
    assert not _list_topic_changes(_declare(cards={}), DesiredAccess())


def test_rule_is_created_in_an_earlier_request_than_the_writers_acl():
    nothing, desired = ObservedAccess(), _declare(cards={})
    assert any(map(is_encryption_rule, desired.acls))
    requests = build_change_requests(nothing, plan_access_changes(nothing, desired), dry=False)
    first, second = map(repr, requests)
    assert "strongbox-encrypted:cards" in first and "User:till" not in first
    assert "User:till" in second
