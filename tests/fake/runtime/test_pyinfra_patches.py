"""Each patch of pyinfra fails if what it replaces is gone."""

import pytest

from tests.fake.conftest import ended, forked_run

_PROGRAM = """
from types import SimpleNamespace as Of
import gevent.hub, gevent.subprocess, paramiko, pyinfra
from pyinfra import progress
from pyinfra.api import Host, State, arguments, connectors, operations, util
from pyinfra.connectors import ssh, terraform
from pyinfra.connectors.sshuserclient import client
from pyinfra_cli import cli, exceptions, inventory, log, main
from pyinfra_cli import util as cli_util
from strongbox.engine.pyinfra_patches import *
from strongbox.engine.ssh.connector import StrongboxConnector, use_ssh_channel

start_subprocess_timeouts_now.cache_clear()
speed_up_inventory_loading.cache_clear()
pyinfra.is_cli, it = True, lambda *given: given[0]
for module in (cli_util, inventory):  # the fork server has read an inventory
    vars(module).pop("open", None)
{removal}
try:
    {call}
except MissingTargetError as error:
    print(error)
"""
_CONSOLE = "replace_console_output(None, it, it)"
_CLIENT = "StrongboxConnector.install_client()"
_READERS = "replace_inventory_readers(it, it, it)"
_STAGES = "wrap_connect_and_plan(it, it)"
_CHANNEL = "use_ssh_channel(Of(connector=object.__new__(ssh.SSHConnector)))"
_TRANSPORT = "Of(client=Of(get_transport=Of))"
# By what is then missing: how it is removed, and the patch.
_CASES = {
    "_handle_interrupt": ("main.main = it", "replace_interrupt_handler()"),
    "util.open": ("del cli_util.exec_file", _READERS),
    "inventory.open": ("del inventory._get_imported_names", _READERS),
    "cli.input": ("del cli._do_confirm", "replace_prompt_input(it)"),
    "command_generator": ("", "wrap_planned_commands(Of(ops={1: {2: Of()}}), it)"),
    "open_channel": ("", f"StrongboxConnector.name_host_if_disconnected({_TRANSPORT})"),
    "make_names_data": ("terraform.TerraformInventoryConnector = Of", "wrap_terraform_reader(it)"),
    "run_shell_command": ("ssh.SSHConnector = type('Other', (), {})", _CHANNEL),
    "NOT_ERROR": ("gevent.get_hub = Of", "silence_duplicate_tracebacks()"),
} | {
    target.rpartition(".")[2]: (f"del {target}", call)
    for target, call in {
        "inventory.exec_file": _READERS,
        "inventory._get_groups_from_filename": _READERS,
        "gevent.subprocess.Popen.communicate": "start_subprocess_timeouts_now()",
        "cli._do_confirm": "wrap_prompt(it)",
        "State.should_check_for_changes": "always_plan(State(), it)",
        "cli.print_meta": "call_after_plan(it)",
        "cli.run_ops": "call_after_plan(it)",
        "cli._exit": "call_after_plan(it)",
        "paramiko.PKey.get_fingerprint": "allow_ssh_login_in_fips_mode()",
        "connectors.entry_points": "speed_up_planning()",
        "arguments.all_global_arguments": "speed_up_planning()",
        "util.stack": "speed_up_planning()",
        "util.getframeinfo": "speed_up_planning()",
        "cli.connect_all": _STAGES,
        "cli._handle_commands": _STAGES,
        "operations._run_single_op": "end_aborted_operations(it)",
        "exceptions.WrappedError": "wrap_error_display(it)",
        "log.LogHandler": _CONSOLE,
        "cli.print_results": _CONSOLE,
        "progress._print_spinner": _CONSOLE,
        "Host.connect": "wrap_host_method('connect', it)",
        "ssh.SSHClient": _CLIENT,
        "client.get_missing_host_key_policy": _CLIENT,
        "client.get_host_keys": _CLIENT,
        "ssh.SSHConnector._put_file": _CHANNEL,
    }.items()
}


@pytest.mark.parametrize("missing", _CASES)
def test_patch_names_its_missing_target(ready, tmp_path, missing):
    removal, call = _CASES[missing]
    result = forked_run(ready, tmp_path, ["-c", _PROGRAM.format(removal=removal, call=call)])
    ended(result, 0, f"{missing}, which is missing: install the versions")
