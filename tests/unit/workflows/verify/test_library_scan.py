"""The check service.libraries: the findings and failures of the operator's scanner."""

import json
from dataclasses import replace

import pytest

from strongbox.compliance.check_types import CheckOutcome
from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import _evidence_accepted_problems
from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.workflows.verify import evaluate
from strongbox.workflows.verify.host.host_state import Jar
from strongbox.workflows.verify.library_scan import LibraryScanner
from strongbox.workflows.verify.process_checks import check_library_cves
from strongbox.workflows.verify.verification_inputs import build_expected_hosts
from tests.support.roles.messages.bundles import site as site
from tests.support.verification.checks import declared, host_state, seen

JETTY = ("org.eclipse.jetty", "jetty-http", "9.4.57")
JARS = [Jar("/libs/jetty-http-9.4.57.jar", "a" * 64, [JETTY]), Jar("/libs/own.jar", "b" * 64, [])]
GHSA, CVE = "GHSA-2222-3333-4444", "CVE-2026-2332"
FOUND = {"id": GHSA, "references": [{"id": CVE}], "affects": [{"ref": "jetty"}]}


def printing(*vulnerabilities, code=0):
    """Return a command that requires the SBOM, and prints a scanner's result."""
    output = {
        "bomFormat": "CycloneDX",
        "components": [{"bom-ref": "jetty", "name": "jetty-http", "version": "9.4.57"}],
        "vulnerabilities": vulnerabilities,
    }
    script = (
        'if grep -q log4j-core@2.14.1 "$0"; then echo "$2"; exit 1; fi; '
        f'grep -q pkg:maven/org.eclipse.jetty "$0" && echo "$1" && exit {code}'
    )
    sample = {"bomFormat": "CycloneDX", "vulnerabilities": [{"id": "CVE-2021-44228"}]}
    return "sh", "-c", script, "{sbom}", json.dumps(output), json.dumps(sample)


def answers(command, jars=JARS, **more):
    host = declared(scanner=LibraryScanner(command), **more)
    state = replace(host_state(seen()), jars=jars)
    found = evaluate.evaluate_check(
        check_library_cves.check, host.name, lambda: check_library_cves.judge(host, state)
    )
    return {answer.outcome: "\n".join(answer.evidence) for answer in found}


def test_passing_scan_lists_the_jars_without_a_package_url():
    assert answers(printing()) == {
        CheckOutcome.HOLDS: "1 libraries; without a package URL, so perhaps skipped: own"
    }


@pytest.mark.parametrize("code", [0, 1, 2])
def test_vulnerability_reported_under_several_ids_is_one_finding_with_its_cve(code):
    ((outcome, text),) = answers(printing(FOUND, {"id": CVE}, code=code)).items()
    assert (outcome, text.count(CVE)) == (CheckOutcome.FINDING, 1)
    assert text.startswith(f"{CVE} in jetty-http 9.4.57: upgrade")


def test_scanner_check_ignores_cves_that_the_built_in_cve_check_covers():
    assert [*answers(printing({"id": "CVE-2026-112375"}, code=1))] == [CheckOutcome.HOLDS]


@pytest.mark.parametrize(
    ("until", "outcome"), [("2999-01-01", CheckOutcome.OFF), ("2020-01-01", CheckOutcome.FINDING)]
)
def test_accepted_vulnerability_is_a_finding_again_after_its_end_date(until, outcome):
    accepted = {GHSA: {"reason": "not reachable", "until": until}}
    assert [*answers(printing({"id": GHSA}), accepted=accepted)] == [outcome]


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (printing(code=127), "exit code 127"),
        (printing(code=1), "exit code 1"),
        (printing(FOUND, code=127), "exit code 127"),
        (("sh", "-c", "echo no database >&2; exit 1"), "(no database)"),
        (("echo", "a table"), "no CycloneDX JSON"),
        (("echo", '{"matches": []}'), "no CycloneDX JSON"),
        (("true",), "no CycloneDX JSON"),
        (("cat", "{sbom}"), "finds nothing in log4j-core"),
        (("echo", '{"bomFormat": "CycloneDX", "vulnerabilities": []}'), "finds nothing in log4j"),
        (("/absent/scanner",), "cannot be run"),
    ],
)
def test_a_scanner_that_fails_never_passes(command, reason):
    assert reason in answers(command)[CheckOutcome.UNKNOWN]


def test_scan_is_unknown_for_a_host_without_jars():
    assert [*answers(("cat", "{sbom}"), jars=[])] == [CheckOutcome.UNKNOWN]


def test_hosts_with_the_same_jars_are_scanned_once(site, tmp_path):
    runs = tmp_path / "runs"
    site.write(evidence_scanner=["sh", "-c", f'echo >>{runs}; "$@"', "sh", *printing(FOUND)])
    hosts = build_expected_hosts(site.cluster("cluster.py"))
    assert len(hosts) > 1
    assert not any(host.scanner.scan(JARS).error for host in hosts.values())
    assert runs.read_text() == "\n"


def test_library_check_is_switched_off_unless_evidence_scanner_is_set():
    assert check_library_cves.disabled_by(declared()) == "evidence_scanner is not set"


def test_scanner_command_without_the_sbom_placeholder_is_refused():
    with pytest.raises(SettingsError, match="in place of the SBOM"):
        EvidenceSettings.load({"evidence_scanner": "grype"})


def test_accepting_a_scanners_vulnerability_id_without_an_end_date_is_refused():
    accepted = {GHSA: {"reason": "x"}, CVE: {"reason": "x", "until": "2027-03-31"}}
    settings = {"evidence_scanner": "grype sbom:{sbom}", "evidence_accepted": accepted}
    (problem,) = _evidence_accepted_problems(EvidenceSettings.load(settings))
    assert f"{GHSA} can be accepted only for a time" in problem
