"""Every replacement of one of pyinfra's functions or classes, each with its reason.

Those of its SSH code are methods of one class, `ssh.connector.StrongboxConnector`.

None of these is part of pyinfra's interface, which is why ``pyproject.toml`` pins one exact
release. Each raises `MissingTargetError` if what it replaces is gone. ``pyinfra_cli`` is imported
only where it is needed, because importing it patches the standard library for gevent.
"""

from __future__ import annotations

import atexit
import gc
import hashlib
import logging
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial, wraps
from importlib import import_module, metadata
from inspect import Traceback, isfunction, unwrap
from traceback import walk_stack, walk_tb
from types import FrameType, ModuleType
from typing import Any

import gevent
import gevent.subprocess
import pyinfra
from pyinfra import logger, progress
from pyinfra.api import arguments, connectors, operations, output, util
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.host import Host

from strongbox.operator_io.interrupts import take_over_signals

Function = Callable[..., Any]
#: Takes one of pyinfra's functions, and returns its replacement.
Wrapper = Callable[[Function], Function]
_wrapped_stages: set[str] = set()


class MissingTargetError(PyinfraError):
    """An installed package lacks something that strongbox replaces."""

    def __init__(self, owner: object, name: str) -> None:
        where = getattr(owner, "__name__", type(owner).__name__)
        super().__init__(
            f"strongbox relies on {where}.{name}, which is missing: install the versions of "
            "pyinfra, paramiko and gevent that strongbox requires (`pip check` names the wrong one)"
        )


def require(owner: object, name: str) -> Any:
    """Return an attribute of a module, class or object, or raise `MissingTargetError`."""
    if not hasattr(owner, name):
        raise MissingTargetError(owner, name)
    return getattr(owner, name)


def patch(owner: object, name: str, replacement: object) -> None:
    """Replace an attribute. A plain assignment to one that was renamed would have no effect."""
    require(owner, name)
    setattr(owner, name, replacement)


def _wrap(owner: object, name: str, wrapper: Wrapper) -> None:
    patch(owner, name, wrapper(require(owner, name)))


def _shadow_builtin(module: ModuleType, name: str, replacement: Function) -> None:
    """Replace a built-in function for one module, whose functions must use it."""
    functions = (it for it in vars(module).values() if isfunction(it))
    if not (hasattr(module, name) or any(name in it.__code__.co_names for it in functions)):
        raise MissingTargetError(module, name)
    setattr(module, name, replacement)


def replace_interrupt_handler() -> None:
    """Replace the handler of Ctrl-C in pyinfra's command, as it exits with 0.

    A handler that another project has set stays.
    """
    if not pyinfra.is_cli:
        return
    from pyinfra_cli import main

    name = "_handle_interrupt"
    if name not in require(main, "main").__code__.co_varnames:
        raise MissingTargetError(main, name)
    if getattr(signal.getsignal(signal.SIGINT), "__module__", "") == main.__name__:
        take_over_signals()


def replace_inventory_readers(
    open_file: Function, exec_file: Function, read_groups: Function
) -> None:
    """Replace the functions that read inventories and group_data.

    pyinfra reads only UTF-8, and silently drops malformed groups, hosts and settings.
    """
    from pyinfra_cli import inventory
    from pyinfra_cli import util as cli_util

    _shadow_builtin(cli_util, "open", open_file)
    _shadow_builtin(inventory, "open", open_file)
    patch(inventory, "exec_file", exec_file)
    patch(inventory, "_get_groups_from_filename", read_groups)


def wrap_terraform_reader(wrapper: Function) -> None:
    """Wrap how ``@terraform`` lists hosts, as pyinfra silently keeps only a host's last entry.

    :param wrapper: takes pyinfra's function, and the name of Terraform's output.
    """
    from pyinfra.connectors.terraform import TerraformInventoryConnector as Connector

    read = unwrap(require(Connector, "make_names_data"))

    @wraps(read)
    def read_wrapped(name: str | None = None) -> Any:
        return wrapper(read, name)

    patch(Connector, "make_names_data", staticmethod(read_wrapped))


@cache
def start_subprocess_timeouts_now() -> None:
    """Update gevent's clock before it waits for a local command.

    It counts the timeout from its event loop's last turn. After a long blocking call, such as a
    prompt, a command could time out at once.
    """
    communicate = require(gevent.subprocess.Popen, "communicate")

    def communicate_from_now(*args: Any, **kwargs: Any) -> Any:
        gevent.get_hub().loop.update_now()
        return communicate(*args, **kwargs)

    patch(gevent.subprocess.Popen, "communicate", communicate_from_now)


def replace_prompt_input(read_answer: Callable[[], str]) -> None:
    """Replace how pyinfra's prompts read their answer, as ``yes`` cancels, with exit code 0."""
    from pyinfra_cli import cli

    _shadow_builtin(cli, "input", read_answer)


def wrap_prompt(wrapper: Wrapper) -> None:
    """Wrap pyinfra's prompts, as they take an Enter that was pressed before they appeared."""
    from pyinfra_cli import cli

    ask = unwrap(require(cli, "_do_confirm"))  # a second call replaces the first one's wrapper
    patch(cli, "_do_confirm", wraps(ask)(wrapper(ask)))


def wrap_planned_commands(state: Any, wrapper: Wrapper) -> None:
    """Wrap the generator of each planned operation, as pyinfra has no hook before a command."""
    for planned in state.ops.values():
        for operation in planned.values():
            _wrap(operation, "command_generator", wrapper)


def always_plan(state: Any, applies: Callable[[], bool]) -> None:
    """Plan the operations for which *applies* returns True, as pyinfra plans none with ``-y``."""
    patch(state, "should_check_for_changes", lambda: state.check_for_changes or applies())


def call_after_plan(finish_plan: Callable[[], None]) -> None:
    """Call a function once pyinfra has planned, before it prompts, executes or ends a dry run.

    pyinfra has no such hook, and it is too late for `wrap_connect_and_plan` once a deploy runs.
    """
    from pyinfra_cli import cli

    finish_once = cache(finish_plan)

    def call_after_finishing(function: Function, *arguments: Any, **options: Any) -> Any:
        finish_once()
        return function(*arguments, **options)

    for name in ("print_meta", "run_ops", "_exit"):
        _wrap(cli, name, lambda function: partial(call_after_finishing, function))


def allow_ssh_login_in_fips_mode() -> None:
    """Mark paramiko's MD5 fingerprints, which it only logs, as not used for security.

    It is not in the connector, as it must be quick to import, before another project connects.
    """
    import paramiko

    def get_fingerprint(self: paramiko.PKey) -> bytes:
        return hashlib.md5(self.asbytes(), usedforsecurity=False).digest()

    patch(paramiko.PKey, "get_fingerprint", get_fingerprint)


@cache
def speed_up_inventory_loading() -> None:
    """Import ``pyinfra_cli``, for which gevent would scan all packages many times for plugins."""
    find_entry_points = metadata.entry_points
    _wrap(metadata, "entry_points", cache)
    try:
        import_module("pyinfra_cli")
    finally:
        patch(metadata, "entry_points", find_entry_points)
    # At exit, Python would search a million live objects for garbage several times.
    atexit.register(gc.freeze)
    # pyinfra too scans them a dozen times, for connectors.
    _wrap(connectors, "entry_points", cache)


def speed_up_planning() -> None:
    """Speed up pyinfra's lookups of connectors, arguments and stack frames, and its exit."""
    speed_up_inventory_loading()
    # It resolves its argument types for each operation and fact.
    _wrap(arguments, "all_global_arguments", cache)
    # It orders operations by the lines that call them, and would look up the source file of each
    # frame of each call: a third of the time of a run without changes.
    patch(util, "stack", _list_frames)
    patch(util, "getframeinfo", _locate_frame)


def _list_frames() -> list[tuple[FrameType, int]]:
    """Return the caller's stack as ``inspect.stack`` does. pyinfra uses only the frames."""
    return [*walk_stack(sys._getframe(1))]


def _locate_frame(frame: FrameType) -> Traceback:
    return Traceback(frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name, None, None)


def silence_duplicate_tracebacks() -> None:
    """Keep gevent and paramiko from printing a traceback of an error that pyinfra reports."""
    logging.getLogger("paramiko").addHandler(logging.NullHandler())
    hub = gevent.get_hub()
    if PyinfraError not in (unreported := require(hub, "NOT_ERROR")):
        patch(hub, "NOT_ERROR", (*unreported, PyinfraError))


def are_connect_and_plan_wrapped() -> bool:
    """Return whether `wrap_connect_and_plan` was called in this process."""
    return bool(_wrapped_stages)


def wrap_connect_and_plan(connect: Wrapper, plan: Wrapper) -> None:
    """Wrap the two stages of a run that precede its changes: connecting, and planning.

    pyinfra has no hook for validating a whole inventory before it connects, and none that lets a
    deploy set the exit code.
    """
    from pyinfra_cli import cli

    for name, wrapper in (("connect_all", connect), ("_handle_commands", plan)):
        _wrap(cli, name, wrapper)
        _wrapped_stages.add(name)


@cache
def end_aborted_operations(list_changed_hosts: Function) -> None:
    """Trigger ``operation_end`` for an operation that changed one host and failed on another.

    pyinfra aborts the run before it, so the callbacks would not record that change.
    """
    run_operation = require(operations, "_run_single_op")

    def run_and_end(state: Any, op_hash: str) -> None:
        try:
            run_operation(state, op_hash)
        except PyinfraError as error:
            functions = {frame.f_code.co_name for frame, _ in walk_tb(error.__traceback__)}
            if "operation_end" not in functions and list_changed_hosts(state, op_hash):
                with suppress(PyinfraError):  # the operator needs the first error
                    state.trigger_callbacks("operation_end", op_hash)
            raise

    patch(operations, "_run_single_op", run_and_end)


def can_replace_console_output() -> bool:
    """Return whether pyinfra has the helpers that strongbox's output calls, and warn if not."""
    from pyinfra_cli import prints

    try:
        for name in ("build_plan_json", "pretty_op_name"):
            require(prints, name)
    except MissingTargetError as error:
        logger.warning(f"{error}. This run has pyinfra's own output")
        return False
    return True


def wrap_error_display(show: Wrapper) -> None:
    """Wrap the display of a deploy's error, which pyinfra prints with its source location."""
    from pyinfra_cli import exceptions

    _wrap(require(exceptions, "WrappedError"), "show", show)


def replace_console_output(
    handler: logging.Handler, summarize: Function, show_progress: Function
) -> None:
    """Replace the log handler, the final table and the spinner.

    pyinfra prints a line for every step on every host, which hides the changes and failures.
    """
    from pyinfra_cli import cli, log

    replaced = require(log, "LogHandler")
    logger.handlers = [handler if isinstance(it, replaced) else it for it in logger.handlers]
    output.set_formatter(lambda text, *_, **__: text)
    patch(cli, "print_results", summarize)
    patch(progress, "_print_spinner", show_progress)


def wrap_host_method(name: str, wrapper: Wrapper) -> None:
    """Wrap a method of ``Host``, as pyinfra has no callback for waits outside of operations."""
    _wrap(Host, name, wrapper)
