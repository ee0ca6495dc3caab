"""Package updates, run with pyinfra's state against recorded hosts."""

from unittest.mock import Mock

import pytest
from pyinfra.api.command import FunctionCommand, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.connectors.util import CommandOutput, OutputLine

from strongbox.engine.host_identity import set_pin
from strongbox.roles.patches import operations
from strongbox.roles.patches.host.pending_updates import PendingUpdates
from strongbox.roles.patches.operations import PatchTarget, check_patching_is_safe, install_updates
from strongbox.services.restart_batch_executor import BatchSchedule
from strongbox.services.restart_batches import ReplicaPlacement
from strongbox.services.restart_order import TurnCandidate
from tests.support.hosts.call_replies import answer
from tests.support.roles.kafka.operations import NAMES, Run

QUIET = {"kernel": "", "stale": False}
CURRENT = {**QUIET, "packages": [], "java": False, "problem": ""}


def done(monkeypatch, found, after=QUIET, reboot=False, executing=True):
    """Return the operation's steps in order; *after* is the host's state after the update."""
    steps, checks = [], []

    def opens():
        steps.append("prove keys")
        yield from ()

    node = PatchTarget(
        "kafka", "/usr/bin/java", reboot,
        gate=lambda: steps.append("gate"), check=lambda: checks.append(1), opens=opens,
    )  # fmt: skip

    def query(probe, _name):
        _, manager, _ = probe.arguments["asked"].arguments
        return PendingUpdates(**{"apt": found, "": after}[manager])

    monkeypatch.setattr(operations, "query_uncached", query)
    with Run({NAMES[0]: {}}, executing=executing) as run, run.on(NAMES[0]):
        check_patching_is_safe(node)
        for command in install_updates._inner(node=node):
            if isinstance(command, FunctionCommand):
                steps.append("reboot")
            elif isinstance(command, StringCommand):
                text = command.get_raw_value()
                is_fetch = "--download-only" in text
                steps.append("fetch" if is_fetch else "update" if "apt-get" in text else text)
    return steps if executing else [*(["check"] * len(checks)), *steps]


STOP = "systemctl stop kafka.service"


@pytest.mark.parametrize(
    ("found", "after", "steps"),
    [
        ({}, QUIET, []),
        ({"packages": ["vim"]}, QUIET, ["fetch", "update"]),
        ({"packages": ["openjdk"], "java": True}, QUIET, ["fetch", "gate", STOP, "update"]),
        ({"packages": ["zlib1g"]}, {**QUIET, "stale": True}, ["fetch", "update", "gate", STOP]),
        ({"stale": True}, {**QUIET, "stale": True}, ["gate", STOP]),
        ({"packages": ["linux-image-6.1.0-31-amd64"]}, {**QUIET, "kernel": "6.1.0-31-amd64"},
         ["fetch", "update", "prove keys", "gate", STOP, "reboot"]),
        ({"packages": ["openjdk", "linux-image-6.1.0-31-amd64"], "java": True},
         {**QUIET, "kernel": "6.1.0-31-amd64"},
         ["fetch", "prove keys", "gate", STOP, "update", "prove keys", STOP, "reboot"]),
        ({"kernel": "6.1.0-31-amd64"}, {**QUIET, "kernel": "6.1.0-31-amd64"},
         ["prove keys", "gate", STOP, "reboot"]),
    ],
)  # fmt: skip
def test_service_is_stopped_only_for_updates_that_affect_it(monkeypatch, found, after, steps):
    assert done(monkeypatch, {**CURRENT, **found}, after) == steps


def test_requested_reboot_also_applies_to_an_up_to_date_host(monkeypatch):
    assert done(monkeypatch, CURRENT, reboot=True) == ["prove keys", "gate", STOP, "reboot"]


def test_host_that_could_stop_alone_is_not_rebooted_if_its_batch_cannot(monkeypatch):
    monkeypatch.setattr(operations, "query_uncached", lambda *_: PendingUpdates(**CURRENT))
    node = PatchTarget("kafka", "/usr/bin/java", True, gate=Mock(), check=Mock(), opens=list)
    placement = ReplicaPlacement({name: set() for name in NAMES})
    schedule = BatchSchedule(
        map(TurnCandidate, NAMES), len(NAMES), placement, lambda: placement, lambda _: "ISR too low"
    )
    with (
        Run({NAMES[0]: {}}, executing=True) as run,
        run.on(NAMES[0]),
        pytest.raises(OperationError, match="ISR too low"),
    ):
        next(operations.install_updates_in_batch._inner(node, schedule, 0, resume=list))


def test_planning_only_checks_restart_safety_and_changes_nothing(monkeypatch):
    planned = {**CURRENT, "kernel": "6.1.0-31-amd64"}
    assert done(monkeypatch, planned, executing=False) == ["check", "true"]
    assert done(monkeypatch, {**CURRENT, "packages": ["vim"]}, executing=False) == ["true"]


@pytest.mark.parametrize(
    ("boots", "is_back", "asked"),
    [(["1", "", "", "1", "2"], True, 5), ([""], False, 1)],
)
def test_reboot_wait_ends_when_the_boot_id_changes(monkeypatch, boots, is_back, asked):
    monkeypatch.setattr(operations, "_AGAIN_S", 0)
    monkeypatch.setattr(operations.run_session, "relock_after_reboot", lambda _: None)
    host = Mock(
        connected=True, **{"connect.side_effect": lambda **_: setattr(host, "connected", 1)}
    )
    host.connector_data = {}
    set_pin(host, None)
    host.run_shell_command.side_effect = [
        (bool(boot), CommandOutput([OutputLine("stdout", line) for line in answer(boot)]))
        for boot in boots
    ]
    assert operations._reboot_and_reconnect(None, host) is is_back
    assert host.run_shell_command.call_count == asked


@pytest.mark.parametrize("found", [{"java": True, "packages": ["openjdk"]}, {"stale": True}])
def test_restart_without_a_reboot_is_checked_before_any_change(monkeypatch, found):
    assert done(monkeypatch, CURRENT | found, executing=False)[0] == "check"
