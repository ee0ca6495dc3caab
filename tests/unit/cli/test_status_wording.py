"""Rewording a message changes no severity, fix, grouping or exit code of `strongbox status`."""

import json
import sys
from dataclasses import replace
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.cli.status import format_status
from strongbox.operator_io.problem import Problem
from strongbox.roles.tls import expiry_report
from strongbox.roles.tls.certificates_in_use import CertificateInUse
from strongbox.roles.tls.expiry_report import CertificateLocation, CertificateStatus
from strongbox.roles.tls.host.revocation_file import HostRevocations
from strongbox.roles.tls.revocation_plan import describe_unenforced_revocations
from strongbox.workflows.status.findings import list_findings
from tests.support.scenarios.status_faults import HEALTHY, observe

_WORDINGS = [
    "needs work",
    "/srv/deploys/ has expired: it needs work; only if that data is lost for good, go on, so that "
    "a new host can restore it",
]


@pytest.fixture
def run_status(tmp_path, monkeypatch):
    """Return the exit code and the JSON of the command, for what it has observed."""
    inventory = tmp_path / "lab.py"
    inventory.touch()

    def run(observed):
        query = SimpleNamespace(collect_status=lambda *_: observed)
        monkeypatch.setitem(sys.modules, "strongbox.workflows.status.observation", query)
        arguments = ["status", str(inventory), "--json"]
        result = CliRunner().invoke(main, arguments, catch_exceptions=False)
        return result.exit_code, json.loads(result.stdout)

    return run


def _format(observed):
    return [*format_status(observed, list_findings(observed))]


@pytest.mark.parametrize("text", _WORDINGS)
@pytest.mark.parametrize(
    ("field", "facts", "severity", "has_fix", "code"),
    [
        ("key_problems", {}, "warning", True, 2),
        ("key_problems", {"can_wait": True}, "note", True, 0),
        ("key_problems", {"names_its_fix": True}, "warning", False, 2),
        ("volume_problems", {}, "critical", False, 2),
        ("volume_problems", {"advises_data_loss": True}, "critical", True, 2),
        ("unenforced_revocations", {}, "critical", True, 2),
        ("unenforced_revocations", {"names_its_fix": True}, "critical", False, 2),
    ],
)
def test_fields_decide_the_severity_fix_and_exit_code(
    run_status, text, field, facts, severity, has_fix, code
):
    problem = Problem(text, **facts).with_prefix("volume 'main': ")
    exit_code, document = run_status(observe({"kafka1": {field: [problem]}}))
    (finding,) = document["findings"]
    assert (finding["severity"], bool(finding["fix"]), exit_code) == (severity, has_fix, code)
    assert [*finding] == ["id", "severity", "hosts", "problem", "fix"]
    assert finding["problem"] == f"volume 'main': {text}"
    assert [it[field] for it in document["hosts"] if it[field]] == [[finding["problem"]]]


@pytest.mark.parametrize("text", ["expired", "is past its end"])
def test_expired_certificate_is_critical_in_any_wording(run_status, monkeypatch, text):
    monkeypatch.setattr(expiry_report, "_HAS_EXPIRED", text)
    expired = CertificateStatus(CertificateLocation.STORE, "kafka1", "a", None, None, text)
    (finding,) = run_status(observe(certificates=[expired]))[1]["findings"]
    assert (finding["id"], finding["severity"]) == ("certificate.expired", "critical")


def test_restart_is_advised_only_for_a_service_that_no_deploy_repairs():
    on_host = HostRevocations(entries=("a",), lagging=("kafka",), silent=("kafka",))
    lines = describe_unenforced_revocations(on_host, ["kafka"])
    lagging, silent = list_findings(observe({"kafka1": {"unenforced_revocations": lines}}))
    assert lagging.problem == "kafka has not loaded the current list of revoked certificates"
    assert "systemctl stop kafka" in lagging.fix
    assert (silent.problem, silent.fix) == (lines[1], "")


@pytest.mark.parametrize("note", ["files differ from the declaration", "other words"])
@pytest.mark.parametrize("has_outdated_files", [False, True])
def test_headline_does_not_depend_on_the_text_of_a_note(note, has_outdated_files):
    headline = _format(observe(notes=[note], has_outdated_files=has_outdated_files))[0]
    assert headline.endswith("but not as declared") == has_outdated_files


def test_clients_are_counted_whatever_their_names_and_commands_but_prometheus_is_shown():
    due = CertificateStatus(CertificateLocation.IDENTITY, "", "", None, None, "is due", "renew it")
    clients = [replace(due, name=f"expired-orders{number}") for number in range(12)]
    prometheus = replace(due, name="prometheus", is_prometheus=True)
    assert _format(observe(certificates=[*clients, prometheus]))[20:22] == [
        "warning: and 2 more outdated client certificates, which --json lists",
        "warning: certificate prometheus: is due",
    ]


@pytest.mark.parametrize(("years_left", "state"), [(1, "outdated"), (-1, "expired")])
def test_certificates_in_use_are_counted_by_their_dates(years_left, state):
    end = HEALTHY.at.replace(year=HEALTHY.at.year + years_left)
    used = CertificateInUse("demo", "CN=demo", "CN=CA", "", end, HEALTHY.at, 1, [], [], "old", "go")
    in_use = [replace(used, serial=f"{number:x}") for number in range(12)]
    assert f"and 2 more {state} client certificates" in _format(observe(in_use=in_use))[20]
