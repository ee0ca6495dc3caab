"""The report's table "Who can read this?", and the names of age recipients."""

import json
import re
from types import SimpleNamespace

import pytest
from pyrage import x25519

from strongbox.compliance.cryptoperiods import today_utc
from strongbox.custody.crypto_assets import list_wrapping_keys
from strongbox.custody.settings import CustodySettings
from strongbox.engine.call_format import HostCallError
from strongbox.engine.settings import SettingsError
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.host.read_access import ReadAccess
from strongbox.roles.access.host.super_users import SuperUsers
from strongbox.roles.messages import checks
from strongbox.roles.messages.host.key_survey import KeySpan, PartitionKeys
from strongbox.roles.messages.host.plaintext_search import OffsetRange
from strongbox.wiring import get_host_context
from strongbox.workflows.verify import topic_access
from strongbox.workflows.verify.role_assets import list_role_assets
from tests.support.key_services.custody import bao as bao
from tests.support.key_services.vault import ROOT
from tests.support.roles.messages.bundles import ORDERS
from tests.support.roles.messages.bundles import site as site
from tests.support.verification.crypto_assets import report

IDENTITY = x25519.Identity.generate()
ANNA, SAFE = str(IDENTITY.to_public()), str(x25519.Identity.generate().to_public())


@pytest.fixture(autouse=True)
def broker(monkeypatch):
    """The broker's replies: `acls`, and `keys`, the keys of the stored records."""
    replies = SimpleNamespace(acls=ReadAccess([], [], SuperUsers()), keys=[])
    monkeypatch.setattr(topic_access, "get_cached_or_query", lambda *_: reply(replies.acls))
    monkeypatch.setattr(checks, "get_cached_or_query", lambda *_: reply(replies.keys))
    monkeypatch.setattr(topic_access, "_find_cluster_baseline", lambda *_: [])
    return replies


def reply(value):
    if isinstance(value, Exception):
        raise value
    return value


def may_read(name, topic):
    return Acl("TOPIC", topic, "PREFIXED", f"User:{name}", "*", "READ", True)


def verify(site, **settings):
    site.write(**{"messages_topics": {"orders": ORDERS}} | settings)
    list_wrapping_keys.cache_clear()
    return report(list_role_assets(get_host_context(site.cluster("cluster.py"), "kafka1")))


def list_access(verified):
    return {it["name"]: it["access"] for it in json.loads(verified.as_json())["inventory"]["data"]}


def find_table(verified):
    return re.search(r"(?s)</header>\s*<h2>Who can read.*?</table>", verified.as_html(""))[0]


def test_each_kind_of_data_has_its_keys_and_named_holders(site):
    verified = verify(
        site,
        custody_recipients={"Anna Berg": ANNA, "safe": SAFE},
        messages_age_recipients={"orders": {"billing": SAFE}},
        messages_topics={"orders": ORDERS, "bills": ORDERS, "cards": ORDERS | {"readers": []}},
    )
    access = list_access(verified)
    assert access["Topics orders, bills"] == {
        "readers": ["billing"], "writers": ["payments"], "key holders": ["billing"],
    }  # fmt: skip
    assert access["Topic cards"]["readers"] == []
    assert {*access["Data volumes"]["key holders"]} == {"Anna Berg", "safe"}
    table, page = find_table(verified), verified.as_html("")
    assert "End to end, with age:orders" in table and "age1" not in table
    assert "a deleted one stays on the brokers' disks until its segment is deleted" in table
    assert "CA cluster g1" in page and "evidence_key_dates has no date for it" in page
    # An identity that has two uses is listed for each with that use alone.
    assert page.count(f"wrapping key {SAFE}<div") == 1
    assert page.count(f"message key age:orders for {SAFE}<div") == 1


def test_other_topics_are_grouped_by_the_readers_that_kafka_has(site, broker):
    logs = [f"logs-{number:02}" for number in range(12)]
    acls = [may_read("audit", "logs"), may_read("billing", "orders")]
    broker.acls = ReadAccess([*logs, "orders", "<b>\x1b"], acls, SuperUsers(["User:former"]))
    verified = verify(site)
    rows = {it.topics: it for it in verified.inventory.data if "super users" in it.access}
    assert [it.access["readers"] for it in rows.values()] == [(), ("audit",)]
    assert {"former", "admin@operators"} < {*rows[*logs].access["super users"]}
    table = find_table(verified)
    assert "In transit and at rest, but not end to end" in table
    assert "logs-09 and 2 more" in table and "logs-11" in table
    assert "&lt;b&gt;" in table and "\x1b" not in table and "whoever can read" not in table


def test_topics_are_open_to_all_while_no_acls_are_enforced(site, broker):
    broker.acls = ReadAccess(["a", "b"], [may_read("audit", "a")], SuperUsers(exempts_all=True))
    assert list_access(verify(site))["Topics a, b"]["readers"][0].startswith("anyone who can")


def test_what_the_broker_does_not_report_is_unknown(site, broker):
    site.declare(orders=ORDERS | {"readers": ["billing", "audit"]})
    site.client("payments")
    broker.acls = broker.keys = HostCallError("it is down")
    access = list_access(verify(site, messages_age_recipients={"orders": {"billing": SAFE}}))
    assert access["Topics without message encryption"]["readers"] == ["unknown: it is down"]
    assert access["Topic orders"]["possibly also"] == ["audit (may have records in orders)"]
    assert access["Topic orders"]["not read completely"] == ["it is down (in orders)"]
    access = list_access(verify(site, messages_topics={}))
    assert len(access["Older records of orders"]["possibly also"]) == 2
    (site.folder / "ca-trust/payments/recipients/age.list").write_text("damaged")
    (unknown,) = list_access(verify(site))["Topic orders"]["former key holders"]
    assert unknown.startswith("unknown: ") and "age.list is damaged" in unknown
    access = list_access(verify(site, messages_topics={}))
    older = access["Older records of any topic that has left messages_topics"]
    assert older == {"former key holders": [unknown]}


def test_rows_of_a_topic_that_is_no_longer_declared_name_different_records(site, broker):
    site.declare(orders=ORDERS)
    site.client("payments")
    broker.acls = ReadAccess(["logs", "orders"], [], SuperUsers())
    spans = [KeySpan("vault:transit/orders", 0, 0, True)]
    broker.keys = [PartitionKeys(OffsetRange("orders", "id", 0, 1, 1), spans)]
    rows = verify(site, messages_topics={}).inventory.data
    assert {it.name: it.encryption for it in rows if it.topics} == {
        "Older records of orders": "End to end, from when the topic was in messages_topics",
        "Other records of orders": "In transit and at rest, but not end to end",
        "Topic logs": "In transit and at rest, but not end to end",
    }


def test_only_recipient_of_the_volumes_is_the_operators(site):
    access = list_access(verify(site, custody_identity_file="~/payments.age"))
    assert access["Data volumes"]["key holders"] == ["the operator who has ~/payments.age"]
    access = list_access(verify(site, custody_recipients=[ANNA, SAFE]))
    assert f"the unnamed holder of {ANNA}" in access["Data volumes"]["key holders"]


def test_topic_that_may_get_plaintext_is_not_listed_as_for_its_readers_alone(site):
    topics = {
        "orders": ORDERS,
        "bills": ORDERS | {"clear_until": "9999-12-31"},
        "cards": ORDERS | {"clear_until": "2020-01-01"},
    }
    access = list_access(verify(site, messages_topics=topics))
    assert "also" not in access["Topics orders, cards"]
    assert "whoever has an ACL to read it" in access["Topic bills"]["also"][0]


def test_plain_lists_and_unencrypted_disks_are_shown_as_such(site, broker):
    broker.acls = ReadAccess(["logs"], [], SuperUsers())
    verified = verify(site, volumes_unencrypted=True, volumes_layout={})
    assert "In transit, but not end to end" in find_table(verified)
    access = list_access(verified)
    (recipient,) = site.settings["messages_age_recipients"]["orders"]
    assert access["Topic orders"]["key holders"] == [f"the unnamed holder of {recipient}"]
    assert access["Unencrypted disks"]["hosts"] == ["kafka1"] and "Data volumes" not in access


def test_message_key_in_vault_is_dated_without_a_cryptoperiod(site, bao, monkeypatch):
    monkeypatch.setenv("HOME", str(site.folder))
    settings = {
        "messages_vault_address": bao.address,
        "messages_vault_ca_file": str(bao.ca),
        "messages_vault_token_file": "/etc/token",
        "messages_topics": {
            name: ORDERS | {"keys": [f"vault:transit/{name}"]} for name in ("kafka", "other")
        },
    }
    table = verify(site, **settings).as_html("")
    assert "there is no Vault token in" in table and "not asked, as its service gave no" in table
    (site.folder / ".vault-token").touch(0o600)
    (site.folder / ".vault-token").write_text(ROOT)
    keys = {it.id: it for it, _ in verify(site, **settings).inventory.entries}
    assert keys["transit/kafka"].created == today_utc()


def test_names_change_no_key_and_are_shown_and_kept_by_custody(site, monkeypatch):
    named, plain = (
        CustodySettings.load({"custody_recipients": value}).create_key_wrapper()
        for value in ({"safe": SAFE, "anna": ANNA}, [ANNA, SAFE])
    )
    assert (named.describe(), named.recipients_digest) == (
        plain.describe(),
        plain.recipients_digest,
    )
    site.write(custody_recipients={"anna": ANNA})
    assert f"  anna: {ANNA}\n" in site.run("custody", "show", "-i", "cluster.py").output
    shown = site.run("custody", "show", "-i", "cluster.py", "--json").stdout
    assert json.loads(shown)["holders"] == {"anna": ANNA}
    monkeypatch.setattr("strongbox.cli.custody.read_cluster", site.cluster)
    printed = site.run("custody", "init", "-i", "cluster.py", "--identity", "ben.age").output
    assert f'custody_recipients = {{"anna": "{ANNA}", "holder 2": "age1' in printed


@pytest.mark.parametrize(
    "value",
    [{ANNA: "anna"}, {"anna": [ANNA]}, {"": ANNA}, {"a\nb": ANNA}, {1: ANNA}, {"anna": "age1"},
     {"anna": str(IDENTITY)}, {str(IDENTITY): ANNA}, {str(IDENTITY)[:60]: ANNA}],
    ids=range(9),
)  # fmt: skip
def test_bad_entry_is_refused_in_one_line_without_being_shown(value):
    with pytest.raises(SettingsError, match=r"^custody_recipients: [^\n]*$") as raised:
        CustodySettings.load({"custody_recipients": value})
    assert str(IDENTITY)[16:50] not in str(raised.value)
