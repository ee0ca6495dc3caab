"""The verification report: terminal, HTML and JSON forms, and tamper-evident storage."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from strongbox import version
from strongbox.compliance.check_types import CheckOutcome
from strongbox.compliance.stored_reports import load_stored_reports
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.workflows.verify.host.host_state import Unreadable
from strongbox.workflows.verify.model import CheckAnswer, HostInspection
from strongbox.workflows.verify.report import VerificationReport, store_report
from tests.support.verification.checks import declared
from tests.support.verification.report import (
    FOUND,
    HOSTS,
    MODE,
    NOW,
    OPEN,
    answer,
    inspected,
    report,
    shown,
)


def test_findings_come_first_and_identical_evidence_is_merged():
    text = shown(report(*FOUND))
    assert text.index("findings") < text.index("unknown") < text.index("failed checks")
    assert text.count("has mode 644") == 1
    assert "all hosts" in text
    assert "payments: 1 finding, some checks unknown" in text


def test_passed_checks_are_counted_and_listed_only_on_request():
    holds = report(*(answer(OPEN, host, CheckOutcome.HOLDS, "x") for host in HOSTS))
    assert OPEN.claim not in shown(holds)
    assert "all checks passed. 1 check on 2 hosts: 1 passed" in shown(holds)
    assert OPEN.claim in shown(holds, every=True)


def test_a_host_that_is_down_reads_as_unknown_not_as_failed():
    looked = {"kafka1": inspected(), "kafka2": HostInspection(problem="down")}
    found = VerificationReport.from_results(
        "payments", dict.fromkeys(HOSTS, declared()), looked, FOUND, NOW
    )
    assert "2 checks on 2 hosts: 1 failed, 1 unknown (kafka2 could not be inspected)" in shown(
        found
    )


def test_report_for_one_host_uses_the_singular_and_tolerates_unreadable_paths():
    looked = {"kafka1": inspected(paths=Unreadable("lost"))}
    found = VerificationReport.from_results(
        "payments", {"kafka1": declared()}, looked, FOUND[2:3], NOW
    )
    assert "1 check on 1 host: 1 passed" in shown(found)


def test_a_switched_off_check_is_listed_and_leaves_the_exit_code_alone(tmp_path):
    off = [answer(MODE, host, CheckOutcome.OFF, "x_off = True") for host in HOSTS]
    found = report(*off, answer(OPEN, "kafka1", CheckOutcome.HOLDS, "x"))
    assert "all enabled checks passed. 2 checks on 2 hosts: 1 passed, 1 switched off" in shown(
        found
    )
    data = json.loads(found.as_json())
    assert (data["exit_code"], data["verdict"]) == (0, "every claim holds")
    assert [[it["id"] for it in data[key]] for key in ("claims", "switched_off")] == [
        [OPEN.id], [MODE.id],
    ]  # fmt: skip
    required = {it["code"]: (it["outcome"], it["switched_off_by"]) for it in data["requirements"]}
    assert required == {"AC-3": ("switched off", ["x_off = True"]), "CM-6": ("holds", [])}
    (kept,) = load_stored_reports(store_report(found, str(tmp_path)).parent).reports
    assert [claim.id for claim in kept.switched_off] == [MODE.id]


def test_verdict_mentions_a_partly_switched_off_check():
    partly = CheckAnswer(MODE, "kafka1", CheckOutcome.OFF, ("x = 1",), "the rest")
    data = json.loads(report(partly, answer(MODE, "kafka2", CheckOutcome.HOLDS, "x")).as_json())
    assert data["verdict"] == "every claim holds, but 1 is switched off in part"


def test_weaker_setting_is_always_shown_in_the_report():
    holds = [answer(OPEN, host, CheckOutcome.HOLDS, "x") for host in HOSTS]
    text = shown(report(*holds, weaker=("volumes_unencrypted = True: for tests",)))
    assert "volumes_unencrypted = True" in text
    assert "but 1 weaker setting" in text
    assert "weaker" not in shown(report(*holds))


def test_partial_report_names_the_omitted_hosts_and_meets_no_requirement():
    holds = report(
        *(answer(OPEN, host, CheckOutcome.HOLDS, "x") for host in HOSTS), left_out=["zk1"]
    )
    assert "payments: all checks passed, without zk1" in shown(holds)
    assert json.loads(holds.as_json())["verdict"] == "every claim holds, without zk1"
    assert "all checks passed, without zk1</span>" in holds.as_html("")
    assert json.loads(holds.as_json())["left_out"] == ["zk1"]
    assert {it["outcome"] for it in json.loads(holds.as_json())["requirements"]} == {
        "could not tell"
    }


def test_html_report_is_escaped_self_contained_and_has_no_scripts():
    page = report(*FOUND).as_html("d" * 64)
    assert "<b>/etc/x</b>" not in page
    assert "&lt;b&gt;/etc/x" in page
    assert "d" * 64 in page
    assert "<script" not in page
    assert not re.findall(r"(?:src|href|url)\s*[=(]", page)


def test_json_report_has_exit_code_checks_versions_and_files():
    data = json.loads(report(*FOUND).as_json())
    assert (data["cluster"], data["exit_code"]) == ("payments", 1)
    assert data["claims"][0]["id"] == "files.mode"
    assert data["versions"] == {
        name: {version: list(HOSTS)}
        for name, version in (("system", "Debian"), ("kernel", "6.1"), ("kafka", "3.9.2"))
    }
    assert data["files"] == [{"path": "/etc/x", "sha256": "a" * 64, "hosts": list(HOSTS)}]


def test_report_maps_requirements_to_checks_and_shows_accepted_weaker_settings():
    choice = "volumes_unencrypted = True: for tests"
    why = {"volumes_unencrypted": {"reason": "the disks are late", "until": "2030-06-01"}}
    paths = inspected(paths={})
    found = VerificationReport.from_results(
        "payments",
        {"kafka1": declared(weaker=[choice], accepted=why, frameworks=["nis2", "hipaa"])},
        {"kafka1": paths}, FOUND[::2], NOW,
    )  # fmt: skip
    (shown,) = json.loads(found.as_json())["requirements"]
    assert (shown["code"], shown["outcome"]) == ("NIS2 21(2)(i)", "finding")
    assert shown["claims"] == ["files.mode"]
    page = found.as_html("")
    assert "Directive (EU) 2022/2555" in page
    assert "HIPAA" not in page
    assert "the disks are late; accepted until 2030-06-01" in page


def test_each_report_format_names_the_strongbox_version():
    found = report(*FOUND)
    assert json.loads(found.as_json())["strongbox"] == version.get_running_version()
    for text in (found.as_html(""), shown(found)):
        assert f"by strongbox {version.get_running_version()}" in text


def test_stored_report_checksums_detect_modification(tmp_path):
    place = store_report(report(*FOUND), str(tmp_path))
    assert place.relative_to(tmp_path) == Path("payments/2030-05-01T120000Z")
    assert place.stat().st_mode & 0o777 == 0o700
    check = ["sha256sum", "--check", "--quiet", "SHA256SUMS"]
    assert subprocess.run(check, cwd=place, check=False).returncode == 0
    (place / "report.html").write_text("all is well")
    changed = subprocess.run(check, cwd=place, check=False, capture_output=True)
    assert changed.returncode == 1


def test_killed_run_leaves_no_partial_report(tmp_path, monkeypatch):
    def killed(path, data):
        path.write_bytes(data)
        raise KeyboardInterrupt

    with monkeypatch.context() as patched, pytest.raises(KeyboardInterrupt):
        patched.setattr("strongbox.operator_io.atomic_write.write_atomically", killed)
        store_report(report(*FOUND), str(tmp_path))
    (cluster,) = tmp_path.iterdir()
    assert load_stored_reports(cluster) == ([], {})
    store_report(report(*FOUND), str(tmp_path))
    assert len(load_stored_reports(cluster).reports) == 1


@pytest.mark.parametrize("count", [1, 2])
def test_unreachable_hosts_are_grouped_into_one_line(count):
    down = [
        answer(check, host, CheckOutcome.UNKNOWN, "it cannot be reached over SSH")
        for check in (MODE, OPEN) for host in HOSTS[:count]
    ]  # fmt: skip
    (line,) = report(*down).group_evidence(CheckOutcome.UNKNOWN)
    assert (line.hosts, line.checks) == (HOSTS[:count], (MODE, OPEN))


def test_control_characters_and_markup_in_paths_are_escaped(tmp_path):
    """File names are chosen by the service, and a host can report anything."""
    odd = "/srv/x[/b] [red]y[/] :smile: \udcff\x1b[2J\x07\n\u202e"
    paths = {odd: PathState(PathKind.FILE, sha256=odd)}
    hostile = inspected({"kafka": odd}, paths=paths)
    found = VerificationReport.from_results(
        "payments", {"kafka1": declared()}, {"kafka1": hostile},
        [answer(MODE, "kafka1", CheckOutcome.FINDING, odd)], NOW,
    )  # fmt: skip
    plain = r"/srv/x[/b] [red]y[/] :smile: \udcff\x1b[2J\x07\n\u202e"
    assert shown(found).count(plain) == 2
    assert json.loads(found.as_json())["claims"][0]["answers"][0]["evidence"] == [plain]
    assert plain in (store_report(found, str(tmp_path)) / "report.html").read_text()


def test_check_that_still_runs_is_listed_as_switched_off_in_part():
    off = [answer(check, "kafka1", CheckOutcome.OFF, "a_setting") for check in (MODE, OPEN)]
    text = shown(report(*off, answer(MODE, "kafka1", CheckOutcome.FINDING, "mode 644")))
    assert "files.mode (in part) wire.open" in text and "wire.open (in part)" not in text
