"""Replaces pyinfra's output with a short report of what changed, what failed, and what to do.

pyinfra's own output stays with ``-v``, and if its release lacks the internals that are patched
here.
"""

from __future__ import annotations

import atexit
import logging
import os
import re
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from traceback import walk_stack, walk_tb
from typing import Any

import click
import pyinfra_cli.cli as pyinfra_cli
from pyinfra import state
from pyinfra.api import command
from pyinfra.api import output as api
from pyinfra.api.exceptions import ConnectError
from pyinfra.api.state import BaseStateCallback
from pyinfra.context import ctx_host
from pyinfra_cli import prints

from strongbox import version
from strongbox.engine import approval, pyinfra_patches
from strongbox.engine.changes import ChangeCounts, get_change_counts
from strongbox.engine.run_session import hosts_changed_by_operation
from strongbox.engine.run_state import get_run_state
from strongbox.operator_io.change import Change
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.progress import (
    is_progress_enabled,
    is_progress_shown,
    show_progress,
    start_progress,
)
from strongbox.operator_io.suggested_commands import rewrite_commands
from strongbox.operator_io.text import count_with_noun
from strongbox.runtime import (
    approval_token,
    confirmation_prompt,
    deploys_on_command_line,
    plan_comparison,
    run_diff,
    run_output_lines,
    wait_reporter,
)
from strongbox.runtime.plan_comparison import HostStep
from strongbox.runtime.terminal import (
    discard_unwritable_stderr,
    erase_previous_line,
    get_terminal_width,
    print_message,
    print_wrapped_step,
)

# Each of these options selects pyinfra's own output.
_VERBOSE = ("verbosity", "debug", "debug_all", "debug_facts", "debug_operations")
# Log records from these directories are pyinfra's routine messages, except those of `Host.log`,
# which deploys use.
_PYINFRA_DIRS = tuple(
    str(Path(str(module.__file__)).parent) + os.sep for module in (api, pyinfra_cli)
)
_TICK_S = 1.0
_COLOURS = {"+": "green", "-": "red", "@": "cyan"}
_HOST_LIST = re.compile(r"^\[.*?\] ")
LinesByOperation = defaultdict[str, dict[str, list[str]]]


def install_run_output() -> RunReporter | None:
    """Replace pyinfra's output for a deploy and return the new handler, or None if pyinfra's is
    kept.
    """
    context = click.get_current_context(silent=True)
    options = context.params if context else {}
    if not deploys_on_command_line.is_deploy_invocation(options.get("operations") or ()):
        return None
    start_progress()
    confirmation_prompt._replace_pyinfra_prompts()
    if not pyinfra_patches.can_replace_console_output():
        return None
    atexit.register(discard_unwritable_stderr)
    handler = RunReporter(options)
    if not options.get("debug"):
        pyinfra_patches.wrap_error_display(lambda show: _wrap_error_display(show, handler))
    if any(options.get(name) for name in _VERBOSE):
        return None
    pyinfra_patches.replace_console_output(
        handler, handler.print_final_summary, handler.show_progress_until_stopped
    )
    handler.waits.instrument_pyinfra_host_calls()
    erase_previous_line()  # "Loading config", which pyinfra prints before config.py installs this
    return handler


def _wrap_error_display(original: Any, output: RunReporter) -> Any:
    """Return a replacement for pyinfra's ``WrappedError.show`` that reports errors through
    `output`.
    """

    def show(error: Any, file: Any = None) -> None:
        # These exceptions mean a bug in a deploy: let pyinfra show where it is.
        is_bug = isinstance(error.exception, TypeError | ValueError | LookupError)
        if is_bug and not isinstance(error.exception, OperatorError):
            original(error, file)
        else:
            output.print_abort_message(error.exception, error.message)

    return show


class RunReporter(BaseStateCallback, logging.Handler):
    """A log handler and pyinfra callback that prints a run's plan, changes, warnings and
    failures.
    """

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__()
        self.options = options
        self.began = time.monotonic()
        self.running = ""
        self.position = self.changes = 0
        self.counts = ChangeCounts()
        self.is_condensed = False
        # By operation and host.
        self.reasons: LinesByOperation = defaultdict(dict)
        self.details: LinesByOperation = defaultdict(dict)
        self.errors: LinesByOperation = defaultdict(dict)
        self.destructive_lines: set[str] = set()
        self.announced: set[tuple[str, str]] = set()
        self.withheld: list[str] = []
        # Each host's error lines, for the run's final message.
        self.causes: dict[str, list[str]] = {}
        self.unreachable: set[str] = set()
        # Warnings logged while applying changes. Those that a later step's output followed move to
        # `passed`, and are repeated at the end.
        self.warnings: list[str] = []
        self.passed: list[str] = []
        # The warnings of a plan are not printed again by its execution.
        self.printed_warnings: set[str] = set()
        self.planned_warnings: set[str] = set()
        self.waits = wait_reporter.WaitTracker()
        # What the steps announce: first in the plan, then in its execution.
        self.steps = plan_comparison.make_host_steps()
        # The plan that the operator has approved, if one with changes was shown.
        self.plan: plan_comparison.HostSteps | None = None
        self.planned_messages: set[str] = set()
        self.planned_steps: set[str] = set()
        self.done_steps: list[str] = []
        self.differing_steps = 0
        # The hosts on which the running step has succeeded.
        self.finished: set[str] = set()
        # The hosts without which the operator has let the run continue.
        self.failed_earlier: set[str] = set()

    def start_reporting(self) -> None:
        """Start tracking what hosts are waiting for, and print the run's heading. Call it once all
        hosts are connected.
        """
        state.add_callback_handler(self.waits)  # type: ignore[no-untyped-call]
        if self.options["json_output"]:
            return
        deploys = ", ".join(self.options["operations"])
        hosts = count_with_noun(len(self._list_host_names()), "host")
        print_message(f"{deploys} on {hosts}, by strongbox {version.get_running_version()}")

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._route_log_record(record)
        except Exception:
            self.handleError(record)

    def _route_log_record(self, record: logging.LogRecord) -> None:
        """Print a log record at once, store it for its step's summary, or drop it if it
        is routine.
        """
        name, text = self._split_host_prefix(record.getMessage())
        # The host in whose context the record was logged, if any.
        host = ctx_host.get() if ctx_host.isset() else None  # type: ignore[no-untyped-call]
        operation = _get_current_operation(host)
        line = f"{name}: {text}" if name else text.removeprefix("--> ")
        if record.levelno >= logging.ERROR and host:
            # pyinfra does not name the host of a failed upload.
            self._store_host_error(record, operation, name or host.name, text)
        elif record.levelno >= logging.WARNING:
            self._print_warning_or_error(record, name, text)
        elif _is_routine_message(record):
            return
        elif operation and name and not _is_inside_pyinfra_callback():
            self._store_step_line(record, operation, name, text)
        elif operation and self._may_hide_plan() and not state.is_executing:
            self.withheld.append(line)  # the execution logs it again
        elif operation and not name and not _is_inside_pyinfra_callback():
            self._print_unless_planned(line)
        # A function command can take hours, so print its messages at once, unless they were
        # announced.
        elif (name, run_output_lines.strip_done_marker(text)) not in self.announced:
            print_message(line)

    def _print_unless_planned(self, line: str) -> None:
        if not state.is_executing:
            self.planned_messages.add(line)
        elif line in self.planned_messages:
            return
        print_message(line)

    def _store_host_error(
        self, record: logging.LogRecord, operation: str, name: str, text: str
    ) -> None:
        """Keep a host's error for the run's final message. Print it when its step ends, or at once
        if no step is being executed.
        """
        causes = self.causes.setdefault(name, [])
        _append_error(causes, record, text)
        if _is_connection_lost(state.inventory.get_host(name)):
            causes.append(run_output_lines.CONNECTION_LOST)
        if operation and state.is_executing:
            _append_error(self.errors[operation].setdefault(name, []), record, text)
        else:
            self._print_warning_or_error(record, name, text)

    def _print_warning_or_error(self, record: logging.LogRecord, name: str, text: str) -> None:
        message = run_output_lines.shorten_error(text)
        if name and not message.startswith(f"{name}:"):
            message = f"{name}: {message}"
        if record.levelno >= logging.ERROR:
            print_message(message, "red")
        elif message not in self.planned_warnings:
            print_message(message, "yellow")
            self.printed_warnings.add(message)
        elif self.plan is not None:  # the operator has approved the plan with this warning
            return
        if state.is_executing:
            self.warnings.append(message)

    def _store_step_line(
        self, record: logging.LogRecord, operation: str, name: str, text: str
    ) -> None:
        # With --diff, each reason is printed next to its diff.
        is_reason = record.funcName == "log" and not state.config.DIFF
        store = self.reasons if is_reason else self.details
        store[operation].setdefault(name, []).append(text)
        change: Change | None = getattr(record, "change", None)
        self.announced.add((name, change.text if change else text))
        self.steps[operation][name].lines.append(text)
        if change and text != change.former:
            self.steps[operation][name].change_lines.append(text)
            self.steps[operation][name].open_changes += change.depends_on_run
        if change and change.is_destructive:
            self.destructive_lines.add(text)

    def _split_host_prefix(self, message: str) -> tuple[str, str]:
        """Split a log message into the host name that pyinfra prefixed, if any, and the remaining
        text.
        """
        if not state.initialised:
            return "", message
        for host in state.inventory:
            if message.startswith(f"[{host.name}]"):
                return host.name, message.removeprefix(host.print_prefix)
        return "", message

    def show_plan_and_confirm(self, can_diff: bool) -> bool:
        """Print the planned changes, and ask for confirmation unless ``-y``, ``--dry`` or
        ``--json`` is given.

        :return: whether pyinfra should also show its own plan.
        """
        dry, as_json, yes = (self.options[key] for key in ("dry", "json_output", "yes"))
        if not state.check_for_changes:
            if dry:  # only in a project without a cluster
                print_message(
                    "-y skips change detection: use --dry without -y to see what would change",
                    "yellow",
                )
            return can_diff
        if self._may_hide_plan() and not approval.is_plan_refused():
            self._hide_plan()
        else:
            for line in self.withheld:  # no execution follows
                print_message(line)
            self._print_plan()
        if get_run_state().cluster is not None:
            approval_token.print_token_or_require_approval()
        if not (dry or as_json or yes):
            self._ask_for_confirmation(self._has_changes())
        if self.changes:
            self.plan = self.steps
        self.steps = plan_comparison.make_host_steps()
        self.planned_warnings = self.printed_warnings.copy()
        self.began, self.changes, self.counts = time.monotonic(), 0, ChangeCounts()
        self.reasons.clear()
        return can_diff and as_json

    def _may_hide_plan(self) -> bool:
        return bool(self.options.get("yes") and not self.options.get("dry"))

    def _hide_plan(self) -> None:
        """Leave it to the execution to print each step, once."""
        get_run_state().is_plan_hidden = True
        self.details.clear()
        self.announced.clear()

    def _print_plan(self) -> None:
        for operation in prints.build_plan_json(state):
            hosts = operation["hosts_with_change"] + operation["hosts_with_conditional_change"]
            if self._count_step(operation["op_hash"], hosts):
                self.planned_steps.add(operation["op_hash"])
            self._print_step(operation["op_hash"], hosts)
        if not self.options["json_output"] and (self.options["dry"] or self._has_changes()):
            self._print_summary("would change")

    def _has_changes(self) -> bool:
        return bool(self.changes or approval.list_destructive_changes())

    def _ask_for_confirmation(self, has_changes: bool) -> None:
        if not has_changes:  # the steps still run, as some only check the cluster
            confirmation_prompt.confirm_at_first_change(
                lambda: prints.pretty_op_name(state.op_meta[self.running])
            )
        elif refusal := confirmation_prompt.prompt_for_confirmation():
            print_message(refusal)
            sys.exit(1)

    def _count_step(self, operation: str, changed: Sequence[str]) -> bool:
        """Add a step's changes to the run's totals. Return whether it has any."""
        name = prints.pretty_op_name(state.op_meta[operation])
        if not (changed and run_output_lines.is_non_barrier_step(name)):
            return False
        self.changes += 1
        for host in changed:
            counts = get_change_counts(operation, host)
            counts = replace(counts, changes=counts.changes or 1)
            self.counts.add(counts)
            self.steps[operation][host].changes = counts.changes
        return True

    def _print_differences(self, operation: str, planned: Mapping[str, HostStep]) -> None:
        """Print only what a finished step has done or said that its plan did not."""
        done, open_hosts = self.steps[operation], plan_comparison.list_open_hosts(planned)
        differences = plan_comparison.describe_differences(
            planned, done, self.finished - open_hosts
        )
        reasons = plan_comparison.drop_planned_lines(self.reasons[operation], planned)
        details = plan_comparison.drop_planned_lines(self.details[operation], planned)
        changes = {host: done[host].change_lines for host in done.keys() - open_hosts}
        if differences or plan_comparison.drop_planned_lines(changes, planned):
            self.differing_steps += 1
        for host, lines in differences.items():
            reasons[host] = [*lines, *reasons.get(host, ())]
        self.reasons[operation], self.details[operation] = reasons, details
        self._print_step(operation, [])
        hosts = {host for host, step in planned.items() if step.changes}
        hosts -= self.failed_earlier
        if hosts and hosts <= self.finished:
            self.done_steps.append(prints.pretty_op_name(state.op_meta[operation]))

    def print_outcome(self) -> None:
        """Say how much of an approved plan was carried out."""
        if self.plan is not None and state.is_executing:
            print_message(
                plan_comparison.format_outcome(
                    self.done_steps, len(self.planned_steps), self.differing_steps
                )
            )

    def _print_step(self, operation: str, changed: Sequence[str]) -> None:
        """Print a step with its hosts, reasons and details, if it changes something or has logged
        messages.
        """
        name = prints.pretty_op_name(state.op_meta[operation])
        details = self.details.pop(operation, {})
        reasons = self.reasons[operation]
        if not run_output_lines.is_non_barrier_step(name) or not (changed or details or reasons):
            return
        self.passed += self.warnings
        self.warnings.clear()
        everyone, width = self._list_host_names(), get_terminal_width()
        hosts = {*changed, *details}
        head, *changes = run_output_lines.list_step_lines(
            name, hosts, reasons, everyone, self.destructive_lines
        )
        print_wrapped_step(head, name)
        for line in changes:
            colour = self._choose_colour(line.removeprefix(run_output_lines.STEP_INDENT))
            print_message(run_output_lines.wrap_line(line, width) if width else line, colour)
        if os.environ.get(run_diff.FULL_DIFF):
            lines = [*run_output_lines.format_grouped_output(details, everyone)]
        else:
            lines, is_condensed = run_diff.condense_step_output(
                {host: details.get(host, []) for host in (*changed, *details)}, everyone
            )
            self.is_condensed |= is_condensed
        for line in lines:
            sign = _HOST_LIST.sub("", line)[:1]
            colour = self._choose_colour(line)
            line = f"{run_output_lines.STEP_INDENT}{line}"
            if width and sign not in "+-@ ":
                line = run_output_lines.wrap_line(line, width)
            print_message(line, colour)
        if state.config.DIFF:
            print_message("")

    def _choose_colour(self, line: str) -> str | None:
        text = _HOST_LIST.sub("", line)
        return "red" if text in self.destructive_lines else _COLOURS.get(text[:1])

    def _list_host_names(self) -> list[str]:
        return [host.name for host in state.activated_hosts]

    def _list_step_names(self) -> list[str]:
        names = map(prints.pretty_op_name, state.op_meta.values())
        return [name for name in names if run_output_lines.is_non_barrier_step(name)]

    def _print_summary(self, verb: str, seconds: float | None = None) -> None:
        hosts = len(self._list_host_names())
        if self.is_condensed:
            print_message(
                "programs, comments and the ends of digests are left out: use --full-diff with "
                f"`strongbox run`, or set {run_diff.FULL_DIFF}=1"
            )
        self.counts.add(get_change_counts())
        print_message(
            run_output_lines.format_run_summary(
                self.changes, len(self._list_step_names()), hosts, verb, seconds, self.counts
            ),
            "red" if self.counts.destructive else "green",
        )

    def operation_start(self, _state: Any, operation: str) -> None:  # type: ignore[override]
        self.running = operation
        self.finished.clear()
        self.failed_earlier = {host.name for host in state.failed_hosts}
        self.position += run_output_lines.is_non_barrier_step(
            prints.pretty_op_name(state.op_meta[operation])
        )

    def operation_end(self, _state: Any, operation: str) -> None:  # type: ignore[override]
        """Print the finished step and its failures. Also called for a step that aborted the run."""
        self.running = ""
        changed = [host.name for host in hosts_changed_by_operation(state, operation)]
        self._count_step(operation, changed)
        if self.plan is None:
            self._print_step(operation, changed)
        else:
            self._print_differences(operation, self.plan[operation])
        self.print_failures()

    def operation_host_success(self, _state: Any, host: Any, *_: Any) -> None:  # type: ignore[override]
        self.finished.add(host.name)

    def host_connect_error(self, _state: Any, host: Any, error: Any) -> None:  # type: ignore[override]
        self.unreachable.add(host.name)
        self.causes[host.name] = [str(error)]

    def operation_host_error(  # type: ignore[override]
        self, _state: Any, host: Any, operation: str, *_: int
    ) -> None:
        # Record the failure even if the host logged no error.
        self.errors[operation].setdefault(host.name, [])

    def print_final_summary(self, _state: Any) -> None:
        self._repeat_warnings()
        self.print_outcome()
        self._print_summary("changed", time.monotonic() - self.began)

    def _repeat_warnings(self) -> None:
        for warning in dict.fromkeys(self.passed):
            print_message(warning, "yellow")

    def print_failures(self) -> None:
        """Print the host failures that have occurred since the last call."""
        for operation, errors_by_host in self.errors.items():
            for line in run_output_lines.format_step_failures(
                prints.pretty_op_name(state.op_meta[operation]), errors_by_host
            ):
                print_message(line, "red")
        self.errors.clear()

    def wrap_failure_prompt(self, asks: Callable[[Any], bool]) -> Callable[[Any], bool]:
        """Wrap pyinfra's prompt to continue without failed hosts, so that the failures are printed
        first.
        """

        def print_then_prompt(run_state: Any) -> bool:
            self.print_failures()
            return asks(run_state)

        return print_then_prompt

    def print_abort_message(self, error: BaseException, message: str) -> None:
        """Print the final message of a refused or failed run: which hosts, why, and what to do."""
        if self.running:
            self.operation_end(state, self.running)
        self.print_failures()
        self._repeat_warnings()
        self.print_outcome()
        # pyinfra's own message gives a percentage, or a connection error without its host.
        if isinstance(error, ConnectError):
            message = self._format_abort_message(self.unreachable, "cannot be reached")
        elif _was_raised_in_function(error, "fail_hosts"):
            message = self._format_abort_message(
                [host.name for host in state.failed_hosts], "failed"
            )
        for line in get_run_state().failure_note:
            print_message(rewrite_commands(line), "yellow")
        print_message(f"stopped: {rewrite_commands(message)}", "red")

    def _format_abort_message(self, hosts: Iterable[str], what: str) -> str:
        """Return a message that says which `hosts` ended the run, why, and how to continue."""
        causes = {name: self.causes.get(name, ()) for name in hosts}
        return run_output_lines.format_abort_message(causes, what, state.is_executing)

    def show_progress_until_stopped(self, stop: Any, _queue: Any) -> None:
        """Show the run's progress and waits every second until `stop` is set, in place of pyinfra's
        spinner.
        """
        while not stop.is_set():
            if is_progress_shown():
                show_progress(self._format_progress_line())
            else:
                due = wait_reporter.format_waits(
                    self.waits.take_waits_to_report(with_work=is_progress_enabled())
                )
                if due and self.running and len(self.waits.left) > 1:
                    print_message(self._format_step_progress())
                for line in due:
                    print_message(line)
            stop.wait(timeout=_TICK_S)

    def _format_step_progress(self) -> str:
        return run_output_lines.format_step_progress(
            self.position, len(self._list_step_names()), len(self.waits.left)
        )

    def _format_progress_line(self) -> str:
        waiting = "; ".join(wait_reporter.format_waits(self.waits.list_current_waits()))
        if not self.running:
            return waiting or "inspecting hosts"
        step = self._format_step_progress()
        name = prints.pretty_op_name(state.op_meta[self.running])
        return f"{step}: {waiting}" if waiting else f"{step}: {name}"


def _get_current_operation(host: Any) -> str:
    """Return the hash of the operation that is being planned or executed on a host, if any."""
    if not host:
        return ""
    return host.current_op_hash or host.executing_op_hash or ""


def _is_routine_message(record: logging.LogRecord) -> bool:
    return record.funcName != "log" and record.pathname.startswith(_PYINFRA_DIRS)


def _append_error(error_lines: list[str], record: logging.LogRecord, text: str) -> None:
    # This message only counts commands or names a fact, and follows the real cause, if any.
    is_follow_up = record.funcName == "log_error_or_warning"
    if not (is_follow_up and error_lines):
        error_lines.append(run_output_lines.shorten_error(text))


def _is_inside_pyinfra_callback() -> bool:
    """Return whether the caller is inside a Python function that pyinfra runs as a command."""
    return any(frame.f_code.co_filename == command.__file__ for frame, _ in walk_stack(None))


def _is_connection_lost(host: Any) -> bool:
    """Return whether a connected host's SSH transport has closed."""
    client = getattr(host.connector, "client", None) if host.connected else None
    transport = client.get_transport() if client else None
    return transport is not None and not transport.is_active()


def _was_raised_in_function(error: BaseException, function: str) -> bool:
    frames = [frame.f_code.co_name for frame, _ in walk_tb(error.__traceback__)]
    return function in frames[-1:]
