"""The verification: every host looks at itself and asks the others, then all of it is judged."""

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

from strongbox.roles.common.assets import Listing
from strongbox.roles.common.operations import in_run, observed, once, write_command
from strongbox.roles.common.plan import ManagedFile
from strongbox.roles.common.session import options
from strongbox.roles.evidence import judge, port_assets, proof
from strongbox.roles.evidence.facts import Probe, ports, question, understood
from strongbox.roles.evidence.kept import first_listed
from strongbox.roles.evidence.key_age import due_metrics
from strongbox.roles.evidence.model import (
    Answer,
    CouldNotLook,
    Expected,
    Looked,
    Outcome,
)
from strongbox.roles.evidence.proof import Crashing
from strongbox.roles.evidence.report import Report, show, write

Hosts = Mapping[str, Expected]


def verify(cluster: str, hosts: Hosts, unreachable: Mapping[str, str], folder: str) -> None:
    """Called by every host that can be looked at. Prints and writes the report once, and leaves the
    run's exit code in ``state.strongbox_verdict``. With ``--limit`` it is about those hosts only.

    :param unreachable: why other hosts cannot be looked at, by name.
    """
    left_out = [name for name in sorted(hosts) if not in_run(name)]
    hosts = {name: item for name, item in hosts.items() if name not in left_out}
    if host.name in hosts:
        _looked(host.name, hosts, unreachable)
    once("verification", lambda: _conclude(cluster, hosts, unreachable, folder, left_out))


def prove(cluster: str, hosts: Hosts, brokers: Mapping[str, Crashing], folder: str) -> None:
    """Called by every host: `roles.evidence.proof`, then a verification with both in one report."""

    def run() -> str:
        try:
            proven = proof.prove(hosts, brokers)
        except CouldNotLook as error:
            # Kept, or the next host would begin anew.
            return str(error)
        _conclude(cluster, hosts, {}, folder, proven=proven)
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
    looked = {name: _looked(name, hosts, unreachable) for name in sorted(hosts)}
    now = datetime.datetime.now(datetime.UTC)
    answers = [*judge.judge(hosts, looked, now), *proven]
    listed = first_listed(Path(folder) / cluster)
    report = Report.of(cluster, hosts, looked, answers, now, left_out, listed)
    try:
        kept = write(report, folder)
    finally:
        # Told even when it cannot be kept.
        if options().json:
            print(report.as_json())
        else:
            sys.stderr.flush()  # wipes a line that tells how far the run is
            # Wide enough for every row where nobody looks at a terminal.
            console = Console(highlight=False, width=None if sys.stdout.isatty() else 160)
            show(report, console, every=state.print_noop_info)
    logger.info(f"--> Report: {kept}/report.html")
    run: Any = state
    run.strongbox_verdict = report.verdict
    for name, item in hosts.items():
        if item.metrics and name not in unreachable and not options().dry:
            own = [answer for answer in answers if answer.host == name]
            _tell(item, own, looked[name].assets, now)


def _tell(
    declared: Expected, answers: Sequence[Answer], keys: Listing, now: datetime.datetime
) -> None:
    """Leaves on a host what Prometheus is to know: all that a verification writes there."""
    found = {
        "timestamp_seconds": int(now.timestamp()),
        "findings": sum(item.outcome is Outcome.FINDING for item in answers),
        "unknown": sum(item.outcome is Outcome.UNKNOWN for item in answers),
        "passed": sum(item.outcome is Outcome.HOLDS for item in answers),
        "switched_off": len({item.check for item in answers if item.outcome is Outcome.OFF}),
    }
    text = "".join(f"strongbox_verification_{name} {value}\n" for name, value in found.items())
    text += due_metrics(keys.assets, declared.cryptoperiods)
    path = f"{declared.metrics}/verified.prom"
    command = write_command(ManagedFile(path, text.encode(), declared.user, declared.user, "640"))
    with suppress(OSError, SSHException):  # a host that is lost by now, whose alert comes anyway
        inventory.get_host(declared.name).run_shell_command(
            command, _sudo=True, **command.connector_arguments
        )


def _looked(name: str, hosts: Hosts, unreachable: Mapping[str, str]) -> Looked:
    """Read once in a run; the others wait while a host is at it."""
    if name in unreachable:
        return Looked(problem=unreachable[name])
    return once(f"evidence of {name}", lambda: _look(name, hosts))


def _look(name: str, hosts: Hosts) -> Looked:
    declared = hosts[name]
    targets = judge.targets(hosts, name)
    try:
        said = _probe(name, "look", question(declared))
    except CouldNotLook as error:
        # Without Python it would answer roles with what a plan goes by, and that is no evidence.
        return Looked(problem=str(error))
    answers = [
        answer
        for item in declared.questions
        for answer in judge.answered(item.check, name, item.judged)
    ]
    assets = declared.assets() + _port_assets(declared)
    try:
        seen = dict(understood("look", said))
        seen["paths"] = _paths(name, [item.path for item in declared.managed])
        wire = understood("ask", _probe(name, "ask", ports(declared, targets)), len(targets))
        return Looked(seen, wire, answers, assets=assets)
    except CouldNotLook as error:
        return Looked(answers=answers, problem=str(error), assets=assets)


def _port_assets(declared: Expected) -> Listing:
    try:
        said = _probe(declared.name, "suites", port_assets.question(declared))
    except CouldNotLook as error:
        said = {"error": str(error)}
    return port_assets.port_assets(declared, said)


def _paths(name: str, paths: Sequence[str]) -> Mapping[str, Any]:
    """What lies there, or an ``error`` as `probes/look.py` has it."""
    try:
        return observed(paths, name=name)
    except PyinfraError as error:
        return {"error": str(error)}


def _probe(name: str, program: str, asked: Mapping[str, Any]) -> Mapping[str, Any]:
    # A host that fails here is a line in the report, not the end of the run.
    said = inventory.get_host(name).get_fact(
        Probe, program=program, _stdin=json.dumps(asked), _ignore_errors=True
    )
    if said is None:
        raise CouldNotLook(
            "the connection to the host was lost: check SSH access to it, then run again"
        )
    if "error" in said:
        raise CouldNotLook(
            f"the Python probe failed on the host: {said['error']}; check that python3 runs there "
            "as root, then run again"
        )
    return dict(said)
