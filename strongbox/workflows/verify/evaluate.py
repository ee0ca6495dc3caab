"""Evaluates every check on every host from the probes' results. Pure."""

from __future__ import annotations

import datetime
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from pyinfra.api.exceptions import PyinfraError

from strongbox.compliance.check_types import (
    Check,
    CheckOutcome,
    CheckResult,
    HostCheck,
    InspectionError,
    RoleCheck,
    collect_checks_from_modules,
)
from strongbox.workflows.verify import broker_checks, file_checks, process_checks, tls_port_checks
from strongbox.workflows.verify.host.host_state import UnitProperties
from strongbox.workflows.verify.host.port_scan_types import PortScan, ScanTarget, UnreachablePort
from strongbox.workflows.verify.model import CheckAnswer, ExpectedHost, HostInspection
from strongbox.workflows.verify.per_service import evaluate_for_each_service
from strongbox.workflows.verify.tls_port_checks import ScannedPort

# Every host connects to every port. Rejections do not depend on the client and fill the service's
# log, so only this many hosts of each service test them. Each service takes part because the hosts
# of one may have no route to the port.
REJECTION_TESTERS = 2
CHECKS = collect_checks_from_modules(*map(vars, (file_checks, process_checks, broker_checks)))
AVAILABLE = Check("host.available", "The host answers over SSH, and is not locked", ("CM-6",))
ALL = (AVAILABLE, *(item.check for item in (*CHECKS, *tls_port_checks.CHECKS)))
#: The checks among `CHECKS` that cover all services of a shared host at once.
_OF_WHOLE_HOST = (
    file_checks.check_file_content,
    file_checks.check_file_ownership,
    file_checks.check_file_modes,
    file_checks.check_software_integrity,
    process_checks.check_library_cves,
    process_checks.check_open_ports,
)
CLEAN, COULD_NOT_TELL, FINDINGS = 0, 1, 2


def list_ports_to_scan(declared: Mapping[str, ExpectedHost], asking: str) -> list[ScanTarget]:
    """Return the ports that the host `asking` scans on all other hosts, or on itself if the cluster
    has no other.

    The list begins with the next host by name, so concurrent scans begin at different hosts.
    """
    names = sorted(declared)
    position = names.index(asking)
    result, nearer = [], 0  # nearer: hosts of the same service that come earlier for this port
    others = (*names[position + 1 :], *names[:position])
    scanned_hosts = (asking,) if declared[asking].is_only_host else others
    for name in scanned_hosts:
        roots = {**declared[name].company_roots, **declared[name].external_roots}
        for port in declared[name].listeners:
            only_13, refusals = port.protocols == ("TLSv1.3",), nearer < REJECTION_TESTERS
            plaintext = nearer < (1 if port.protocol == "quorum" else REJECTION_TESTERS)
            result.append(
                ScanTarget(
                    host=name,
                    name=declared[name].hostname,
                    port=port.port,
                    protocol=port.protocol,
                    ca_name=port.ca_name,
                    only_13=only_13,
                    refusals=refusals,
                    plaintext=plaintext,
                    roots=roots.get(port.ca_name, ""),
                )
            )
        nearer += declared[name].unit == declared[asking].unit
    return result


def evaluate_check(check: Check, host: str, judge: Callable[[], CheckResult]) -> list[CheckAnswer]:
    """Evaluate a check on one host. An error, or a pass without evidence, makes it unknown.

    One result is returned per outcome, so there are two if, for example, one part failed and
    another is unknown.
    """
    try:
        result = judge()
    except (InspectionError, PyinfraError) as error:
        return [CheckAnswer(check, host, CheckOutcome.UNKNOWN, (str(error),))]
    except Exception as error:
        # A host's response can be malformed, and a check that crashes on it must not hide the
        # others.
        message = f"the host's response could not be parsed ({type(error).__name__}: {error})"
        return [CheckAnswer(check, host, CheckOutcome.UNKNOWN, (message[:300],))]
    return [replace(it, baseline=result.baseline) for it in _list_answers(check, host, result)]


def _list_answers(check: Check, host: str, result: CheckResult) -> list[CheckAnswer]:
    lines_by_outcome = {CheckOutcome.FINDING: result.findings, CheckOutcome.UNKNOWN: result.unknown}
    answers = [
        CheckAnswer(check, host, outcome, tuple(lines))
        for outcome, lines in lines_by_outcome.items()
        if lines
    ]
    if result.exemptions:
        remainder = str(result.evidence) if result.evidence and not answers else ""
        answers.append(
            CheckAnswer(check, host, CheckOutcome.OFF, tuple(result.exemptions), remainder)
        )
    if answers:
        return answers
    if not result.evidence:
        reason = f"nothing to check was found: {result.evidence}".removesuffix(": ")
        return [CheckAnswer(check, host, CheckOutcome.UNKNOWN, (reason,))]
    return [CheckAnswer(check, host, CheckOutcome.HOLDS, (str(result.evidence),))]


def evaluate_all_checks(
    declared: Mapping[str, ExpectedHost],
    looked: Mapping[str, HostInspection],
    now: datetime.datetime,
) -> list[CheckAnswer]:
    """Evaluate every check on every declared host, and return the outcomes with their evidence."""
    results: list[CheckAnswer] = []
    # by (host, port), then by scanning host
    answers = defaultdict[tuple[str, int], dict[str, PortScan | UnreachablePort]](dict)
    scanned = {
        name: item
        for name, item in declared.items()
        if not (name in looked and looked[name].outage)
    }
    for scanner, wire in (
        (name, observed.wire) for name, observed in looked.items() if observed.wire
    ):
        for target, answer in zip(list_ports_to_scan(scanned, scanner), wire, strict=True):
            answers[target.host, target.port][scanner] = answer
    for name, expected in sorted(declared.items()):
        observed = looked.get(name, HostInspection(problem="the host was not inspected"))
        role_answers = observed.answers or [
            CheckAnswer(it.check, name, *_outcome_if_uninspected(it, observed.problem))
            for it in expected.role_checks
        ]
        ports = [ScannedPort(it, answers[name, it.port], now) for it in expected.listeners]
        results.append(_evaluate_availability(name, observed))
        host_answers = _evaluate_state_checks(expected, observed)
        results += _mark_switched_off_checks(
            expected,
            [
                *host_answers,
                *role_answers,
                *_evaluate_applicable_checks(
                    tls_port_checks.CHECKS,
                    expected,
                    None if observed.outage else ports,
                    observed.problem,
                ),
            ],
        )
    return results


def _evaluate_state_checks(
    declared: ExpectedHost, observed: HostInspection
) -> Iterator[CheckAnswer]:
    """Evaluate the checks of files, processes and brokers, on a shared host for each service."""
    states = {**observed.other_service_states, declared.unit: observed.host}

    def judge(item: HostCheck, service: ExpectedHost) -> CheckResult:
        return item.judge(service, states[service.unit])

    for item in CHECKS:
        checks_by_unit = {
            it.unit: partial(judge, item, it) for it in declared.services if item.where(it)
        }
        if not declared.other_services or item in _OF_WHOLE_HOST:
            yield from _evaluate_applicable_checks(
                [item], declared, observed.host, observed.problem
            )
        elif checks_by_unit and observed.host is None:
            yield CheckAnswer(item.check, declared.name, CheckOutcome.UNKNOWN, (observed.problem,))
        elif checks_by_unit:
            combined = partial(evaluate_for_each_service, checks_by_unit)
            yield from evaluate_check(item.check, declared.name, combined)


def _evaluate_availability(name: str, observed: HostInspection) -> CheckAnswer:
    if observed.outage:
        return CheckAnswer(AVAILABLE, name, CheckOutcome.FINDING, (observed.outage,))
    if observed.host is None or not isinstance(observed.host.unit, UnitProperties):
        reason = observed.problem or "it did not report the state of its service"
        return CheckAnswer(AVAILABLE, name, CheckOutcome.UNKNOWN, (reason,))
    return CheckAnswer(AVAILABLE, name, CheckOutcome.HOLDS, ("it was inspected over SSH",))


def _outcome_if_uninspected(claim: RoleCheck, problem: str) -> tuple[CheckOutcome, tuple[str, ...]]:
    """Return the outcome and evidence of a role's check on a host that could not be inspected."""
    return (
        (CheckOutcome.OFF, (claim.disabled_by,))
        if claim.disabled_by
        else (CheckOutcome.UNKNOWN, (problem,))
    )


def _mark_switched_off_checks(
    declared: ExpectedHost, answers: Sequence[CheckAnswer]
) -> list[CheckAnswer]:
    """Report each check that the host's settings disable as "switched off" instead of passed. Its
    failures are still reported.
    """
    off = declared.switched_off
    passed = {
        answer.check: answer
        for answer in answers
        if answer.check in off and answer.outcome is CheckOutcome.HOLDS
    }
    results = [answer for answer in answers if answer is not passed.get(answer.check)]
    for check, settings in off.items():
        remainder = passed[check].evidence[0] if check in passed else ""
        results.append(
            CheckAnswer(check, declared.name, CheckOutcome.OFF, tuple(settings), remainder)
        )
    return results


def _evaluate_applicable_checks(
    checks: Sequence[HostCheck], declared: ExpectedHost, seen: object, problem: str = ""
) -> Iterator[CheckAnswer]:
    """Evaluate each of the checks that applies to this host against the host's probe results.

    :param problem: why probing failed. If *seen* is None, each check is unknown for this reason.
    """

    def judge(check: HostCheck) -> CheckResult:
        if off := check.disabled_by(declared):
            return CheckResult((), "", exemptions=(off,))
        if seen is None:
            raise InspectionError(problem)
        return check.judge(declared, seen)

    for item in checks:
        if item.where(declared):
            yield from evaluate_check(item.check, declared.name, partial(judge, item))


def compute_exit_code(answers: Sequence[CheckAnswer]) -> int:
    """Return the verification's exit code: clean, findings or unknown. Unknown wins, as a check
    that could not run may hide further findings.
    """
    outcomes = {answer.outcome for answer in answers}
    if CheckOutcome.UNKNOWN in outcomes or outcomes <= {CheckOutcome.OFF}:
        return COULD_NOT_TELL
    return FINDINGS if CheckOutcome.FINDING in outcomes else CLEAN
