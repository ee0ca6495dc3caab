"""Runs a verification: probes each host and its peers' ports, then evaluates and reports."""

from __future__ import annotations

import datetime
import json
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from paramiko import SSHException
from pyinfra import host, inventory, logger, state
from pyinfra.api.exceptions import OperationError, PyinfraError
from rich.console import Console

from strongbox.compliance.crypto_assets import Listing
from strongbox.engine.operations import in_run, observed, once, write_command
from strongbox.engine.plan import ManagedFile
from strongbox.engine.session import options
from strongbox.roles.evidence import crash_test, evaluate, port_assets
from strongbox.roles.evidence.crash_test import Crashing
from strongbox.roles.evidence.facts import Probe, ports, question, understood
from strongbox.roles.evidence.key_age import due_metrics
from strongbox.roles.evidence.model import (
    Answer,
    CouldNotLook,
    Expected,
    Looked,
    Outcome,
)
from strongbox.roles.evidence.report import Report, show, write
from strongbox.roles.evidence.stored_reports import first_listed

Hosts = Mapping[str, Expected]


def verify(cluster: str, hosts: Hosts, unreachable: Mapping[str, str], folder: str) -> None:
    """Verify the cluster, and print and store the report once. Call on every reachable host.

    The run's exit code is left in ``state.strongbox_verdict``. With ``--limit`` the report covers
    only the selected hosts.

    :param unreachable: the reason why each other host cannot be inspected, by host name.
    """
    left_out = [name for name in sorted(hosts) if not in_run(name)]
    hosts = {name: item for name, item in hosts.items() if name not in left_out}
    if host.name in hosts:
        _looked(host.name, hosts, unreachable)
    once("verification", lambda: _conclude(cluster, hosts, unreachable, folder, left_out))


def prove(cluster: str, hosts: Hosts, brokers: Mapping[str, Crashing], folder: str) -> None:
    """Run the tests of `roles.evidence.crash_test`, then a verification, and write one report for both.

    Call on every host.
    """

    def run() -> str:
        try:
            crash_answers = crash_test.prove(hosts, brokers)
        except CouldNotLook as error:
            # Returned so that `once` caches it. Otherwise the next host would start the tests
            # again.
            return str(error)
        _conclude(cluster, hosts, {}, folder, proven=crash_answers)
        return ""

    if problem := once("proof", run):
        raise OperationError(problem)


def _conclude(
    cluster: str,
    hosts: Hosts,
    unreachable: Mapping[str, str],
    folder: str,
    left_out: Sequence[str] = (),
    proven: Sequence[Answer] = (),
) -> None:
    """Evaluate all checks, store and print the report, and write each host's metrics.

    :param proven: results of the crash tests, to include in the report.
    """
    observations = {name: _looked(name, hosts, unreachable) for name in sorted(hosts)}
    now = datetime.datetime.now(datetime.UTC)
    answers = [*evaluate.judge(hosts, observations, now), *proven]
    first_listed_days = first_listed(Path(folder) / cluster)
    report = Report.of(cluster, hosts, observations, answers, now, left_out, first_listed_days)
    try:
        report_dir = write(report, folder)
    finally:
        # Print the report even if it cannot be stored.
        if options().json:
            print(report.as_json())
        else:
            sys.stderr.flush()  # erases the progress line
            # Without a terminal, use a width that fits every row.
            console = Console(highlight=False, width=None if sys.stdout.isatty() else 160)
            show(report, console, every=state.print_noop_info)
    logger.info(f"--> Report: {report_dir}/report.html")
    run: Any = state
    run.strongbox_verdict = report.verdict
    for name, declared in hosts.items():
        if declared.metrics and name not in unreachable and not options().dry:
            host_answers = [answer for answer in answers if answer.host == name]
            _tell(declared, host_answers, observations[name].assets, now)


def _tell(
    declared: Expected, answers: Sequence[Answer], keys: Listing, now: datetime.datetime
) -> None:
    """Write a host's results to its Prometheus metrics file, the only write of a verification."""
    metrics = {
        "timestamp_seconds": int(now.timestamp()),
        "findings": sum(item.outcome is Outcome.FINDING for item in answers),
        "unknown": sum(item.outcome is Outcome.UNKNOWN for item in answers),
        "passed": sum(item.outcome is Outcome.HOLDS for item in answers),
        "switched_off": len({item.check for item in answers if item.outcome is Outcome.OFF}),
    }
    text = "".join(f"strongbox_verification_{name} {value}\n" for name, value in metrics.items())
    text += due_metrics(keys.assets, declared.cryptoperiods)
    path = f"{declared.metrics}/verified.prom"
    command = write_command(ManagedFile(path, text.encode(), declared.user, declared.user, "640"))
    with suppress(OSError, SSHException):  # a host lost by now raises an alert anyway
        inventory.get_host(declared.name).run_shell_command(
            command, _sudo=True, **command.connector_arguments
        )


def _looked(name: str, hosts: Hosts, unreachable: Mapping[str, str]) -> Looked:
    """Return a host's probe results, collected once per run. Concurrent callers wait for
    the first.
    """
    if name in unreachable:
        return Looked(problem=unreachable[name])
    return once(f"evidence of {name}", lambda: _look(name, hosts))


def _look(name: str, hosts: Hosts) -> Looked:
    """Run all probes and role checks on a host. A failure is recorded in the result's `problem`."""
    declared = hosts[name]
    targets = evaluate.targets(hosts, name)
    try:
        response = _probe(name, "collect_state", question(declared))
    except CouldNotLook as error:
        # On a host without Python the roles' probes return defaults meant for planning, which are
        # no evidence.
        return Looked(problem=str(error))
    answers = [
        answer
        for item in declared.questions
        for answer in evaluate.answered(item.check, name, item.judged)
    ]
    assets = declared.assets() + _port_assets(declared)
    try:
        host_state = dict(understood("collect_state", response))
        host_state["paths"] = _paths(name, [item.path for item in declared.managed])
        wire = understood(
            "port_scan", _probe(name, "port_scan", ports(declared, targets)), len(targets)
        )
        return Looked(host_state, wire, answers, assets=assets)
    except CouldNotLook as error:
        return Looked(answers=answers, problem=str(error), assets=assets)


def _port_assets(declared: Expected) -> Listing:
    """Return the inventory entries for the TLS versions and cipher suites of the host's ports."""
    try:
        response = _probe(declared.name, "cipher_suites", port_assets.question(declared))
    except CouldNotLook as error:
        response = {"error": str(error)}
    return port_assets.port_assets(declared, response)


def _paths(name: str, paths: Sequence[str]) -> Mapping[str, Any]:
    """Return the state of each path on a host, or an ``error`` entry as `probes/look.py` does."""
    try:
        return observed(paths, name=name)
    except PyinfraError as error:
        return {"error": str(error)}


def _probe(name: str, program: str, asked: Mapping[str, Any]) -> Mapping[str, Any]:
    """Run a program of ``host/`` on a host with `asked` as its input, and return its response.

    :raises CouldNotLook: if the connection is lost or the program fails.
    """
    # A host that fails here gets a line in the report and does not end the run.
    reply = inventory.get_host(name).get_fact(
        Probe, program=program, _stdin=json.dumps(asked), _ignore_errors=True
    )
    if reply is None:
        raise CouldNotLook(
            "the connection to the host was lost: check SSH access to it, then run again"
        )
    if "error" in reply:
        raise CouldNotLook(
            f"the Python probe failed on the host: {reply['error']}; check that python3 runs there "
            "as root, then run again"
        )
    return dict(reply)
