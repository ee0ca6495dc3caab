"""What leaves the files leaves the cluster, and the plan says how to keep it."""

import ast
import re

import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.engine.file_plan import TakeoverPhase
from strongbox.inventory.cluster import with_takeover_phase
from strongbox.operator_io.secret_definition import MASK
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.plan import ObservedAccess, plan_access_changes
from strongbox.roles.connectors.settings import ConnectorsSettings
from strongbox.roles.kafka.host.scram_users import ScramDiff
from strongbox.wiring.access import desired_access_state
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer, problem
from tests.support.recorded import access, connectors
from tests.support.recorded.connectors import CONNECTORS, replies
from tests.support.recorded.connectors import workers as workers
from tests.support.recorded.revocations import JOINS
from tests.support.verification.outcomes import declare
from tests.support.wiring.connectors import cluster

READ = Acl("TOPIC", "orders", "LITERAL", "User:shop", "*", "READ", True)
SCRAM_STEP = """\
from pyinfra import host
from strongbox.roles.kafka.deploy import set_scram_passwords
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context
from strongbox.wiring.access import has_scram_users
cluster = begin_deploy()
here = get_host_context(cluster, host.name)
set_scram_passwords(here.brokers, None, lambda: has_scram_users(cluster))
"""


def read_declaration(output, setting):
    return ast.literal_eval(re.search(rf"(?ms)^{setting} = (.*?^\}})$", output)[1])


def list_removals(declared):
    found = ObservedAccess(acls=frozenset({READ}))
    return plan_access_changes(found, desired_access_state(declared)).old_acls


def test_last_acl_that_leaves_the_files_is_removed():
    assert list_removals(cluster()) == [READ]


@pytest.mark.parametrize("phase", TakeoverPhase)
def test_takeover_keeps_acls_while_the_old_brokers_run(tmp_path, phase):
    declared = with_takeover_phase(declare(tmp_path, ["brokers"], kafka_joins=JOINS), phase)
    assert list_removals(declared) == ([] if phase < TakeoverPhase.ALONE else [READ])


@pytest.mark.parametrize(("option", "code"), [("--dry", 0), ("-y", 1)])
def test_plan_prints_the_entry_that_keeps_an_acl(inventory, pyinfra, option, code):
    inventory.everywhere(access_acls={"shop": {"produces": ["bills"]}})
    group = READ._replace(kind="GROUP", name="it's --data skip_hosts=a")
    access.answer(inventory, changes=["- shop: Read topic orders"], removed_acls=[READ, group])
    output = ended(pyinfra(inventory, "deploys/access.py", option), code)
    may = [f'Read group "{group.name}"', "Read topic orders"]
    assert read_declaration(output, "access_acls") == {"shop": {"produces": ["bills"], "may": may}}


@pytest.mark.parametrize("listeners", [{"PARTNERS": {"port": 9095, "auth": "scram"}}, {}])
def test_last_scram_user_is_removed_and_the_plan_prints_its_entry(
    inventory, pyinfra, tmp_path, listeners
):
    inventory.everywhere(kafka_listeners=listeners)
    stored = [("ann", "SCRAM-SHA-256"), ("a'}\nb", "SCRAM-SHA-512")]
    access.set_replies(inventory, ".compare_credentials", kafka1=answer(ScramDiff([], stored)))
    listing = answer({"scram_users": stored})
    access.set_replies(inventory, ".prefetch_access", kafka1=listing)
    (tmp_path / "step.py").write_text(SCRAM_STEP)
    output = ended(
        pyinfra(inventory, str(tmp_path / "step.py"), "--dry"), 0,
        "remove the password of ann for SCRAM-SHA-256 (destructive)", r"new ones for them: a'}\nb",
    )  # fmt: skip
    assert read_declaration(output, "kafka_users") == {"ann": {"sha256_file": "secrets/ann.sha256"}}


def test_plan_prints_the_entries_that_keep_connectors(inventory, pyinfra, workers):
    sink = {"connector.class": "a.Sink", "name": "copy", "tasks.max": "2", "topics": "a, b",
            "table": "it's", "login": MASK,
            "consumer.override.ssl.keystore.location": "/a"}  # fmt: skip
    mirror = {"source.cluster.alias": "east", "topics": "eu[.].*"}
    undeclared = {"copy": sink, "mirror-east": mirror}
    connectors.answer(inventory, changes=["- connector copy"], undeclared=undeclared)
    output = ended(pyinfra(inventory, CONNECTORS, "--dry"), 0)
    pasted = {it: read_declaration(output, it) for it in ("connectors", "connect_mirrors")}
    settings = ConnectorsSettings.load(pasted)
    copy = settings.connectors["copy"]
    assert (copy.class_name, copy.tasks, copy.consumes) == ("a.Sink", 2, ("a", "b"))
    assert (copy.settings["table"], [*copy.secrets]) == ("it's", ["login"])
    assert settings.mirrors["east"].topics == ("eu.*",)


@pytest.mark.parametrize(
    ("reply", "code", "message"),
    [
        (answer({}), 0, "+ connector mirror-east"),
        (answer({"orders": 1}), 1, "mirror-east would skip or repeat messages"),
        (problem("orders-0 has no leader"), 1, "the mirrored topics could not be read"),
    ],
)
def test_mirror_starts_only_if_its_topics_are_known_to_be_new(
    inventory, pyinfra, workers, tmp_path, reply, code, message
):
    (tmp_path / "client.properties").write_text("bootstrap.servers=b:1\nsecurity.protocol=SSL\n")
    for name in ("truststore.pem", "keystore.pem"):
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(name)
    mirrors = {"east": {"bundle": str(tmp_path), "topics": ["orders"]}}
    inventory.everywhere(connectors={}, connect_mirrors=mirrors)
    connectors.answer(
        inventory, changes=["+ connector mirror-east"], former_topics={"mirror-east": ""}
    )
    versions = dict.fromkeys(("mirror-east", "mirror-east-groups"), {"all": [], "same": []})  # noqa: RUF024
    for name in ("connect1", "connect2"):
        inventory.data(name)["fake_responses"] |= replies(probe_secret_versions=versions)
    access.set_replies(inventory, ".list_written_topics", kafka2=reply)
    ended(pyinfra(inventory, CONNECTORS, "--dry"), code, message)


def check_drift(monkeypatch, **results):
    """Run `strongbox drift` without a deploy's name.

    :param results: by deploy, the exit code of its dry run and whether that has a change.
    """

    def run_pyinfra(words):
        name = next(name for name in results if name in words[1])
        code, has_change = results[name]
        plan = [{"name": f"step of {name}", "hosts_with_change": ["kafka1"] * has_change}]
        return code, str({"plan": plan}).replace("'", '"'), ""

    monkeypatch.setattr("strongbox.workflows.drift.read_cluster", lambda _: cluster())
    monkeypatch.setattr("strongbox.workflows.drift._run_pyinfra", run_pyinfra)
    return CliRunner().invoke(main, ["drift", "-i", "inventory.py"])


@pytest.mark.parametrize(
    ("results", "code", "message"),
    [
        ({}, 0, "in sync"),
        ({"access": (0, True)}, 2, "step of access"),
        ({"connectors": (0, True)}, 2, "step of connectors"),
        ({"access": (1, False)}, 1, "could not check for drift: access: "),
        ({"site": (0, True), "access": (1, False)}, 2, "access could not be compared"),
    ],
)
def test_drift_covers_access_and_connectors_by_default(monkeypatch, results, code, message):
    in_sync = dict.fromkeys(("site", "access", "connectors"), (0, False))
    result = check_drift(monkeypatch, **in_sync | results)
    assert (result.exit_code, message in result.output) == (code, True), result.output
