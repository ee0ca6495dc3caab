"""Reads inventories and group_data for pyinfra: in any Unicode encoding, and dropping nothing."""

from __future__ import annotations

import io
import re
from collections.abc import Collection, Iterator, Mapping
from itertools import chain
from pathlib import Path
from traceback import walk_tb
from typing import Any

import pyinfra_cli.util as cli
from pyinfra import logger
from pyinfra.api.exceptions import PyinfraError
from pyinfra_cli.exceptions import UnexpectedExternalError

from strongbox.engine import pyinfra_patches
from strongbox.inventory import lost_declarations
from strongbox.inventory.cluster import ROLES
from strongbox.inventory.service_catalog import GROUPS
from strongbox.inventory.shared_hosts import ENTRIES
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import decode_text

# A group's hosts, each with its own settings.
_Hosts = list[tuple[str, Any]]


def patch_inventory_reader() -> None:
    """Replace the functions by which pyinfra reads inventories and group_data."""
    pyinfra_patches.replace_inventory_readers(
        _open_decoded, _exec_settings_file, _read_inventory_groups
    )
    pyinfra_patches.wrap_terraform_reader(_record_terraform_entries)
    pyinfra_patches.start_subprocess_timeouts_now()  # subprocess is gevent's from here on


def _record_terraform_entries(read: pyinfra_patches.Function, output: str | None) -> Iterator[Any]:
    for host, data, groups in read(output):
        place = f"Terraform's {output or 'pyinfra_inventory.value'}"
        place += "" if groups[-1] == "all" else f".{groups[-1]}"
        lost_declarations.TERRAFORM_ENTRIES.setdefault(host, {})[place] = data
        yield host, data, groups


def _open_decoded(file: str, **_: str) -> io.StringIO:
    try:
        return io.StringIO(decode_text(read_file(Path(file))))
    except OSError as error:
        raise PyinfraError(
            f"{file}: {error.strerror}: check that this inventory or group_data file exists and "
            "is readable"
        ) from None
    except ValueError as error:
        raise PyinfraError(f"{file} {error}") from None


def _exec_settings_file(file: str, return_locals: bool = False) -> dict[str, Any]:
    """Execute an inventory or group_data file, and return its variables.

    :raises PyinfraError: also for ``name: value`` as in YAML, which Python takes for an annotation.
    """
    if Path(file).name.startswith("._"):  # macOS keeps a file's attributes there
        return {}
    try:
        variables: dict[str, Any] = cli.exec_file(file, return_locals)
    except SyntaxError as error:
        raise _make_file_error(file, error.lineno, error.msg) from None
    except UnexpectedExternalError as error:
        cause = error.exception
        line_numbers = [
            at for frame, at in walk_tb(cause.__traceback__) if frame.f_code.co_filename == file
        ]
        message = f"{type(cause).__name__}: {cause}"
        if isinstance(cause, NameError):
            message = f"{cause}: put strings in quotes, and write True or False for yes or no"
        raise _make_file_error(file, line_numbers[-1] if line_numbers else 1, message) from None
    for name in variables.get("__annotations__", ()):
        if name not in variables and not name.startswith("_"):
            raise PyinfraError(
                f"{file}: {name} has a colon, which assigns nothing in Python: write {name} = …"
            )
    lost_declarations.VARIABLES[Path(file).resolve()] = variables
    return variables


def _read_inventory_groups(file: str) -> dict[str, Any]:
    """Return the groups of an inventory file.

    :raises PyinfraError: also where pyinfra would silently drop a group, a host or a setting.
    """
    variables = _exec_settings_file(file, return_locals=True)
    _warn_of_misplaced_settings(file, variables)
    groups = {}
    for name, value in variables.items():
        hosts = None if name.startswith("_") else _parse_group_hosts(value)
        if hosts is not None:
            groups[name] = hosts
    for group in GROUPS:
        if group in groups:
            _check_group_hosts(file, group, groups)
        elif variables.get(group):
            raise PyinfraError(f"{file}: {group} has to be a list: [(HOST, {{SETTINGS}}), …]")
    _record_written_groups(file, variables, groups)
    for_pyinfra = {name: variables[name] for name in groups}
    entries = {group: dict(groups.get(group, [])) for group in GROUPS}
    if _has_shared_host(entries):
        for_pyinfra[ENTRIES] = ([], entries)
    return for_pyinfra


def _warn_of_misplaced_settings(file: str, variables: Mapping[str, Any]) -> None:
    """Warn of each setting that an inventory assigns as a variable, and does not use."""
    text = _open_decoded(file).read()
    settings = [key for role in ROLES for key in role.field_names_by_key() if key in variables]
    for name in settings:
        is_assigned = re.search(rf"^{name}\b", text, re.M)
        if is_assigned and len(re.findall(rf"\b{name}\b", text)) == 1:
            place = f"group_data/{Path(file).stem}.py"
            logger.warning(f"{file}: {name} has no effect here: move it to {place}")


def _check_group_hosts(file: str, group: str, groups: Mapping[str, _Hosts]) -> None:
    """Refuse two different hosts of one name in a group, and warn of those that ``all`` lacks."""
    listed_in_all = dict(groups.get("all", []))
    # A name with an @ may expand to other hosts, which pyinfra gets from a connector.
    is_all_complete = bool(listed_in_all) and not any("@" in name for name in listed_in_all)
    last_entries = dict(groups[group])
    for name, settings in groups[group]:
        if any(last_entries[name].get(key, value) != value for key, value in settings.items()):
            raise PyinfraError(f"{file}: {group} has two hosts named {name}: rename one")
        if is_all_complete and name not in listed_in_all:
            logger.warning(f"{file}: {name} is ignored, as it is missing from the list `all`")


def _record_written_groups(
    file: str, variables: Mapping[str, Any], groups: Mapping[str, _Hosts]
) -> None:
    written = {}
    for name, hosts in groups.items():
        shared_settings = dict(variables[name][1]) if isinstance(variables[name], tuple) else {}
        written[name] = lost_declarations.WrittenGroup(hosts, shared_settings)
    lost_declarations.WRITTEN_GROUPS[Path(file).resolve()] = written


def _has_shared_host(hosts_by_group: Mapping[str, Collection[str]]) -> bool:
    names = [*chain(*hosts_by_group.values())]
    return len({*names}) < len(names)


def _parse_group_hosts(group: Any) -> _Hosts | None:
    """Return a group's hosts, each with its own settings; None if the value is not a group.

    A group is a list of hosts, or a pair of hosts and the settings that they share.
    """
    match group:
        case tuple((str() | dict(), _)):
            pass
        case tuple((Collection() as hosts, dict())) | (list() as hosts):
            named: list[Any] = [(host, {}) if isinstance(host, str) else host for host in hosts]
            if all(isinstance(host, tuple) and isinstance(host[-1], dict) for host in named):
                return named
    return None


def _make_file_error(file: str, line: int | None, problem: str) -> PyinfraError:
    hint = "" if file.endswith(".py") else "; it has to be Python, as `strongbox new` writes it"
    return PyinfraError(f"{file}, line {line}: {problem}{hint}")
