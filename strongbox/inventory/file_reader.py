"""Reads inventories and group_data for pyinfra: in any Unicode encoding, and dropping nothing."""

from __future__ import annotations

import io
import re
from collections.abc import Collection, Iterator
from itertools import chain
from pathlib import Path
from traceback import walk_tb
from typing import Any

import pyinfra_cli.util as cli
from pyinfra import logger
from pyinfra.api.exceptions import PyinfraError
from pyinfra_cli.exceptions import UnexpectedExternalError

from strongbox.engine import pyinfra_patches
from strongbox.inventory import _lost_declarations
from strongbox.inventory.cluster import ROLES
from strongbox.inventory.service_catalog import GROUPS
from strongbox.inventory.shared_hosts import ENTRIES
from strongbox.operator_io.text import decode_text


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
        _lost_declarations.TERRAFORM_ENTRIES.setdefault(host, {})[place] = data
        yield host, data, groups


def _open_decoded(file: str, **_: str) -> io.StringIO:
    try:
        return io.StringIO(decode_text(Path(file).read_bytes()))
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
    _lost_declarations.VARIABLES[Path(file).resolve()] = variables
    return variables


def _read_inventory_groups(file: str) -> dict[str, Any]:
    """Return the groups of an inventory file.

    :raises PyinfraError: also where pyinfra would silently drop a group, a host or a setting.
    """
    variables, text = _exec_settings_file(file, return_locals=True), _open_decoded(file).read()
    for name in (key for role in ROLES for key in role.field_names_by_key() if key in variables):
        if re.search(rf"^{name}\b", text, re.M) and len(re.findall(rf"\b{name}\b", text)) == 1:
            place = f"group_data/{Path(file).stem}.py"
            logger.warning(f"{file}: {name} has no effect here: move it to {place}")
    groups = {
        name: _parse_group_hosts(value)
        for name, value in variables.items()
        if not name.startswith("_")
    }
    everyone = dict(groups.get("all") or [])
    # A name with an @ may expand to other hosts, which pyinfra gets from a connector.
    lists_all = bool(everyone) and not any("@" in host for host in everyone)
    for group in GROUPS:
        hosts = groups.get(group) or []
        if groups.get(group) is None and variables.get(group):
            raise PyinfraError(f"{file}: {group} has to be a list: [(HOST, {{SETTINGS}}), …]")
        last = dict(hosts)
        for name, settings in hosts:
            if any(last[name].get(key, value) != value for key, value in settings.items()):
                raise PyinfraError(f"{file}: {group} has two hosts named {name}: rename one")
            if lists_all and name not in everyone:
                logger.warning(f"{file}: {name} is ignored, as it is missing from the list `all`")
    found = {name: variables[name] for name, hosts in groups.items() if hosts is not None}
    _lost_declarations.WRITTEN_GROUPS[Path(file).resolve()] = {
        name: _lost_declarations.WrittenGroup(
            groups[name] or [], dict(group[1]) if isinstance(group, tuple) else {}
        )
        for name, group in found.items()
    }
    entries = {group: dict(groups.get(group) or []) for group in GROUPS}
    is_shared = len({*chain(*entries.values())}) < sum(map(len, entries.values()))
    return found | ({ENTRIES: ([], entries)} if is_shared else {})


def _parse_group_hosts(group: Any) -> list[tuple[str, Any]] | None:
    """Return a group's hosts, each with its own settings; None if the value is not a group.

    A group is a list of hosts, or a pair of hosts and the settings that they share.
    """
    match group:
        case tuple((str() | dict(), _)):
            pass
        case tuple((Collection() as hosts, dict())) | (list() as hosts):
            named = [(host, {}) if isinstance(host, str) else host for host in hosts]
            if all(isinstance(host, tuple) and isinstance(host[-1], dict) for host in named):
                return named
    return None


def _make_file_error(file: str, line: int | None, said: str) -> PyinfraError:
    hint = "" if file.endswith(".py") else "; it has to be Python, as `strongbox new` writes it"
    return PyinfraError(f"{file}, line {line}: {said}{hint}")
