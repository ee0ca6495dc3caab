"""Runs a verification: probes each host and its peers' ports, then evaluates and reports."""

from __future__ import annotations

import datetime
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from gevent.pool import Group
from pyinfra import host, inventory, logger, state
from pyinfra.api.exceptions import OperationError
from rich.console import Console

from strongbox.compliance.check_types import CheckOutcome, InspectionError
from strongbox.compliance.crypto_assets import AssetListing
from strongbox.compliance.report_signing import ReportSigning
from strongbox.compliance.stored_reports import (
    Inheritance,
    find_previous_report,
    load_inheritance,
)
from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.file_commands import write_file_command
from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.host.shell_command import run_shell
from strongbox.engine.host_calls import host_call
from strongbox.engine.host_identity import get_pin
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import get_run_options
from strongbox.engine.run_state import get_run_state
from strongbox.roles.volumes.names import MAIN
from strongbox.workflows.verify import canary_crash_proof, evaluate, tls_port_crypto_assets
from strongbox.workflows.verify.canary_crash_proof import CrashTestBroker
from strongbox.workflows.verify.facts import (
    fetch_host_state,
    fetch_port_scans,
    fetch_tls_support,
    prefetch_inspection,
)
from strongbox.workflows.verify.key_age import render_rotation_due_metrics
from strongbox.workflows.verify.model import CheckAnswer, ExpectedHost, HostInspection
from strongbox.workflows.verify.report import VerificationReport, print_report, store_report
from strongbox.workflows.verify.ssh_assets import add_weak_ssh_algorithms

Hosts = Mapping[str, ExpectedHost]


def verify_cluster(
    cluster: str,
    hosts: Hosts,
    unreachable: Mapping[str, str],
    folder: str,
    locked: Mapping[str, Sequence[str]] | None = None,
) -> None:
    """Verify the cluster, and print and store the report once. Call on every reachable host.

    The run's exit code is left in `RunState.exit_code`. With ``--limit`` the report covers
    only the selected hosts.

    :param unreachable: the reason why each other host cannot be inspected, by host name.
    :param locked: the locked volumes of each host whose service is down, by host name.
    """
    _require_signing_files(hosts)
    left_out = [name for name in sorted(hosts) if not is_host_in_limit(name)]
    hosts = {name: item for name, item in hosts.items() if name not in left_out}
    uninspected = _describe_uninspected_hosts(unreachable, locked or {})
    if host.name in hosts:
        _inspect_host_cached(host.name, hosts, uninspected)
    once_per_run(
        "verification",
        lambda: _evaluate_and_report(
            cluster, add_weak_ssh_algorithms(hosts), uninspected, folder, left_out
        ),
    )


def get_inheritance(place: Path, signing: ReportSigning | None) -> Inheritance:
    """Return what this run inherits from earlier reports. Its checks and its report must agree, so
    they are read once.
    """
    now = datetime.datetime.now(datetime.UTC)
    return once_per_run(f"inheritance of {place}", lambda: load_inheritance(place, signing, now))


def _require_signing_files(hosts: Hosts) -> None:
    if signing := next(iter(hosts.values())).signing:
        signing.require_files()


def _describe_uninspected_hosts(
    unreachable: Mapping[str, str], locked: Mapping[str, Sequence[str]]
) -> dict[str, HostInspection]:
    """Return the result for each host that is not inspected, with one finding if it is down."""
    dead = [name for name in sorted(unreachable) if not inventory.get_host(name).connected]
    unlock = "strongbox run unlock"
    results = {name: HostInspection(problem=reason) for name, reason in unreachable.items()}
    for name in dead:
        outage = f"{unreachable[name]}: bring it back, then run {unlock}"
        results[name] = HostInspection(problem=unreachable[name], outage=outage)
    for name, advice in unreachable.items():
        pin = get_pin(inventory.get_host(name))
        if pin and pin.claims_locked:
            locked = {**locked, name: [MAIN]}
        elif pin and pin.refusal:
            results[name] = HostInspection(
                problem=pin.refusal.reasons[name],
                outage=advice,
                has_failed_proof=True,
                claims_tpm_fault=pin.has_tpm_fault,
            )
    skipped = ",".join(sorted(name for name in results if results[name].outage))
    unlock += f" --skip-hosts {skipped}" if skipped else ""
    for name, volumes in locked.items():
        outage = f"locked: volume {', '.join(volumes)}: run {unlock}"
        results[name] = HostInspection(problem="it is locked", outage=outage)
    return results


def crash_test_and_verify(
    cluster: str, hosts: Hosts, brokers: Mapping[str, CrashTestBroker], folder: str
) -> None:
    """Run the tests of `workflows.verify.canary_crash_proof`, then a verification, and write one
    report for both.

    Call on every host.
    """
    _require_signing_files(hosts)

    def run() -> str:
        try:
            crash_answers = canary_crash_proof.run_crash_tests(hosts, brokers)
        except InspectionError as error:
            # Returned so that `once_per_run` caches it. Otherwise the next host would start the
            # tests again.
            return str(error)
        listed = add_weak_ssh_algorithms(hosts)
        _evaluate_and_report(cluster, listed, {}, folder, proven=crash_answers)
        return ""

    if problem := once_per_run("proof", run):
        raise OperationError(problem)


def _evaluate_and_report(
    cluster: str,
    hosts: Hosts,
    uninspected: Mapping[str, HostInspection],
    folder: str,
    left_out: Sequence[str] = (),
    proven: Sequence[CheckAnswer] = (),
) -> None:
    """Evaluate all checks, store and print the report, and write each host's metrics.

    :param proven: results of the crash tests, to include in the report.
    """
    observations = {name: _inspect_host_cached(name, hosts, uninspected) for name in sorted(hosts)}
    now = datetime.datetime.now(datetime.UTC)
    answers = [*evaluate.evaluate_all_checks(hosts, observations, now), *proven]
    cluster_dir, signing = Path(folder) / cluster, next(iter(hosts.values())).signing
    inherited = get_inheritance(cluster_dir, signing)
    report = VerificationReport.from_results(
        cluster, hosts, observations, answers, now, left_out, inherited.first_listed
    )
    report = replace(report, inherited=inherited.state)
    if signing and signing.key:
        previous = find_previous_report(cluster_dir, report.folder_name, inherited.state.invalid)
        report = replace(report, is_signed=True, previous=previous)
    try:
        report_dir = store_report(report, folder, signing)
    finally:
        # Print the report even if it cannot be stored.
        if get_run_options().json:
            print(report.as_json())
        else:
            # Without a terminal, use a width that fits every row.
            console = Console(highlight=False, width=None if sys.stdout.isatty() else 160)
            print_report(report, console, every=state.print_noop_info)
    logger.info(f"--> Report: {report_dir}/report.html")
    get_run_state().exit_code = report.exit_code

    def write_metrics(name: str) -> None:
        own = [answer for answer in answers if answer.host == name]
        _write_verification_metrics(hosts[name], own, observations[name].assets, now)

    if not get_run_options().dry:
        exporting = [name for name in hosts if hosts[name].metrics and name not in uninspected]
        Group().map(write_metrics, exporting)


def _write_verification_metrics(
    declared: ExpectedHost,
    answers: Sequence[CheckAnswer],
    keys: AssetListing,
    now: datetime.datetime,
) -> None:
    """Write a host's results to its Prometheus metrics file, the only write of a verification."""
    metrics = {
        "timestamp_seconds": int(now.timestamp()),
        "findings": sum(item.outcome is CheckOutcome.FINDING for item in answers),
        "unknown": sum(item.outcome is CheckOutcome.UNKNOWN for item in answers),
        "passed": sum(item.outcome is CheckOutcome.HOLDS for item in answers),
        "switched_off": len({item.check for item in answers if item.outcome is CheckOutcome.OFF}),
    }
    text = "".join(f"strongbox_verification_{name} {value}\n" for name, value in metrics.items())
    text += render_rotation_due_metrics(keys.assets, declared.cryptoperiods)
    path = f"{declared.metrics}/verified.prom"
    command = write_file_command(
        ManagedFile(path, text.encode(), declared.user, declared.user, "640")
    )
    content = "".join(command.connector_arguments["_stdin"])
    call = host_call(run_shell, command.get_raw_value(), content)
    with suppress(HostCallError):  # a host lost by now raises an alert anyway
        call.labelled("write", path).run_on(inventory.get_host(declared.name))


def _inspect_host_cached(
    name: str, hosts: Hosts, uninspected: Mapping[str, HostInspection]
) -> HostInspection:
    """Return a host's probe results, collected once per run. Concurrent callers wait for
    the first.
    """
    if name in uninspected:
        return uninspected[name]
    # Nothing answers on the ports of a host that is down, and each attempt would have to time out.
    down = {other for other, item in uninspected.items() if item.outage}
    up = {key: it for key, it in hosts.items() if key not in down}

    def inspect() -> HostInspection:
        try:
            prefetch_inspection(up[name], evaluate.list_ports_to_scan(up, name))
        except InspectionError as error:
            return HostInspection(problem=str(error))
        pin = get_pin(inventory.get_host(name))
        return replace(
            _inspect_host(name, up),
            identity_place=pin.place if pin and pin.proven_on else "",
            is_root_on_encrypted_ebs=up[name].is_root_on_encrypted_ebs(),
        )

    return once_per_run(f"evidence of {name}", inspect)


def _inspect_host(name: str, hosts: Hosts) -> HostInspection:
    """Run all probes and role checks on a host. A failure is recorded in the result's `problem`."""
    declared, of = hosts[name], inventory.get_host(name)
    try:
        host_state = fetch_host_state(of, declared)
        additional_states = {
            service.unit: fetch_host_state(of, service, is_main=False)
            for service in declared.other_services
        }
    except InspectionError as error:
        # On a host without Python the roles' probes return defaults meant for planning, which are
        # no evidence.
        return HostInspection(problem=str(error))
    answers = [
        answer
        for item in declared.role_checks
        for answer in evaluate.evaluate_check(item.check, name, item.evaluate)
    ]
    assets = declared.assets() + tls_port_crypto_assets.list_tls_inventory_entries(
        declared, fetch_tls_support(of, declared)
    )
    try:
        wire = fetch_port_scans(of, declared, evaluate.list_ports_to_scan(hosts, name))
    except InspectionError as error:
        return HostInspection(answers=answers, problem=str(error), assets=assets)
    return HostInspection(
        host_state, wire, answers, assets=assets, other_service_states=additional_states
    )
