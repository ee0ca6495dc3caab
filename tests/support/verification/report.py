"""Verification reports, for several test files."""

import datetime
import io
from dataclasses import replace

from rich.console import Console

from strongbox.compliance.check_types import Check, CheckOutcome
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.workflows.verify.model import CheckAnswer, HostInspection
from strongbox.workflows.verify.report import VerificationReport, print_report
from tests.support.verification.checks import declared, host_state, seen

NOW = datetime.datetime(2030, 5, 1, 12, 0, tzinfo=datetime.UTC)
MODE = Check("files.mode", "Every mode is right", ("AC-3",))
OPEN = Check("wire.open", "Every port answers", ("CM-6",))
HOSTS = ("kafka1", "kafka2")


def inspected(versions=None, **parts):
    state = host_state(seen())
    versions = replace(state.versions, zookeeper=None, **versions or {})
    return HostInspection(replace(state, versions=versions, **parts))


def report(*answers, weaker=(), left_out=()):
    paths = {"/etc/x": PathState(PathKind.FILE, sha256="a" * 64)}
    looked = inspected(paths=paths)
    return VerificationReport.from_results(
        "payments",
        {name: declared(name, weaker=weaker) for name in HOSTS},
        dict.fromkeys(HOSTS, looked),
        answers,
        NOW,
        left_out,
    )


def answer(check, host, outcome, *evidence):
    return CheckAnswer(check, host, outcome, evidence)


FOUND = (
    answer(MODE, "kafka1", CheckOutcome.FINDING, "<b>/etc/x</b> has mode 644"),
    answer(MODE, "kafka2", CheckOutcome.FINDING, "<b>/etc/x</b> has mode 644"),
    answer(OPEN, "kafka1", CheckOutcome.HOLDS, "port 9093"),
    answer(OPEN, "kafka2", CheckOutcome.UNKNOWN, "no other host could ask"),
)


def shown(of, every=False):
    console = Console(file=io.StringIO(), width=100, highlight=False)
    print_report(of, console, every)

    return console.file.getvalue()
