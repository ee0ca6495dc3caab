"""Explains a failed start: which command of the unit failed, and the last lines of its logs."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import count
from pathlib import PurePosixPath
from typing import Any, override

import gevent
from pyinfra import logger
from pyinfra.api.util import print_host_combined_output
from pyinfra.connectors.util import CommandOutput, OutputLine

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import CallCommand, HostCall, host_call
from strongbox.engine.long_run import OutdatedPlanError, admit_urgent_runs_when_idle
from strongbox.engine.wait_status import WaitCommand
from strongbox.operator_io.mask_secrets import mask_text_secrets
from strongbox.operator_io.text import escape_unprintable
from strongbox.services.host.start_logs import (
    LOG_FILES,
    MAX_ENTRIES,
    JournalEntry,
    StartLogs,
    probe_start_logs,
)

#: Masks the secrets in a text.
Redact = Callable[[str], str]

_FIRST_LOOK_S = 40
_LINES, _LINE_LENGTH = 10, 300
_MAX_TEXT = 1 << 19  # characters; more than the probe returns for any log
# systemd's message IDs: a start begins; a command has failed; the unit has failed.
_STARTING = "7d4958e842da4a758f6c1cdc7b36dcc5"
_COMMAND_FAILED = "98e322203f7a4ed290d09fe03c09fe15"
_UNIT_FAILED = "d9b373ed55a64feb8242e02dbe79a49c"
_PURPOSES = {"guard": "the start guard", "launch": "Java", "prove": "the redaction proof"}
_STATUS = re.compile(r"code=(\w+), status=([\w/]+)")
_STACK_FRAME = re.compile(r"\s+(at |\.\.\. \d+ more)")
# Redaction takes whatever follows "password:" for a secret, so these causes go before the path.
_UNREAD_PASSWORD_FILE = re.compile(
    r"^((?:sh: )?cat): (/[\w./-]+\.password): "
    r"(Permission denied|No such file or directory|Is a directory|Input/output error)$",
    re.MULTILINE,
)
_SYSTEMCTL_ADVICE = ("Job for ", 'See "systemctl status ', "To force a start use ")


@dataclass
class StartAttempt:
    """A start of a unit, shared by the commands that request it and wait for it.

    :param unit: its full name, such as ``kafka.service``.
    :param logs: the folder of its log files; empty if it only logs to the journal.
    :param began: when the first of those commands ran, on the monotonic clock.
    """

    unit: str
    logs: str = ""
    redact: Redact = mask_text_secrets
    began: float | None = None


class StartCommand(WaitCommand):
    """A command that starts a unit or waits for it. If it fails, its output has the cause."""

    def __init__(self, script: str, *, condition: str, attempt: StartAttempt) -> None:
        super().__init__(script, condition=condition)
        self.attempt = attempt

    @override
    def execute(self, state: Any, host: Any, connector_arguments: Any) -> Any:
        if self.attempt.began is None:
            self.attempt.began = time.monotonic()
        watcher = gevent.spawn(_report_first_crash, host, self.attempt)
        try:
            succeeded, output = super().execute(state, host, connector_arguments)
        finally:
            watcher.kill()
        if succeeded:
            return succeeded, output
        logs = _fetch_logs(host, self.attempt)
        lines = explain_failed_start(self.attempt, logs, output.output_lines)
        explained = CommandOutput([OutputLine("stderr", line) for line in lines])
        if state.print_output:  # pyinfra has then printed the command's own output, and no other
            print_host_combined_output(host, explained)
        return succeeded, explained


class StartCallCommand(StartCommand, CallCommand):
    """A `StartCommand` that waits for the unit with a call, instead of running a script.

    Log recovery and replication can take days, during which another host may need to be unlocked.
    """

    def __init__(self, call: HostCall[None], *, condition: str, attempt: StartAttempt) -> None:
        CallCommand.__init__(self, call)
        self.condition, self.attempt = condition, attempt

    @override
    def execute(self, state: Any, host: Any, connector_arguments: Any) -> Any:
        try:
            with admit_urgent_runs_when_idle(host):
                is_ready, output = super().execute(state, host, connector_arguments)
        except OutdatedPlanError as error:
            if is_ready:  # otherwise the failed start is the better reason to stop
                message = f"{self.attempt.unit.removesuffix('.service')} is ready, but {error}"
                output = CommandOutput([OutputLine("stderr", message)])
                if state.print_output:
                    print_host_combined_output(host, output)
            return False, output
        return is_ready, output


def _report_first_crash(host: Any, attempt: StartAttempt) -> None:
    """Look for a crash at growing intervals while a start is waited for, and print the first.

    The wait goes on: systemd restarts the service, and some causes pass, such as the ZooKeeper
    session of a former process.
    """
    for doublings in count():
        gevent.sleep(_FIRST_LOOK_S * 2**doublings)
        logs = _fetch_logs(host, attempt)
        if isinstance(logs, StartLogs) and _describe_failure(logs, attempt.redact):
            lines = "\n    ".join(explain_failed_start(attempt, logs, []))
            logger.info(f"{host.name}: still waiting, as systemd restarts it:\n    {lines}")
            return


def _fetch_logs(host: Any, attempt: StartAttempt) -> StartLogs | str:
    """Return what the unit has logged, or why that is unknown.

    This is not a pyinfra fact, whose unredacted output ``-vvv`` would print.
    """
    # The probe takes a moment to start, during which the host's clock runs on.
    seconds = time.monotonic() - (attempt.began or 0) + 5
    try:
        return host_call(probe_start_logs, attempt.unit, attempt.logs, seconds).run_on(host)
    except HostCallError as error:
        return error.reason


def explain_failed_start(
    attempt: StartAttempt, logs: StartLogs | str, output: Sequence[str]
) -> list[str]:
    """Return the redacted lines that explain a failed start, the most telling one last.

    :param logs: what the unit logged, or why that is unknown.
    :param output: of the command that requested the start or waited for it.
    """
    if isinstance(logs, str):
        why = _redact_lines(f"the logs of {attempt.unit} could not be read: {logs}", attempt.redact)
        return [_make_printable(why[0]), *output]
    lines = [*map(_make_printable, _quote_logs(attempt, logs))]
    if not (cause := _describe_failure(logs, attempt.redact)):
        return [*lines, *output]
    lines += (line for line in output if not line.startswith(_SYSTEMCTL_ADVICE))
    return [*lines, _make_printable(f"{attempt.unit.removesuffix('.service')} failed: {cause}")]


def _make_printable(line: str) -> str:
    line = escape_unprintable(line[: _LINE_LENGTH + 1].expandtabs(2))
    return line if len(line) <= _LINE_LENGTH else f"{line[:_LINE_LENGTH]} …"


def _quote_logs(attempt: StartAttempt, logs: StartLogs) -> Iterator[str]:
    journal = "\n".join(
        f"{entry.program or 'systemd'}: {entry.message}" for entry in logs.journal[-MAX_ENTRIES:]
    )
    texts = {f"journalctl -u {attempt.unit}": journal}
    texts |= {f"{attempt.logs}/{name}": logs.files.get(name, "") for name in LOG_FILES}
    if "console.log" in logs.files:
        del texts[f"{attempt.logs}/console.log.1"]
    for title, text in texts.items():
        if lines := _redact_lines(text, attempt.redact):
            yield f"{title}:"
            yield from (f"  {line}" for line in lines[-_LINES:])


def _redact_lines(text: str, redact: Redact) -> list[str]:
    """Return the redacted lines of a text, without empty ones and Java's stack frames.

    The text is redacted as a whole, as only the first line of a secret may identify it.
    """
    lines = redact(_UNREAD_PASSWORD_FILE.sub(r"\1: \3: \2", text[:_MAX_TEXT])).split("\n")
    return [line for line in lines if line.strip("# ") and not _STACK_FRAME.match(line)]


def _describe_failure(logs: StartLogs, redact: Redact) -> str:
    """Return which command ended the unit's last failed start and how, or an empty string."""
    entries = _find_last_failed_start(logs.journal)
    result = next((entry.result for entry in entries if entry.message_id == _UNIT_FAILED), "")
    # Later commands fail because the first one did.
    failed = next((entry for entry in entries if entry.message_id == _COMMAND_FAILED), None)
    if failed is None:
        return result and f"systemd reports the result {result!r}"
    paths = logs.commands.get(failed.phase, [])
    if len(paths) > 1:  # systemd logs only the directive
        programs = {entry.program for entry in entries}
        paths = [path for path in paths if PurePosixPath(path).name in programs][-1:]
    command, program = f"a command of {failed.phase}", None
    if paths:
        command, program = f"{failed.phase}={paths[0]}", PurePosixPath(paths[0]).name
        if program in _PURPOSES:
            command = f"{_PURPOSES[program]} ({command})"
    how = "failed"
    if result == "timeout":
        how = "did not finish within the start timeout"
    elif status := _STATUS.search(failed.message):
        how = f"{'exited with status' if status[1] == 'exited' else 'ended by signal'} {status[2]}"
    printed = "\n".join(entry.message for entry in entries if entry.program == program)
    return ": ".join([f"{command} {how}", *_redact_lines(printed, redact)[-1:]])


def _find_last_failed_start(journal: Sequence[JournalEntry]) -> list[JournalEntry]:
    """Return the entries of the last start that failed. systemd may have begun another since."""
    starts: list[list[JournalEntry]] = [[]]
    for entry in journal:
        if entry.message_id == _STARTING:
            starts.append([])
        starts[-1].append(entry)
    # What precedes the first start is the end of the former process, unless that still runs.
    for entries in reversed(starts[1:] or starts):
        if any(entry.message_id in (_COMMAND_FAILED, _UNIT_FAILED) for entry in entries):
            return entries
    return []
