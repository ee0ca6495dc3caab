"""Each finding of `strongbox status` has a row in the table of faults, and a fix that parses."""

import re
import shlex
import sys
from dataclasses import asdict, replace
from pathlib import Path
from types import SimpleNamespace
from typing import get_args

import click
import pytest
from click.testing import CliRunner

from lab.state import PROJECT
from strongbox.cli import main
from strongbox.operator_io.suggested_commands import CommandForm, rewrite_commands, use_command_form
from strongbox.roles.tls.expiry_report import CertificateLocation, CertificateStatus
from strongbox.workflows.status import findings as status_findings
from strongbox.workflows.status.findings import FindingId, list_findings
from tests.support.scenarios import status_faults as table
from tests.support.scenarios.status_faults import FAULTS, HEALTHY, observe

_FORM = CommandForm("inventories/lab.py", is_strongbox=True)


def rewrite(text):
    with use_command_form(_FORM):
        return rewrite_commands(text)


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    (tmp_path / "inventories").mkdir()
    (tmp_path / _FORM.inventory).touch()
    (tmp_path / "deploys").symlink_to(PROJECT / "deploys")
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("STRONGBOX_INVENTORY", raising=False)


def _print(observed):
    return [
        asdict(replace(it, problem=rewrite(it.problem), fix=rewrite(it.fix)))
        for it in list_findings(observed)
    ]


def _parse(line):
    command, context, words = main, None, shlex.split(line)[1:]
    while isinstance(command, click.Group):
        context = click.Context(command, parent=context)
        _, command, words = command.resolve_command(context, words)
    command.make_context(command.name, words, parent=context)


def test_every_finding_has_a_row_and_is_in_the_manual():
    declared = {*get_args(FindingId)}
    source = Path(status_findings.__file__).read_text()
    assert {*re.findall(r'Finding\(\s*"([^"]+)"', source)} <= declared
    assert {fault.finding for fault in FAULTS.values()} == declared
    manual = (PROJECT / "docs/outages.md").read_text()
    assert [name for name in sorted(declared) if f"`{name}`" not in manual] == []


@pytest.mark.parametrize("name", FAULTS)
def test_fault_is_named_with_its_severity_and_its_commands_parse(name):
    fault = FAULTS[name]
    findings = _print(fault.observed)
    table.select_commands(fault, table.find_finding(fault, findings))
    for item in findings:
        for line in table.list_commands(f"{item['problem']}; {item['fix']}"):
            if line.startswith("strongbox "):
                _parse(line)
    if fault.afterwards:
        assert table.find_finding(FAULTS[fault.afterwards], findings)
    if fault.also_in:
        file, _, function = fault.also_in.partition("::")
        assert f"def {function}(" in (PROJECT / file).read_text()


@pytest.mark.parametrize("name", FAULTS)
def test_fault_has_the_documented_exit_code_also_beside_a_note(name, monkeypatch):
    observed = replace(FAULTS[name].observed, uncommitted={"": ["ca/lab"]})
    query = SimpleNamespace(collect_status=lambda *_: observed)
    monkeypatch.setitem(sys.modules, "strongbox.workflows.status.observation", query)
    result = CliRunner().invoke(main, ["status", _FORM.inventory], catch_exceptions=False)
    code = {"note": 0, "unknown": 1, "warning": 2, "critical": 2}[FAULTS[name].severity]
    has_drift = FAULTS[name].finding.endswith(".outdated")
    headline = "lab: healthy, but not as declared\n" if has_drift else "lab: healthy\n"
    assert (result.exit_code, result.stdout.startswith(headline)) == (code, code == 0)
    assert result.stdout.split("\n\n")[0].splitlines()[-2].startswith("note: changes in ca/lab")


@pytest.mark.parametrize(
    ("changes", "code"),
    [({}, 0), ({"uncommitted": {"": ["ca/lab"]}}, 2), ({"notes": ["a note without an id"]}, 2)],
)
def test_notes_exit_with_2_on_request(changes, code, monkeypatch):
    query = SimpleNamespace(collect_status=lambda *_: observe(**changes))
    monkeypatch.setitem(sys.modules, "strongbox.workflows.status.observation", query)
    assert CliRunner().invoke(main, ["status", _FORM.inventory]).exit_code == 0
    assert (
        CliRunner().invoke(main, ["status", _FORM.inventory, "--fail-on-notes"]).exit_code == code
    )


def test_advice_for_a_hung_broker_names_the_wait_and_how_to_end_it():
    (finding,) = _print(FAULTS["frozen broker"].observed)
    unit = (PROJECT / "strongbox/roles/kafka/templates/kafka.service.j2").read_text()
    minutes = int(re.search(r"TimeoutStopSec=(\d+)", unit)[1]) // 60
    assert f"up to {minutes} minutes" in finding["fix"]
    assert "sudo systemctl kill --signal=KILL kafka" in table.list_commands(finding["fix"])


def test_no_other_advice_undoes_a_removal():
    pending = {"pending_change": "kafka runs with other settings"}
    erased = {"service": "not installed", "volume_problems": ["is empty"]}
    observed = observe({"kafka1": pending, "kafka3": erased})
    standings = FAULTS["drained broker"].observed.standings
    drained, outdated = _print(replace(observed, standings=standings))
    assert drained["id"] == "host.drained"
    assert outdated["fix"].startswith("finish the removal of kafka3 first")


def test_unreachable_broker_without_replicas_may_be_leaving():
    observed = FAULTS["host that is off"].observed
    assert "removing it" not in _print(observed)[0]["fix"]
    elsewhere = [replace(it, replicas=(1, 2)) for it in observed.partitions]
    assert "if you are removing it" in _print(replace(observed, partitions=elsewhere))[0]["fix"]


def test_healthy_cluster_of_the_table_has_no_finding():
    assert list_findings(HEALTHY) == []


@pytest.mark.parametrize(
    "state",
    [
        {"unreachable": "timed out", "service": ""},
        {"locked_volumes": ["main"], "service": "stopped"},
        {"service": "stopped"},
        {},
    ],
)
def test_host_that_missed_a_revocation_needs_unlock_in_every_state(state):
    behind = state | {"missed_revocations": ["lacks 1 certificate revocation"]}
    findings = _print(observe({"kafka3": behind}))
    commands = {it.split(" --")[0] for item in findings for it in table.list_commands(item["fix"])}
    assert commands == {"strongbox run unlock"}
    assert findings[-1]["severity"] == ("warning" if state else "critical")


def test_site_is_not_advised_while_it_would_be_refused():
    pending = {"pending_change": "kafka runs with other settings", "key_problems": ["back up"]}
    locked = {"locked_volumes": ["main"], "size_problems": ["run `strongbox run site`"]}
    observed = observe({"kafka1": pending, "kafka2": locked}, missed_renewal=["kafka1"])
    assert "site" not in str(_print(observed))
    down = observe({"kafka1": pending, "kafka2": {"unreachable": "timed out", "service": ""}})
    assert _print(down)[-1]["fix"] == "when all hosts are back: strongbox run site"


def test_isolated_host_is_named_with_the_peer_to_check():
    quorums = FAULTS["lagging controller"].observed.quorums
    partitions = FAULTS["one replica down"].observed.partitions
    quorum, replicas = _print(observe(quorums=quorums, partitions=partitions))
    assert "network between there and controller1" in quorum["fix"]
    assert replicas["problem"].endswith("; replicas missing on kafka2")
    assert "network between kafka2 and" in replicas["fix"]
    assert _print(FAULTS["only replica down"].observed)[-1]["problem"].endswith("on kafka1")


def test_rotation_names_the_chain_that_it_waits_for():
    (finding,) = _print(FAULTS["unfinished CA rotation"].observed)
    commands = [" ".join(it.split()[1:3]) for it in table.list_commands(finding["fix"])]
    assert commands == ["ca request", "ca import", "run rotate-certs"]


def test_restore_goes_on_with_site_once_the_volumes_are_open():
    opened = {"service": "not installed", "volume_mounts": ["/srv"]}
    assert {it["fix"] for it in _print(observe(everywhere=opened))} == {"strongbox run site"}


def test_new_certificates_are_left_to_site_while_a_restart_is_pending():
    both = {"pending_change": "other settings", "outdated_stores": [("the SANs change", "")]}
    assert {it["fix"] for it in _print(observe({"kafka1": both}))} == {"strongbox run site"}


@pytest.mark.parametrize(
    ("ahead_s", "found"),
    [
        (29, ["certificate.expired"]),
        (300, ["certificate.expired", "clock.operator"]),
        (-301, ["clock.operator"]),
    ],
)
def test_certificates_are_not_judged_by_a_clock_that_is_far_off(ahead_s, found):
    expired = CertificateStatus(CertificateLocation.STORE, "kafka1", "a", None, None, "expired")
    observed = observe(everywhere={"clock_ahead_s": ahead_s}, certificates=[expired])
    assert [it.id for it in list_findings(observed)] == found
