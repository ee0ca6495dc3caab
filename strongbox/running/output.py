"""What a run prints: what changed, what failed, and what to do. Hooks into pyinfra.

With ``-v`` pyinfra prints all it knows, as it does when its release lacks what is replaced here.
"""

from __future__ import annotations

import atexit
import logging
import os
import shlex
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from traceback import walk_stack, walk_tb
from typing import Any

import click
import pyinfra.progress as spinner
import pyinfra_cli.cli as pyinfra_cli
from pyinfra import logger, state
from pyinfra.api import command
from pyinfra.api import output as api
from pyinfra.api.exceptions import ConnectError
from pyinfra.api.state import BaseStateCallback
from pyinfra.context import ctx_host
from pyinfra_cli import exceptions, log, prints

from strongbox import version
from strongbox.roles.common.session import changed_by
from strongbox.running import asked, confirming, lines, waits
from strongbox.running.terminal import (
    columns,
    drop_unread,
    progress,
    say,
    say_folded,
    wants_progress,
    wipe_line_above,
)

# Each asks for pyinfra's own lists.
_VERBOSE = ("verbosity", "debug", "debug_all", "debug_facts", "debug_operations")
_NEEDED = (
    (pyinfra_cli, "_handle_commands"),
    (pyinfra_cli, "print_results"),
    (exceptions, "WrappedError"),
    (log, "LogHandler"),
    (prints, "build_plan_json"),
    (prints, "pretty_op_name"),
    (spinner, "_print_spinner"),
)
# What pyinfra logs from here is about its own work, but for `Host.log`, by which deploys speak.
_ROUTINE = tuple(str(Path(str(module.__file__)).parent) + os.sep for module in (api, pyinfra_cli))
_TICK_S = 1.0
Said = defaultdict[str, dict[str, list[str]]]


def install() -> Output | None:
    """Replaces pyinfra's output for deploys; None when its own stays."""
    context = click.get_current_context(silent=True)
    options = context.params if context else {}
    if not asked.is_deploy(options.get("operations") or ()):
        return None
    if not all(hasattr(module, name) for module, name in _NEEDED):
        return None
    atexit.register(drop_unread)
    made = Output(options)
    if not options.get("debug"):
        exceptions.WrappedError.show = _showing(exceptions.WrappedError.show, made)
    if any(options.get(name) for name in _VERBOSE):
        return None
    logger.handlers = [
        made if isinstance(item, log.LogHandler) else item for item in logger.handlers
    ]
    api.set_formatter(lambda text, *_, **__: text)
    pyinfra_cli.print_results = made.end
    spinner._print_spinner = made.count
    made.waits.install()
    wipe_line_above()  # "Loading config", which comes before the file that installs this
    return made


def _showing(original: Any, output: Output) -> Any:
    def show(error: Any, file: Any = None) -> None:
        # A wrong type, value or name is a mistake in a deploy: pyinfra says where.
        if isinstance(error.exception, TypeError | ValueError | LookupError):
            original(error, file)
        else:
            output.stopped(error.exception, error.message)

    return show


class Output(BaseStateCallback, logging.Handler):
    """Hears what pyinfra and the roles log, and says what matters of it."""

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__()
        self.options = options
        self.inventory = shlex.quote(options.get("inventory") or "INVENTORY")
        self.began = self.step_began = time.monotonic()
        self.running = ""
        self.position = self.changes = 0
        # By operation and host.
        self.reasons: Said = defaultdict(dict)
        self.details: Said = defaultdict(dict)
        self.errors: Said = defaultdict(dict)
        self.foreseen: Said = defaultdict(dict)
        self.announced: set[tuple[str, str]] = set()
        # What each host said of its errors, for the last line.
        self.causes: dict[str, list[str]] = {}
        self.unreachable: set[str] = set()
        # Said while hosts were changed; those that steps have followed are said again at the end.
        self.warnings: list[str] = []
        self.passed: list[str] = []
        self.waits = waits.Waits()

    def begin(self) -> None:
        """Once all hosts are connected."""
        state.add_callback_handler(self.waits)  # type: ignore[no-untyped-call]
        if self.options["json_output"]:
            return
        deploys = ", ".join(self.options["operations"])
        hosts = lines.counted(len(self._everyone()), "host")
        say(f"{deploys} on {hosts}, by strongbox {version.running()}")

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._hear(record)
        except Exception:
            self.handleError(record)

    def _hear(self, record: logging.LogRecord) -> None:
        name, text = self._speaker(record.getMessage())
        # In whose turn it is said, None outside of one.
        host = ctx_host.get() if ctx_host.isset() else None  # type: ignore[no-untyped-call]
        operation = (host.current_op_hash or host.executing_op_hash or "") if host else ""
        if record.levelno >= logging.WARNING:
            text = self._with_inventory(text)
        if record.levelno >= logging.ERROR and host:
            name = name or host.name  # pyinfra does not say whose upload has failed
            kept = [self.causes]
            if operation and state.is_executing:
                kept.append(self.errors[operation])  # told when it ends
            # This only counts commands, or names a fact, after the reason, if there was any.
            late = record.funcName == "log_error_or_warning"
            for words in (of.setdefault(name, []) for of in kept):
                if not (late and words):
                    words.append(lines.brief(text))
            if _is_lost(state.inventory.get_host(name)):
                self.causes[name].append(lines.LOST)
            if len(kept) > 1:
                return
        if record.levelno >= logging.WARNING:
            text = lines.brief(text)
            said = f"{name}: {text}" if name and not text.startswith(f"{name}:") else text
            say(said, "red" if record.levelno >= logging.ERROR else "yellow")
            if state.is_executing:
                self.warnings.append(said)
        elif record.funcName != "log" and record.pathname.startswith(_ROUTINE):
            return
        elif operation and name and not _by_command():
            # With --diff, reasons stay with the differences that they are about.
            brief = record.funcName == "log" and not state.config.DIFF
            of = self.reasons if brief else self.details
            of[operation].setdefault(name, []).append(text)
            self.announced.add((name, text))
        # What a function does may take hours, so it is told at once; not what was said before.
        elif (name, lines.announced(text)) not in self.announced:
            say(f"{name}: {text}" if name else text.removeprefix("--> "))

    def _speaker(self, message: str) -> tuple[str, str]:
        """The host that pyinfra puts before a message, and the rest of it."""
        for host in state.inventory if state.initialised else ():
            if message.startswith(f"[{host.name}]"):
                return host.name, message.removeprefix(host.print_prefix)
        return "", message

    def plan(self, can_diff: bool) -> bool:
        """What would change; then asks whether to do it, unless that is clear.

        :return: whether pyinfra shall do the same in its own way.
        """
        dry, as_json = self.options["dry"], self.options["json_output"]
        if self.options["yes"]:
            if dry:
                say(
                    "-y skips change detection: use --dry without -y to see what would change",
                    "yellow",
                )
            return can_diff
        found = prints.build_plan_json(state)
        for item in found:
            hosts = item["hosts_with_change"] + item["hosts_with_conditional_change"]
            self._tell(item["op_hash"], hosts)
        if as_json:
            return can_diff
        if dry or self.changes:
            self._count("would change")
        if not dry:
            if not self.changes:  # the steps still run, as some only check the cluster
                confirming.ask_at_first_change(
                    lambda: prints.pretty_op_name(state.op_meta[self.running])
                )
            elif why := confirming.declined():
                say(why)
                sys.exit(1 if state.failed_hosts else 0)
            self.began, self.changes = time.monotonic(), 0
            self.foreseen, self.reasons = self.reasons, defaultdict(dict)
        return False

    def _tell(self, operation: str, changed: Sequence[str]) -> None:
        """A step that changes something, or had something to say."""
        name = prints.pretty_op_name(state.op_meta[operation])
        details = self.details.pop(operation, {})
        reasons = self.reasons[operation]
        if not lines.is_step(name) or not (changed or details or reasons):
            return
        self.changes += bool(changed)
        self.passed += self.warnings
        self.warnings.clear()
        say_folded(lines.step(name, {*changed, *details}, reasons, self._everyone()), name)
        for line in lines.shared(details, self._everyone()):
            say(line, {"+": "green", "-": "red", "@": "cyan"}.get(line[:1]))

    def _everyone(self) -> list[str]:
        return [host.name for host in state.activated_hosts]

    def _steps(self) -> list[str]:
        names = map(prints.pretty_op_name, state.op_meta.values())
        return [name for name in names if lines.is_step(name)]

    def _count(self, verb: str, seconds: float | None = None) -> None:
        hosts = len(self._everyone())
        say(lines.outcome(self.changes, len(self._steps()), hosts, verb, seconds), "green")

    def operation_start(self, _state: Any, operation: str) -> None:  # type: ignore[override]
        self.running, self.step_began = operation, time.monotonic()
        self.position += lines.is_step(prints.pretty_op_name(state.op_meta[operation]))

    def operation_end(self, _state: Any, operation: str) -> None:  # type: ignore[override]
        """Also called for one that ended the run."""
        self.running = ""
        changed = [host.name for host in changed_by(state, operation)]
        for name in changed:
            if reasons := self.foreseen[operation].get(name):
                self.reasons[operation].setdefault(name, reasons)
        self._tell(operation, changed)
        self.failures()

    def host_connect_error(self, _state: Any, host: Any, error: Any) -> None:  # type: ignore[override]
        self.unreachable.add(host.name)
        self.causes[host.name] = [str(error)]

    def operation_host_error(  # type: ignore[override]
        self, _state: Any, host: Any, operation: str, *_: int
    ) -> None:
        # With its last words, if it had any.
        self.errors[operation].setdefault(host.name, [])

    def end(self, _state: Any) -> None:
        self._remind()
        self._count("changed", time.monotonic() - self.began)

    def _remind(self) -> None:
        for warning in dict.fromkeys(self.passed):
            say(warning, "yellow")

    def failures(self) -> None:
        """Hosts that have failed since this was called last."""
        for operation, said in self.errors.items():
            for line in lines.failures(prints.pretty_op_name(state.op_meta[operation]), said):
                say(line, "red")
        self.errors.clear()

    def before(self, asks: Callable[[Any], bool]) -> Callable[[Any], bool]:
        """Who is asked whether to go on has heard what failed."""

        def told(of: Any) -> bool:
            self.failures()
            return asks(of)

        return told

    def stopped(self, error: BaseException, message: str) -> None:
        """The last words of a run that was refused or failed: who, why, and what to do."""
        if self.running:
            self.operation_end(state, self.running)
        self.failures()
        self._remind()
        # pyinfra tells a percentage here, and of a connection not whose it was.
        if isinstance(error, ConnectError):
            message = self._ended(self.unreachable, "cannot be reached")
        elif _raised_in(error, "fail_hosts"):
            message = self._ended([host.name for host in state.failed_hosts], "failed")
        say(f"stopped: {self._with_inventory(message)}", "red")

    def _with_inventory(self, text: str) -> str:
        """In commands that are to be run next."""
        return text.replace("INVENTORY", self.inventory)

    def _ended(self, hosts: Iterable[str], what: str) -> str:
        """Who has ended the run, why, and how to go on."""
        said = {name: self.causes.get(name, ()) for name in hosts}
        return lines.ended(said, what, state.is_executing)

    def count(self, stop: Any, _queue: Any) -> None:
        """Runs beside the work."""
        while not stop.is_set():
            if columns() and wants_progress():
                progress(self._now())
            else:
                due = waits.described(self.waits.due(with_work=wants_progress()))
                if due and self.running and len(self.waits.left) > 1:
                    say(self._position())
                for line in due:
                    say(line)
            stop.wait(timeout=_TICK_S)

    def _position(self) -> str:
        return lines.position(self.position, len(self._steps()), len(self.waits.left))

    def _now(self) -> str:
        since = lines.duration(time.monotonic() - self.step_began)
        waiting = "; ".join(waits.described(self.waits.current()))
        if not self.running:
            return waiting or f"inspecting hosts, {since}"
        step = self._position()
        name = prints.pretty_op_name(state.op_meta[self.running])
        return f"{step}: {waiting}" if waiting else f"{step}, {since}: {name}"


def _by_command() -> bool:
    """Whether a function speaks that pyinfra runs as a command."""
    return any(frame.f_code.co_filename == command.__file__ for frame, _ in walk_stack(None))


def _is_lost(host: Any) -> bool:
    """Whether the connection to a host has ended while it was at work."""
    client = getattr(host.connector, "client", None) if host.connected else None
    transport = client.get_transport() if client else None
    return transport is not None and not transport.is_active()


def _raised_in(error: BaseException, function: str) -> bool:
    frames = [frame.f_code.co_name for frame, _ in walk_tb(error.__traceback__)]
    return function in frames[-1:]
