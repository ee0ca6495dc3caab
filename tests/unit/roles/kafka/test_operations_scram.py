"""What a run sends to a broker to test and set SCRAM passwords."""

import base64
from dataclasses import replace

import pytest
from pyinfra import logger

from strongbox.engine.file_plan import TakeoverPhase
from strongbox.roles.kafka import operations
from tests.support.hosts.call_replies import answer, problem
from tests.support.pki.tls import canary
from tests.support.roles.kafka.files import PEM, host
from tests.support.roles.kafka.operations import NAMES, Run

PASSWORD = canary()
BILLING = ["billing", "SCRAM-SHA-512"]
OLD = {"brokers": {9: "old:9092"}, "listeners": {"PLAINTEXT": 9092}}
KRAFT, ZOOKEEPER = OLD | {"controllers": "old:1"}, OLD | {"zookeeper": "old:1", "protocol": "2.8"}
EXPOSED = [
    *((KRAFT, phase) for phase in TakeoverPhase if phase < TakeoverPhase.CLOSED),
    *((ZOOKEEPER, phase) for phase in TakeoverPhase if phase < TakeoverPhase.OWN),
]


@pytest.fixture
def sync(tmp_path, monkeypatch):
    """Runs the operation. Returns its commands, and all the stdin that it has for the host."""
    file = tmp_path / "billing"
    file.touch(0o600)
    file.write_text(PASSWORD)

    def run_operation(reply, executing=True, phase=None, **settings):
        node = host(
            replace(PEM, added={"PARTNERS": PEM.client}),
            kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
            kafka_users={"billing": {"sha512_file": str(file)}},
            **settings,
        )
        if phase is not None:
            joins = node.settings.joins.copy_with_phase(phase)
            node = replace(node, settings=node.settings.model_copy(update={"joins": joins}))
        with Run({NAMES[0]: {"python3": reply}}, executing=executing) as run, run.on(NAMES[0]):
            connector, stdin = run.state.inventory.get_host(NAMES[0]).connector, []
            send = connector.run_shell_command

            def record(command, **options):
                stdin.append(options["_stdin"])
                return send(command, **options)

            connector.run_shell_command = record
            commands = [*operations.sync_scram_users._inner(node=node)]
            stdin += [command.connector_arguments["_stdin"] for command in commands]
            assert PASSWORD not in str([*map(str, commands), *run.asked(NAMES[0])])
        return commands, stdin

    return run_operation


def diff(to_set=(), to_remove=()):
    return answer({"to_set": to_set, "to_remove": to_remove})


@pytest.mark.parametrize("executing", [True, False])
@pytest.mark.parametrize(
    ("reply", "changes"),
    [
        (diff(), False),
        (diff(to_set=[BILLING]), True),
        (diff(to_remove=[["billing", "SCRAM-SHA-256"]]), True),
        (problem("Connection refused"), True),
        (diff(to_set=[["undeclared", "SCRAM-SHA-512"]]), False),
    ],
)
def test_passwords_are_set_only_when_they_differ(sync, reply, changes, executing):
    commands, stdin = sync(reply, executing)
    assert len(commands) == changes
    assert len(stdin) == 1 + changes, "one round trip tests all passwords"


@pytest.mark.parametrize("executing", [True, False])
def test_plaintext_scram_password_is_never_sent_to_a_host(sync, executing):
    _, stdin = sync(problem("Connection refused"), executing)
    sent = ["".join(item) for item in stdin]
    assert len(sent) == 2
    for form in (PASSWORD, base64.b64encode(PASSWORD.encode()).decode()):
        assert not any(form in text for text in sent)


def test_scram_salt_and_iterations_in_a_hosts_reply_are_ignored(sync):
    hostile = {"to_set": [BILLING], "to_remove": [], "salt": "AAAA", "iterations": 1 << 40}
    _, (tested, applied) = sync(answer(hostile))
    assert tested.asked[0].arguments == applied.asked[0].arguments[:2]
    (credential,) = applied.asked[0].arguments[1].values()
    assert credential.iterations == 16384


@pytest.mark.parametrize(("joins", "phase"), EXPOSED)
def test_no_credential_is_sent_while_a_plaintext_port_carries_metadata(
    sync, monkeypatch, joins, phase
):
    warnings = []
    monkeypatch.setattr(logger, "warning", warnings.append)
    commands, stdin = sync(problem("refused"), phase=phase, kafka_joins=joins)
    assert commands == [] and not any(payload.asked[0].arguments[1] for payload in stdin)
    (warning,) = warnings
    assert "the passwords of billing are not set or changed until" in warning
    assert ("old ZooKeeper" in warning) == (joins is ZOOKEEPER)


def test_takeover_keeps_undeclared_scram_users_until_the_plaintext_ports_close(sync):
    reply = diff(to_remove=[["stranger", "SCRAM-SHA-512"]])
    assert sync(reply, phase=TakeoverPhase.ALONE, kafka_joins=ZOOKEEPER) == ([], [])
    commands, stdin = sync(reply, phase=TakeoverPhase.CLOSED, kafka_joins=ZOOKEEPER)
    assert len(commands) == 1
    for payload in stdin:
        target, credentials = payload.asked[0].arguments[:2]
        assert (target.untouched, credentials) == (("billing",), {})


def test_passwords_are_set_by_the_run_that_closes_the_plaintext_ports(sync):
    (command,), _ = sync(diff([BILLING]), phase=TakeoverPhase.CLOSED, kafka_joins=KRAFT)
    target, credentials = command.calls[0].arguments[:2]
    assert target.connection.uses_tls and not target.untouched
    assert [*credentials] == [tuple(BILLING)]
