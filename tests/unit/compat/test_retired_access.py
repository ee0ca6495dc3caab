"""Former functions for connectors, ACLs, the quorum and migrations keep their arguments and
results.
"""

import json
import subprocess
from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access import operations as access
from strongbox.roles.access import shell_commands
from strongbox.roles.access.host.reconcile import AccessListing
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.connect import operations as connect
from strongbox.roles.connectors import operations as connectors
from strongbox.roles.connectors import plan
from strongbox.roles.connectors.host import reconcile, retrying_rest_client, secret_files
from strongbox.roles.connectors.host.reconcile import ConnectorDiff, ConnectorFindings
from strongbox.roles.controller import operations as controller
from strongbox.roles.controller.host import controller_probes
from strongbox.roles.migration import facts
from strongbox.services.broker_controller_common import QuorumAccess, ZookeeperAccess
from strongbox.services.host import quorum_admin, zookeeper_migration_state
from strongbox.services.java_service import UnitGuard
from strongbox.wiring import access as access_wiring
from tests.support.execution.preloaded import run_preloaded
from tests.support.hosts.call_replies import answer
from tests.unit.protocol.kafka_api_support import ACTIVE, CONTROLLERS
from tests.unit.roles.connect.worker_support import Answers, asked
from tests.unit.roles.connectors.evidence_support import CONFIG, Rest
from tests.unit.roles.controller.files_support import host
from tests.unit.roles.kafka.operations_support import NAMES, Run
from tests.unit.roles.kafka.partition_state_support import broker, stores
from tests.unit.services.migration_state_support import MOVED, ZooKeeper, local_host
from tests.unit.services.quorum_admin_support import CLUSTER, KEPT, QUORUM
from tests.unit.wiring.migration_support import declare

__all__ = ["asked", "stores"]
NOBODY = json.dumps({"servers": ["localhost:1"], "keystore": "", "truststore": "", "password": ""})


def shell(command, sent=None):
    return subprocess.run(
        ["sh", "-c", command], input=json.dumps(sent), capture_output=True, text=True, check=False
    )


def test_former_secret_files_command_still_runs_its_steps(tmp_path):
    def run(step, **sent):
        done = shell(connectors.secret_files_script_command(step, str(tmp_path), "root"), sent)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout or "null")

    files = {"a": {"key": "secret"}}
    (tmp_path / "a/1").mkdir(parents=True)
    (tmp_path / "a/1/key").write_text("secret")
    run("write", numbers={"a": 1}, files=files)
    versions = {"a": {"all": [1], "same": [1]}}
    assert run("look", files=files) == versions
    assert secret_files.find_matching_secret_versions(tmp_path, files) == versions
    assert plan.choose_secret_version(versions.values()) == 1
    assert run("held", names=["a"], file="key") == {"a": "secret"}
    assert run("old", numbers={}, stay=[]) == {"old": [f"{tmp_path}/a"]}
    run("clean", numbers={}, stay=[])
    assert not [*tmp_path.iterdir()]


def test_former_worker_command_and_readiness_check_still_run(asked, tmp_path, monkeypatch):
    server, identity = asked
    for name, path in zip(("w.p12", "w-trust.p12", "w.password"), identity, strict=True):
        (tmp_path / name).symlink_to(path)
    question = retrying_rest_client.parse_worker_connection(
        json.dumps({"at": server, "workers": [server], "store": f"{tmp_path}/w", "secrets": "/no"})
    )
    pages = {"/": (200, b"{}"), "/connectors?expand=info&expand=status": (200, b"{}")}
    monkeypatch.setattr(Answers, "responses", pages)
    for step, result in {
        "look": {"connectors": []},
        "compare": {"changes": [], "refused": [], "others": [], "rest": [], "kept": 0},
        "verify": {"connectors": 0, "properties": 0, "deviations": [], "clear": []},
        "pause": {"refused": "there is no connector a (existing connectors: none)"},
    }.items():
        done = shell(connectors.reconcile_script_command(question, step), {"names": ["a"]})
        assert json.loads(done.stdout) == result
    worker = SimpleNamespace(port=int(server.partition(":")[2]))
    node = SimpleNamespace(server=server, rest_credential_paths=identity, worker=worker)
    for status, code in ((200, 0), (503, 1)):
        pages["/health"] = status, b""
        done = shell(f"{connect.ready_command(node)} && true")
        assert (done.returncode, done.stdout + done.stderr) == (code, "")


def test_former_connector_functions_return_dictionaries():
    rest, wanted = Rest(a=(CONFIG, "PAUSED")), plan.DesiredConnectors({"a": CONFIG})
    assert reconcile.diff_and_validate_connectors(rest, wanted, {})["rest"] == ["a"]
    (summary,) = reconcile.summarize_connectors({"a": plan.ObservedConnector(CONFIG)}, [])
    assert (summary["class"], summary["runs"]) == (CONFIG["connector.class"], False)
    assert retrying_rest_client.to_masked_json(["a secret"], ["secret"]) == '["a ********"]'


def test_connector_operations_take_and_return_dictionaries():
    name, question = NAMES[0], retrying_rest_client.WorkerConnection("", [], "", "")
    declared = connectors.DeclaredConnectors({}, {}, {}, {})
    replies = {
        ".probe_secret_versions": answer({"a": plan.SecretVersions([1], [])}),
        ".compare_connectors": answer(ConnectorDiff(["+ a"], [], ["b"], [], 0)),
        ".verify_connectors": answer(ConnectorFindings(1, 2, ["drift"], [])),
    }
    with Run({name: replies}) as run:
        found = connectors.fetch_secret_versions(name, "/", "root", {"a": {}})
        assert found == {"a": {"all": [1], "same": []}}
        found = connectors.fetch_drift_and_secret_findings(name, question, {})
        assert found["deviations"] == ["drift"]
        found = connectors.fetch_connector_diff(name, question, declared)
        assert found["others"] == ["b"]
        (command,) = run.commands(
            name, connectors.sync_connectors, question=question, declared=declared, found=found
        )
    assert "apply_connectors" in command


def test_former_acl_command_and_function_report_the_same_connection_error():
    done = shell(shell_commands.reconcile_command(NOBODY, "look"))
    assert json.loads(done.stdout) == {"problem": "localhost:1: Connection refused"}
    found = access.run_reconcile_step(local_host(), NOBODY, "compare", DesiredAccess().to_json())
    assert found == json.loads(done.stdout)


def test_acls_are_listed_as_a_dictionary(tmp_path):
    acl = Acl("TOPIC", "a", "LITERAL", "User:a", "*", "READ", True)
    listing = AccessListing(frozenset([acl]), [], [("a", "SCRAM-SHA-512")])
    expected = {"rights": [acl], "quotas": [], "logins": [("a", "SCRAM-SHA-512")]}
    cluster = declare(tmp_path, ("controllers", "brokers"))
    question = access_wiring.admin_connection_by_broker(cluster)["brokers2"]
    assert json.loads(question)["servers"][0].startswith("brokers2:")
    with Run({NAMES[0]: {".list_access": answer(listing)}}) as run:
        of = run.state.inventory.get_host(NAMES[0])
        assert access.query_acls_quotas_scram_users(of, question) == expected


# Runs in a subprocess, because importing these modules monkey-patches the standard library.
CLI_QUERIES = """
from strongbox.cli import access_query, connectors_rest_calls
from strongbox.roles.access.host.reconcile import AccessListing

connectors_rest_calls._call_any_worker = lambda *_: []
assert connectors_rest_calls.run_connector_action("", "look") == {"connectors": []}
assert connectors_rest_calls.run_connector_action("", "pause", ["a"]) == {}
listing = AccessListing([], [], [("a", "SCRAM-SHA-512")])
access_query.query_any_broker_for_access = lambda *_: ("b", listing)
print(access_query.query_broker_access(None, ""))
"""


def test_queries_of_commands_return_dictionaries():
    printed = run_preloaded(CLI_QUERIES)
    expected = {"rights": [], "quotas": [], "logins": [("a", "SCRAM-SHA-512")]}
    assert printed == f"{('b', expected)}\n"


def test_former_client_usage_fact_parses_the_usage_log(tmp_path):
    (tmp_path / "uses").write_text("5\n7 a b c d e f g h\n")
    fact = access.ClientUsageFact()
    output = shell(fact.command(file=f"{tmp_path}/uses").get_raw_value()).stdout
    assert fact.process(output.splitlines()) == (5, [(7, *"abcdefgh")])


def test_former_quorum_command_and_readiness_check_still_run(stores):
    with broker(stores, KEPT | {QUORUM: ACTIVE, CLUSTER: CONTROLLERS}) as port:
        server = f"localhost:{port}"
        quorum = QuorumAccess([server], stores.internal, 1002, server)
        report = json.loads(shell(quorum.admin_command("look")).stdout)
        assert report["answers"] and report["quorum"]["leader"] == 1001
        assert quorum_admin.probe_quorum_state(quorum.admin_arguments) == report
        assert controller_probes.query_quorum_with_timeout(quorum.question) == report
        assert shell(quorum.ask_command("id")).stdout == "yT2dNSqMQQmIXjyEIiYfBA\n"
        for step in ("[9]", "upgraded [9]", "forget []", "open"):
            assert shell(quorum.admin_command(step)).returncode == 0
        for node, code in ((1002, 0), (1003, 1)):
            settings = SimpleNamespace(port=port)
            of = SimpleNamespace(settings=settings, quorum=replace(quorum, node=node))
            assert shell(controller.ready_command(of)).returncode == code


def test_former_format_storage_command_refuses_an_unmounted_volume(tmp_path):
    of = replace(host(), guard=UnitGuard((str(tmp_path),)))
    done = shell(of.quorum.format_storage_command(of, of.properties))
    assert done.returncode == 1 and "a volume it needs is not mounted" in done.stderr


@pytest.mark.parametrize("answers", [True, False])
def test_former_migration_fact_returns_the_state_or_the_connection_error(answers):
    fact = facts.ZookeeperMigrationFact()
    if answers:
        nodes = zookeeper_migration_state.ClusterZnodes(ZooKeeper(MOVED), "/kafka")
        assert fact.read([zookeeper_migration_state.report_migration_state(nodes)]).epoch == 3
        return
    command = fact.command(ZookeeperAccess(["localhost:1"], "/kafka", None).admin_command("look"))
    output = shell(command.get_raw_value()).stdout
    assert fact.process(output.splitlines()) == "localhost:1: Connection refused"
