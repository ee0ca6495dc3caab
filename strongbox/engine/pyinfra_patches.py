"""Every replacement of one of pyinfra's functions or classes, each with its reason.

None of these is part of pyinfra's interface, which is why ``pyproject.toml`` pins its minor
release: check this module before raising the pin. The replacements themselves are in the packages
`engine`, `inventory` and `runtime`. ``pyinfra_cli`` is imported only where it is needed, because
importing it patches the standard library for gevent.
"""

from __future__ import annotations

import atexit
import gc
import hashlib
import logging
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial, wraps
from importlib import import_module, metadata
from inspect import Traceback, unwrap
from traceback import walk_stack, walk_tb
from types import FrameType
from typing import Any

import gevent
import gevent.subprocess
import paramiko
from pyinfra import logger, progress
from pyinfra.api import arguments, connectors, operations, output, util
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.host import Host
from pyinfra.connectors import ssh
from pyinfra.connectors.sshuserclient import client as ssh_client

Function = Callable[..., Any]
#: Takes one of pyinfra's functions, and returns its replacement.
Wrapper = Callable[[Function], Function]


def replace_inventory_readers(
    open_file: Function, exec_file: Function, read_groups: Function
) -> None:
    """Replace the functions that read inventories and group_data.

    pyinfra reads only UTF-8, and silently drops malformed groups, hosts and settings.
    """
    from pyinfra_cli import inventory
    from pyinfra_cli import util as cli_util

    cli_util.open = inventory.open = open_file
    inventory.exec_file = exec_file
    inventory._get_groups_from_filename = read_groups
    # It would parse a group_data file again for each of its variables. Each call starts a new
    # cache, as the files may have changed.
    inventory._get_imported_names = cache(unwrap(inventory._get_imported_names))


def wrap_terraform_reader(wrapper: Function) -> None:
    """Wrap how ``@terraform`` lists hosts, as pyinfra silently keeps only a host's last entry.

    :param wrapper: takes pyinfra's function, and the name of Terraform's output.
    """
    from pyinfra.connectors.terraform import TerraformInventoryConnector as Connector

    read = unwrap(Connector.make_names_data)

    @wraps(read)
    def read_wrapped(name: str | None = None) -> Any:
        return wrapper(read, name)

    Connector.make_names_data = staticmethod(read_wrapped)  # type: ignore[method-assign]


@cache
def start_subprocess_timeouts_now() -> None:
    """Update gevent's clock before it waits for a local command.

    It counts the timeout from its event loop's last turn. After a long blocking call, such as a
    prompt, a command could time out at once.
    """
    communicate = gevent.subprocess.Popen.communicate

    def communicate_from_now(*args: Any, **kwargs: Any) -> Any:
        gevent.get_hub().loop.update_now()
        return communicate(*args, **kwargs)

    gevent.subprocess.Popen.communicate = communicate_from_now


def replace_prompt_input(read_answer: Callable[[], str]) -> None:
    """Replace how pyinfra's prompts read their answer, as ``yes`` cancels, with exit code 0."""
    from pyinfra_cli import cli

    vars(cli)["input"] = read_answer


def _wrap_prompt(wrapper: Wrapper) -> None:
    """Wrap pyinfra's prompts, as they take an Enter that was pressed before they appeared."""
    from pyinfra_cli import cli

    cli._do_confirm = wrapper(vars(cli).setdefault("_unwrapped_do_confirm", cli._do_confirm))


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
        setattr(cli, name, partial(call_after_finishing, getattr(cli, name)))


def replace_ssh_client(client: type, get_host_key_policy: Function) -> None:
    """Replace the SSH client, as pyinfra's reads only part of OpenSSH's configuration."""
    ssh.SSHClient = client  # type: ignore[misc, assignment]
    ssh_client.get_missing_host_key_policy = get_host_key_policy


def check_host_keys_by_default() -> None:
    """Make hosts refuse an unknown SSH key, as pyinfra's default trusts the first one it sees."""
    ssh.connector_data_meta["ssh_strict_host_key_checking"].default = "yes"


def replace_jump_host_client(client: type) -> None:
    """Replace the client with which pyinfra reaches jump hosts, as it offers SHA-1, MD5 and CBC."""
    ssh_client.SSHClient = client  # type: ignore[misc, assignment]


def allow_ssh_login_in_fips_mode() -> None:
    """Mark paramiko's MD5 fingerprints, which it only logs, as not used for security."""

    def get_fingerprint(self: paramiko.PKey) -> bytes:
        return hashlib.md5(self.asbytes(), usedforsecurity=False).digest()

    paramiko.PKey.get_fingerprint = get_fingerprint  # type: ignore[method-assign]


def replace_known_hosts_reader(read_known_hosts: Function) -> None:
    """Replace the reader of ``known_hosts``, as pyinfra's trusts keys marked ``@revoked``."""
    ssh_client.get_host_keys = read_known_hosts


def replace_ssh_commands(connector: Any, run_command: Function, upload_file: Function) -> None:
    """Replace how one host's SSH connector runs commands and uploads files.

    pyinfra's takes a login message for a command's output, sends stdin in clear through sudo, and
    puts a sudo password on the command line.
    """
    connector.run_shell_command, connector._put_file = run_command, upload_file


@cache
def speed_up_inventory_loading() -> None:
    """Import ``pyinfra_cli``, for which gevent would scan all packages many times for plugins."""
    find_entry_points = metadata.entry_points
    metadata.entry_points = cache(find_entry_points)  # type: ignore[assignment]
    try:
        import_module("pyinfra_cli")
    finally:
        metadata.entry_points = find_entry_points
    # At exit, Python would search a million live objects for garbage several times.
    atexit.register(gc.freeze)
    # pyinfra too scans them a dozen times, for connectors.
    connectors.entry_points = cache(connectors.entry_points)


def speed_up_planning() -> None:
    """Speed up pyinfra's lookups of connectors, arguments and stack frames, and its exit."""
    speed_up_inventory_loading()
    # It resolves its argument types for each operation and fact.
    arguments.all_global_arguments = cache(arguments.all_global_arguments)
    # It orders operations by the lines that call them, and would look up the source file of each
    # frame of each call: a third of the time of a run without changes.
    util.stack, util.getframeinfo = _list_frames, _locate_frame  # type: ignore[assignment]


def _list_frames() -> list[tuple[FrameType, int]]:
    """Return the caller's stack as ``inspect.stack`` does. pyinfra uses only the frames."""
    return [*walk_stack(sys._getframe(1))]


def _locate_frame(frame: FrameType) -> Traceback:
    return Traceback(frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name, None, None)


def silence_duplicate_tracebacks() -> None:
    """Keep gevent and paramiko from printing a traceback of an error that pyinfra reports."""
    logging.getLogger("paramiko").addHandler(logging.NullHandler())
    hub = gevent.get_hub()
    if PyinfraError not in hub.NOT_ERROR:
        hub.NOT_ERROR = (*hub.NOT_ERROR, PyinfraError)


def are_connect_and_plan_wrapped() -> bool:
    """Return whether `wrap_connect_and_plan` was called in this process."""
    from pyinfra_cli import cli

    return hasattr(cli.connect_all, "strongbox")


def wrap_connect_and_plan(connect: Wrapper, plan: Wrapper) -> None:
    """Wrap the two stages of a run that precede its changes: connecting, and planning.

    pyinfra has no hook for validating a whole inventory before it connects, and none that lets a
    deploy set the exit code.
    """
    from pyinfra_cli import cli

    cli.connect_all, cli._handle_commands = connect(cli.connect_all), plan(cli._handle_commands)
    cli.connect_all.strongbox = True


@cache
def _end_aborted_operations(list_changed_hosts: Function) -> None:
    """Trigger ``operation_end`` for an operation that changed one host and failed on another.

    pyinfra aborts the run before it, so the callbacks would not record that change.
    """
    run_operation = operations._run_single_op

    def run_and_end(state: Any, op_hash: str) -> None:
        try:
            run_operation(state, op_hash)
        except PyinfraError as error:
            functions = {frame.f_code.co_name for frame, _ in walk_tb(error.__traceback__)}
            if "operation_end" not in functions and list_changed_hosts(state, op_hash):
                with suppress(PyinfraError):  # the operator needs the first error
                    state.trigger_callbacks("operation_end", op_hash)
            raise

    operations._run_single_op = run_and_end


def can_replace_console_output() -> bool:
    """Return whether this pyinfra has all internals that strongbox's output relies on."""
    from pyinfra_cli import cli, exceptions, log, prints

    internals = (
        (cli, "_handle_commands"),
        (cli, "print_results"),
        (exceptions, "WrappedError"),
        (log, "LogHandler"),
        (prints, "build_plan_json"),
        (prints, "pretty_op_name"),
        (progress, "_print_spinner"),
    )
    return all(hasattr(module, name) for module, name in internals)


def wrap_error_display(show: Wrapper) -> None:
    """Wrap the display of a deploy's error, which pyinfra prints with its source location."""
    from pyinfra_cli import exceptions

    exceptions.WrappedError.show = show(exceptions.WrappedError.show)


def replace_console_output(
    handler: logging.Handler, summarize: Function, show_progress: Function
) -> None:
    """Replace the log handler, the final table and the spinner.

    pyinfra prints a line for every step on every host, which hides the changes and failures.
    """
    from pyinfra_cli import cli, log

    logger.handlers = [
        handler if isinstance(existing, log.LogHandler) else existing
        for existing in logger.handlers
    ]
    output.set_formatter(lambda text, *_, **__: text)
    cli.print_results = summarize
    progress._print_spinner = show_progress


def wrap_host_method(name: str, wrapper: Wrapper) -> None:
    """Wrap a method of ``Host``, as pyinfra has no callback for waits outside of operations."""
    setattr(Host, name, wrapper(getattr(Host, name)))
