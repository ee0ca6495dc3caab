"""Most of a short command's time goes into imports, so each loads only what it needs."""

import subprocess
import sys

import pytest

#: What only work on hosts needs. `host_context` loads every role.
_FOR_HOSTS = {
    "strongbox.engine.operations",
    "strongbox.services.lifecycle",
    "strongbox.wiring.host_context",
    "strongbox.wiring.service_wiring",
    "strongbox.workflows.verify.report",
}


def _list_loaded_modules(*modules):
    script = f"import sys, {', '.join(modules)}; print(*sys.modules)"
    return {*subprocess.check_output([sys.executable, "-c", script], text=True).split()}


def test_the_manual_loads_no_library_but_click():
    loaded = _list_loaded_modules("strongbox.cli.manual")
    assert not loaded & {"pyinfra", "pydantic", "cryptography", "rich"}


@pytest.mark.parametrize("command", ["run site --help", "settings", "checks", "commands"])
def test_command_that_only_describes_loads_no_role_the_second_time(command):
    """`run` then becomes pyinfra, and would have loaded them for nothing."""
    run = f"main({command.split()}, standalone_mode=False)"
    script = f"import sys; from strongbox.cli import main; {run}; print(*sys.modules)"
    first, second = (
        subprocess.check_output([sys.executable, "-c", script], text=True).splitlines()
        for _ in range(2)
    )
    assert first[:-1] == second[:-1]
    assert not {"pyinfra", "pydantic"} & {*second[-1].split()}


def test_reading_an_inventory_loads_settings_but_no_code_for_hosts():
    loaded = _list_loaded_modules(
        "strongbox.cli.common", "strongbox.inventory.loader", "strongbox.inventory.file_reader"
    )
    others = {"rich", "strongbox.engine.host_calls", "strongbox.roles.volumes.plan"}
    assert not loaded & (_FOR_HOSTS | others)


def test_commands_that_read_only_the_folder_load_no_role():
    commands = ("ca_commands", "clients", "custody", "metrics", "reference_commands")
    loaded = _list_loaded_modules(*(f"strongbox.cli.{name}" for name in commands))
    assert not loaded & _FOR_HOSTS


def test_readiness_loads_no_service():
    loaded = _list_loaded_modules("strongbox.cli.readiness")
    assert not loaded & (_FOR_HOSTS - {"strongbox.engine.operations"})


def test_wiring_still_refuses_an_unknown_name():
    with pytest.raises(ImportError):
        from strongbox.wiring import get_host  # noqa: F401
