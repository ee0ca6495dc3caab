"""The output of `deploys/access.py`, `strongbox access` and `strongbox audit`."""

import json
from pathlib import Path

import pytest

from strongbox.engine.call_format import NEW_HOST
from strongbox.operator_io.change import Change
from tests.fake.conftest import ended
from tests.support.hosts import call_replies
from tests.support.pki import signing_ca
from tests.support.recorded.access import LIST, NOTHING, OUTDATED, answer, set_replies
from tests.support.recorded.audit import found, page
from tests.support.recorded.recorded_certificates import NOW, Recorded
from tests.support.recorded.revocations import JOINS
from tests.support.roles.kafka.settings import staff

ACCESS = "deploys/access.py"
DRIFT = ("-m", "strongbox", "drift")
AUDIT = ("-m", "strongbox", "audit", "-i")
RECORDS = Path(__file__).parents[2] / "data/audit/audit-20261222T101500Z.jsonl"
BOTH = ["+ billing: Read topic orders", "- shop: Read topic orders"]


def test_added_and_removed_acls_and_undeclared_topics_are_listed(inventory, pyinfra):
    others = NOTHING | {"topics": [f"old{number}" for number in range(12)]}
    answer(inventory, changes=BOTH, others=others)
    lines = ended(pyinfra(inventory, ACCESS, "--dry"), 0).splitlines()
    assert [it for it in lines if it[:3] in ("  +", "  -")] == [
        f"  {BOTH[0]}",
        f"  {BOTH[1]} (destructive)",
    ]
    assert "  already as declared: topics 1, ACLs 9998, quotas 0" in lines
    (line,) = [line for line in lines if "undeclared" in line]
    assert line.startswith("  undeclared topics are kept: old0, old1")
    assert line.endswith("old9 and 2 more")


def test_long_list_of_changes_is_cut_off_after_50(inventory, pyinfra):
    changes = [f"+ a{number}: Read topic a" for number in range(60)]
    answer(inventory, changes=changes, replicas=[f"t{it} lacks replicas" for it in range(70)])
    brief = ended(
        pyinfra(inventory, ACCESS, "--dry"),
        0,
        "and 10 more lines, which --diff prints",
        "and 20 more, which -v prints",
    )
    assert brief.count("Read topic a") == brief.count("lacks replicas") == 50
    ended(pyinfra(inventory, ACCESS, "--dry", "-v"), 0, "+ a59: Read topic a")


def test_long_list_hides_no_removal_and_counts_a_changed_value_once(inventory, pyinfra):
    changes = [f"+ a{number}: Read topic a" for number in range(3000)]
    changes += [Change("+ topic b: retention.ms=5", "- topic b: retention.ms=9", True)]
    changes += ["- c: Read group x=y", "- topic d, with all its messages"]
    losses = ["topic d: this run deletes all its records", "topic b: Kafka deletes old records"]
    answer(inventory, changes=changes, losses=losses, shortened_topics=1)
    output = ended(
        pyinfra(inventory, ACCESS, "--dry"), 0,
        "  - c: Read group x=y (destructive)\n  - topic d, with all its messages (destructive)\n",
        "  - topic b: retention.ms=9\n  + topic b: retention.ms=5 (destructive)\n",
        "topic b: Kafka deletes old records", ": 3003 changes, 0 restarts, 3 destructive\n",
    )  # fmt: skip
    assert len(output.splitlines()) < 65


def test_replication_factor_mismatch_fails_the_run_after_other_changes_are_applied(
    inventory, pyinfra
):
    answer(inventory, changes=BOTH, replicas=["orders does not have 3 replicas"], absent=["bils"])
    ended(
        pyinfra(inventory, ACCESS, "-y", approve=True), 1,
        "orders does not have 3 replicas",
        "failed (everything is as declared except replication factors: see above)",
        "access_delete_topics: there is no topic bils",
    )  # fmt: skip


def test_misspelt_topic_to_delete_fails_the_run_unless_it_is_in_the_files(inventory, pyinfra):
    answer(inventory, absent=["bils"])
    option = "--data", "access_delete_topics=bils"
    for how in ("-y", "--dry"):
        ended(pyinfra(inventory, ACCESS, how, *option), 1, "there is no topic bils: correct the")
    inventory.everywhere(access_delete_topics=["bils"])
    ended(pyinfra(inventory, ACCESS, "-y"), 0, "there is no topic bils")


def test_change_that_kafka_would_reject_stops_the_run_before_any_change(inventory, pyinfra):
    why = "topic a: Replication factor: 5 larger than"
    answer(inventory, changes=BOTH, refused=[why])
    ended(pyinfra(inventory, ACCESS, "-y"), 1, f"stopped: {why}", "Nothing was changed.")


def test_run_fails_if_no_broker_lists_topics_and_acls(inventory, pyinfra):
    silent = pyinfra(inventory, ACCESS, "--dry")
    ended(silent, 1, "no broker listed the topics, ACLs and quotas")
    without = pyinfra(inventory, ACCESS, "--dry", "--limit", "zookeepers")
    ended(without, 1, "--limit excludes every broker")


def test_dry_run_before_the_installation_lists_what_is_declared(inventory, pyinfra):
    inventory.everywhere(access_topics={"orders": {}}, fake_responses={"python3 -I": [NEW_HOST]})
    ended(pyinfra(inventory, ACCESS, "--dry"), 0, "no broker is installed yet", "+ topic orders")
    ended(pyinfra(inventory, ACCESS, "-y"), 1, "no broker listed")


def test_drift_lists_additions_and_removals_and_exits_with_2(inventory, pyinfra):
    answer(inventory, changes=BOTH)
    result = pyinfra(inventory, ACCESS, "-q", before=DRIFT)
    assert result.returncode == 2, result.stderr
    assert {f"  {BOTH[0]}", f"  {BOTH[1]} (destructive)"} <= {*result.stdout.splitlines()}


@pytest.mark.parametrize("next_host", ["connected", "isolated", "down"])
def test_listing_of_an_isolated_host_is_replaced_only_by_that_of_a_connected_one(
    inventory, pyinfra, tmp_path, next_host
):
    recorded = Recorded(inventory, tmp_path / "ca")

    def reply(user, lost):
        acl = ["TOPIC", "orders", "LITERAL", f"User:{user}", "*", "READ", True]
        listing = call_replies.answer({"acls": [acl], "is_isolated": bool(lost)})
        return {".list_access": listing, ".count_lost_peers": call_replies.answer(lost)}

    away = {".list_access": call_replies.problem("away")}
    last = away if next_host == "down" else reply("new", 2 * (next_host == "isolated"))
    replies = (reply("outdated", 2), away, last)
    for number, responses in enumerate(replies, 1):
        inventory.data(f"kafka{number}")["fake_responses"] = responses
    found = holders(recorded, pyinfra).keys() & {"outdated", "new"}
    assert found == {"new" if next_host == "connected" else "outdated"}
    warned = "may be outdated" in pyinfra(inventory, before=LIST).stderr
    assert warned == (next_host != "connected")


def holders(recorded, pyinfra):
    result = pyinfra(recorded.inventory, "--json", before=LIST)
    assert result.returncode == 0, result.stderr
    return {item["name"]: item for item in json.loads(result.stdout)["access"]}


def test_access_command_lists_principals_with_their_listeners_and_acls(
    inventory, pyinfra, tmp_path
):
    issuers = tmp_path / "company.pem"
    issuers.write_bytes(signing_ca.pem(signing_ca.root("Bank root", NOW).root))
    company = {"issuers": str(issuers), "applications": {"payroll": "CN=payroll,O=Bank"}}
    listeners = {
        "PARTNERS": {"port": 9095, "auth": "scram"},
        "COMPANY": {"port": 9096, **company},
        "STAFF": staff(port=9097, applications={"mail": "9c1e"}),
    }
    inventory.everywhere(kafka_listeners=listeners)
    recorded = Recorded(inventory, tmp_path / "ca")
    for name in ("orders", "idle", "leaked"):
        recorded.give(name)
    recorded.give("admin", admin=True)
    denied = [
        ["TOPIC", "*"], ["GROUP", "*"], ["TRANSACTIONAL_ID", "*"], ["CLUSTER", "kafka-cluster"]
    ]  # fmt: skip
    reply = {
        "acls": [
            ["TOPIC", "orders", "LITERAL", "User:orders", "*", "WRITE", True],
            ["TOPIC", "orders", "PREFIXED", "User:gone", "*", "READ", True],
            ["GROUP", "[/batch]etl", "LITERAL", "User:gone", "*", "READ", True],
            ["TOPIC", "orders", "LITERAL", "User:billing", "*", "READ", True],
            ["TOPIC", "orders", "LITERAL", "User:anna@example.com", "*", "READ", True],
            *([*what, "LITERAL", "User:leaked", "*", "ALL", False] for what in denied),
        ],
        "quotas": [[[["client-id", "etl"], ["user", "billing"]], {"consumer_byte_rate": 1e6}]],
        "scram_users": [["billing", "SCRAM-SHA-512"]],
    }
    # If one broker fails, the next one is asked.
    inventory.data("kafka1")["fake_responses"] = {".list_access": call_replies.problem("away")}
    inventory.data("kafka2")["fake_responses"] = {".list_access": call_replies.answer(reply)}
    found = holders(recorded, pyinfra)
    assert {name: item["problem"] for name, item in found.items()} == {
        "admin@operators": "", "broker@cluster": "", "orders": "", "billing": "",
        "idle": "may do nothing",
        "payroll": "may do nothing",
        "mail": "may do nothing",
        "anna@example.com": "",
        "*@example.com": "",
        "gone": "no way in on record",
        "leaked": "revoked",
    }  # fmt: skip
    assert found["orders"]["rights"] == ["Write topic orders"]
    (way,) = found["orders"]["ways_in"]
    assert (way["by"], way["listener"]) == ("certificate", "CLIENT")
    assert way["renewed"] < way["until"]
    (way,) = found["payroll"]["ways_in"]
    assert (way["by"], way["listener"]) == ("certificate of CN=payroll,O=Bank", "COMPANY")
    (way,) = found["mail"]["ways_in"]
    assert (way["by"], way["listener"]) == ("token of 9c1e", "STAFF")
    (way,) = found["anna@example.com"]["ways_in"]
    assert (way["by"], way["listener"]) == ("login with the company's account", "STAFF")
    assert found["billing"]["quotas"] == ["etl: consumer_byte_rate=1000000"]
    assert [way["listener"] for way in found["billing"]["ways_in"]] == ["PARTNERS"]
    shown = pyinfra(recorded.inventory, before=LIST)
    assert "no way in on record" in shown.stdout
    assert "Read group [/batch]etl" in shown.stdout
    # Without client authentication, every client is ANONYMOUS.
    inventory.everywhere(kafka_client_auth="none")
    found = holders(recorded, pyinfra)
    assert found["orders"]["problem"] == "no way in on record"
    assert [way["listener"] for way in found["ANONYMOUS"]["ways_in"]] == ["CLIENT"]
    assert [way["listener"] for way in found["admin@operators"]["ways_in"]] == ["INTERNAL"]


def test_connect_workers_and_connectors_are_listed_as_able_to_authenticate(
    inventory, pyinfra, tmp_path
):
    software = {"kafka_archive": str(inventory.archive), "kafka_archive_sha512": "0" * 128}
    inventory.groups["connect"] = [("@fake/connect1", {"common_hostname": "connect1", **software})]
    inventory.everywhere(connectors={"shop-db": {"class": "a.Source", "produces": ["shop.*"]}})
    rights = [["TOPIC", "a", "LITERAL", f"User:{name}", "*", "WRITE", True]
              for name in ("connect", "shop-db")]  # fmt: skip
    reply = {"acls": rights, "quotas": [], "scram_users": []}
    inventory.data("kafka1")["fake_responses"] = {".list_access": call_replies.answer(reply)}
    found = holders(Recorded(inventory, tmp_path / "ca"), pyinfra)
    assert [found[name]["problem"] for name in ("connect", "shop-db")] == ["", ""]


@pytest.mark.parametrize("closed", [(), ("kafka1", "kafka2")], ids=["all open", "one open"])
def test_all_principals_are_listed_as_unrestricted_while_a_broker_has_a_plaintext_port(
    inventory, pyinfra, tmp_path, closed
):
    del inventory.groups["zookeepers"]
    inventory.everywhere(kafka_joins=JOINS)
    recorded = Recorded(inventory, tmp_path / "ca")
    recorded.give("orders")
    reply = {"acls": [], "quotas": [], "scram_users": []}
    for name in ("kafka1", "kafka2", "kafka3"):
        protocols = "INTERNAL:SSL" if name in closed else "INTERNAL:SSL,PLAINTEXT:PLAINTEXT"
        properties = {"listener.security.protocol.map": protocols, "zookeeper.connect": "old1:2181"}
        inventory.data(name)["fake_responses"] = {
            ".list_access": call_replies.answer(reply),
            "text_file_probes.probe_properties_file": call_replies.answer(properties),
        }
    found = holders(recorded, pyinfra)
    for name in ("orders", "ANONYMOUS"):
        assert found[name]["rights"] == ["everything, until the old ports close"]
    assert [way["listener"] for way in found["ANONYMOUS"]["ways_in"]] == ["PLAINTEXT"]


def test_listing_warns_of_a_broker_whose_takeover_phase_is_unknown(inventory, pyinfra):
    del inventory.groups["zookeepers"]
    inventory.everywhere(kafka_joins=JOINS)
    closed = {"listener.security.protocol.map": "INTERNAL:SSL", "zookeeper.connect": "old1:2181"}
    for name in ("kafka1", "kafka2", "kafka3"):
        reply = call_replies.problem("away") if name == "kafka3" else call_replies.answer(closed)
        inventory.data(name)["fake_responses"] = {
            ".list_access": call_replies.answer({"acls": []}),
            "text_file_probes.probe_properties_file": reply,
        }
    ended(pyinfra(inventory, before=LIST), 0, "strongbox: @fake/kafka3 did not answer")


def test_used_acls_are_printed_under_the_setting_name_that_the_folder_uses(inventory, pyinfra):
    """Users append the output to their settings, where a setting and its alias would conflict."""
    inventory.everywhere(fake_responses={".read_usage_log": call_replies.answer([1, []])})
    assert pyinfra(inventory, "--used", before=LIST).stdout == "access_acls = {\n}\n"
    inventory.everywhere(access_acls={})
    assert pyinfra(inventory, "--used", before=LIST).stdout == "access_acls = {\n}\n"


@pytest.mark.parametrize("log", [[10**20, []], [1, [[10**20, *"abcdefgh"]]]])
def test_a_usage_log_with_an_impossible_time_is_reported(inventory, pyinfra, log):
    inventory.everywhere(fake_responses={".read_usage_log": call_replies.answer(log)})
    ended(pyinfra(inventory, "--used", before=LIST), 1, "kafka1 reported no usage", "impossible")


def test_incomplete_comparison_from_a_broker_is_refused(inventory, pyinfra):
    answer(inventory, kept={"topics": 1})
    ended(pyinfra(inventory, ACCESS, "--dry"), 1, "@fake/kafka1: ", "unexpected output")


def test_brokers_duration_estimate_cannot_remove_the_timeout(inventory, pyinfra):
    answer(inventory, changes=BOTH, lasts_s=-1800)
    ended(pyinfra(inventory, ACCESS, "-y", "-vv", approve=True), 0, "t=3600; timeout")
    answer(inventory, changes=BOTH, lasts_s=1e308)
    ended(pyinfra(inventory, ACCESS, "-y", approve=True), 0)


def test_access_command_fails_and_prints_nothing_if_no_broker_lists_acls(inventory, pyinfra):
    result = pyinfra(inventory, before=LIST)
    assert (result.returncode, result.stdout) == (1, "")
    assert "could not list principals: no broker listed its ACLs:" in result.stderr


def test_verify_reports_acls_that_differ_from_the_declaration(inventory, pyinfra, tmp_path):
    inventory.everywhere(evidence_dir=str(tmp_path / "evidence"))

    def claimed(**declared):
        inventory.everywhere(**declared)
        result = pyinfra(inventory, "deploys/verify.py", "--json")
        claims = {item["id"]: item for item in json.loads(result.stdout)["claims"]}
        found = claims["access.declared"]["answers"] if "access.declared" in claims else []
        return [line for item in found for line in item["evidence"]]

    answer(inventory, changes=BOTH, others=NOTHING | {"topics": ["old"]})
    assert claimed() == BOTH, "the last access setting has left the files"
    assert claimed(access_acls={"billing": {"consumes": "orders"}}) == BOTH
    answer(inventory, outdated=["kafka2.fake.test:9093"])
    assert claimed()[0].startswith("kafka2.fake.test:9093 enforces other ACLs")
    answer(inventory, changes=BOTH, others=NOTHING | {"topics": ["old"]})
    assert claimed(access_complete="topics") == [*BOTH, "- topic old"]
    # Connect's internal topics count as undeclared only if the inventory has no workers.
    answer(inventory, changes=BOTH, others=NOTHING | {"topics": ["old", "workers-fake-configs"]})
    assert claimed() == [*BOTH, "- topic old", "- topic workers-fake-configs"]
    software = {"kafka_archive": str(inventory.archive), "kafka_archive_sha512": "0" * 128}
    inventory.groups["connect"] = [("@fake/connect1", {"common_hostname": "connect1", **software})]
    assert claimed(access_acls={"billing": {"consumes": "orders"}}, access_complete="topics",
                   evidence_dir=str(tmp_path / "evidence")) == [*BOTH, "- topic old"]  # fmt: skip


def test_audit_command_reads_events_from_hosts_and_reports_a_modified_one(inventory, pyinfra):
    lines = RECORDS.read_bytes().splitlines(keepends=True)
    whole, changed = page(lines), page([*lines[:5], *lines[6:]])

    def say(name, checked):
        inventory.data(name)["fake_responses"] = {
            "search.search_exact_events": found(lines[:3], left_out=5),
            "log_pages.read_log_page": checked,
        }

    say("kafka1", whole)
    shown = pyinfra(inventory, "--who", "billing", before=AUDIT)
    ended(
        shown,
        1,
        "read topic orders",
        "kafka1: 5 older events omitted",
        "kafka2: audit log could not be read",
    )
    ended(pyinfra(inventory, "check", before=AUDIT), 1, "8 events", "hash chain intact")
    say("kafka1", changed)
    output = ended(pyinfra(inventory, "check", before=AUDIT), 2, "CHANGED OR MISSING")
    assert "  before event 7 at 2026-12-22 10:" in output
    inventory.data("kafka1")["fake_responses"] = {}
    ended(pyinfra(inventory, "check", before=AUDIT), 1, "kafka1: audit log could not be read")


def test_controllers_that_wait_for_a_migration_need_no_audit_log(inventory, pyinfra):
    software = {"kafka_archive": str(inventory.archive), "kafka_archive_sha512": "0" * 128}
    own = {"controller_id": 9, "common_hostname": "c1", "common_addresses": ["10.0.9.1"]}
    inventory.groups["controllers"] = [("@fake/c1", own | software)]

    def says(*empty):
        return {"search.search_exact_events": found(empty=empty)}

    inventory.everywhere(fake_responses=says())
    folders = ("/srv/strongbox/kafka-controller/audit", "/srv/strongbox/host-audit")
    inventory.data("c1")["fake_responses"] = says(*folders)
    ended(pyinfra(inventory, "--refused", before=AUDIT), 0, "no matching audit events")
    inventory.data("zk1")["fake_responses"] = says(folders[1])
    ended(pyinfra(inventory, "--refused", before=AUDIT), 1, f"zk1: {folders[1]} has no audit")


@pytest.mark.parametrize("changes", [["- billing: Read topic orders"], []], ids=["run", "rerun"])
def test_broker_that_keeps_the_previous_acls_fails_the_run_unless_skipped(
    inventory, pyinfra, changes
):
    answer(inventory, changes=changes)
    set_replies(inventory, ".confirm_access", kafka2=OUTDATED)
    line, skip = "@fake/kafka2 has not confirmed the topics, ACLs", "skip_hosts=@fake/kafka2"
    ended(pyinfra(inventory, ACCESS, "-y", approve=True), 1, line, skip)
    ended(pyinfra(inventory, ACCESS, "-y", "--limit", "@fake/kafka1", approve=True), 1, line)
    ended(pyinfra(inventory, ACCESS, "--dry"), 0, line)
    skipping = pyinfra(inventory, ACCESS, "-y", "--data", skip, approve=True)
    assert "confirmed" not in ended(skipping, 0)


def test_deploy_moves_away_from_isolated_brokers(inventory, pyinfra):
    answer(inventory, changes=["- billing: Read topic orders"])
    inventory.data("kafka3")["fake_responses"] = {**inventory.data("kafka1")["fake_responses"]}
    answer(inventory)
    one, none = call_replies.answer(1), call_replies.answer(0)
    set_replies(inventory, ".count_lost_peers", kafka1=one, kafka2=one, kafka3=none)
    ended(pyinfra(inventory, ACCESS, "-y", approve=True), 0, "- billing: Read topic orders")


def test_dry_run_that_is_limited_to_an_outdated_broker_names_it(inventory, pyinfra):
    answer(inventory)  # its host compares the state of a connected broker
    dry = (ACCESS, "--dry", "--limit", "@fake/kafka1")
    set_replies(inventory, ".confirm_access", kafka1=OUTDATED)
    ended(pyinfra(inventory, *dry), 0, "@fake/kafka1 has not confirmed")
    set_replies(inventory, ".confirm_access", kafka2=OUTDATED, kafka3=OUTDATED)
    assert "confirmed" not in ended(pyinfra(inventory, *dry), 0), "the change is still to be made"
