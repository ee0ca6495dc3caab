"""How pyinfra reads inventories and group_data: however they were saved, and with nothing lost."""

from __future__ import annotations

import io
import re
from collections.abc import Collection
from pathlib import Path
from traceback import walk_tb
from typing import Any

import pyinfra_cli.inventory as reader
import pyinfra_cli.util as cli
from pyinfra import logger
from pyinfra.api.exceptions import PyinfraError
from pyinfra_cli.exceptions import UnexpectedExternalError

from strongbox.declared.cluster import ROLES
from strongbox.declared.services import GROUPS
from strongbox.roles.common.text import decode


def install() -> None:
    """Makes pyinfra read them so."""
    cli.open = reader.open = _open
    reader.exec_file = _settings
    reader._get_groups_from_filename = _groups


def _open(file: str, **_: str) -> io.StringIO:
    try:
        return io.StringIO(decode(Path(file).read_bytes()))
    except OSError as error:
        raise PyinfraError(
            f"{file}: {error.strerror}: check that this inventory or group_data file exists and "
            "is readable"
        ) from None
    except ValueError as error:
        raise PyinfraError(f"{file} {error}") from None


def _settings(file: str, return_locals: bool = False) -> dict[str, Any]:
    """
    What is set in there.

    :raises PyinfraError: also for settings with a colon, as in YAML, which Python takes for notes.
    """
    try:
        found: dict[str, Any] = cli.exec_file(file, return_locals)
    except SyntaxError as error:
        raise _mistake(file, error.lineno, error.msg) from None
    except UnexpectedExternalError as error:
        cause = error.exception
        places = [
            at for frame, at in walk_tb(cause.__traceback__) if frame.f_code.co_filename == file
        ]
        said = f"{type(cause).__name__}: {cause}"
        if isinstance(cause, NameError):
            said = f"{cause}: put strings in quotes, and write True or False for yes or no"
        raise _mistake(file, places[-1] if places else 1, said) from None
    for name in found.get("__annotations__", ()):
        if name not in found and not name.startswith("_"):
            raise PyinfraError(
                f"{file}: {name} has a colon, which assigns nothing in Python: write {name} = …"
            )
    return found


def _groups(file: str) -> dict[str, Any]:
    """
    Those of an inventory.

    :raises PyinfraError: also where pyinfra would go on without a group, a host or a setting.
    """
    found, text = _settings(file, return_locals=True), _open(file).read()
    for name in (key for role in ROLES for key in role.setting_keys() if key in found):
        if re.search(rf"^{name}\b", text, re.M) and len(re.findall(rf"\b{name}\b", text)) == 1:
            place = f"group_data/{Path(file).stem}.py"
            logger.warning(f"{file}: {name} has no effect here: move it to {place}")
    groups = {name: _hosts(value) for name, value in found.items() if not name.startswith("_")}
    everyone = dict(groups.get("all") or [])
    # Those with an @ may stand for others, which pyinfra asks a program for.
    lists_all = bool(everyone) and not any("@" in host for host in everyone)
    for group in GROUPS:
        hosts = groups.get(group) or []
        if groups.get(group) is None and found.get(group):
            raise PyinfraError(f"{file}: {group} has to be a list: [(HOST, {{SETTINGS}}), …]")
        last = dict(hosts)
        for name, settings in hosts:
            if any(last[name].get(key, value) != value for key, value in settings.items()):
                raise PyinfraError(f"{file}: {group} has two hosts named {name}: rename one")
            if lists_all and name not in everyone:
                logger.warning(f"{file}: {name} is ignored, as it is missing from the list `all`")
    return {name: found[name] for name, hosts in groups.items() if hosts is not None}


def _hosts(group: Any) -> list[tuple[str, Any]] | None:
    """Each with its settings; None of what is neither a list nor a pair of hosts and the settings
    that they share."""
    match group:
        case tuple((str() | dict(), _)):
            pass
        case tuple((Collection() as hosts, dict())) | (list() as hosts):
            named = [(host, {}) if isinstance(host, str) else host for host in hosts]
            if all(isinstance(host, tuple) and isinstance(host[-1], dict) for host in named):
                return named
    return None


def _mistake(file: str, line: int | None, said: str) -> PyinfraError:
    hint = "" if file.endswith(".py") else "; it has to be Python, as `strongbox new` writes it"
    return PyinfraError(f"{file}, line {line}: {said}{hint}")
