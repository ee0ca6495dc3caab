"""Loads a pyinfra inventory with its group_data, without connecting to anything."""

from __future__ import annotations

import difflib
import os
import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from strongbox.engine.pyinfra_patches import speed_up_inventory_loading
from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import ROLES, Cluster, RawInventoryHost, build_cluster
from strongbox.inventory.host_names import expand_host_names
from strongbox.inventory.lost_declarations import find_ineffective_settings, find_lost_declarations
from strongbox.inventory.role_hosts import SingleRolesError, uses_single_roles
from strongbox.inventory.secret_files import keep_secrets_out_of_git
from strongbox.inventory.service_catalog import GROUPS, SERVICES
from strongbox.inventory.shared_hosts import ENTRIES, find_conflicting_data, select_services
from strongbox.inventory.stored_confirmations import read_host_data
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import abbreviate, decode_text, escape_controls

WRONG_FOLDER_HINT = "there is no config.py here: run this in the cluster folder"
# Names that Ansible and other tools give to folders of settings, and to the files in them.
_FOLDER = re.compile(r"(group|host)s?[_-]?(data|vars?)", re.IGNORECASE)
_FILE = re.compile(r"[\w-]+(\.ya?ml|\.json|\.toml|\.ini|\.py(\.txt)?)?", re.IGNORECASE)
# YAML files that begin with a dot belong to CI and other tools.
_ANSIBLE_FILES = ("ansible.cfg", "[!.]*.yml", "[!.]*.yaml", "playbooks/*.yml", "playbooks/*.yaml")
# The prefixes of the settings on which no unlock, renewal or revocation depends.
_UNRELATED = (
    "access_",
    "evidence_",
    "kafka_rack",
    "patch_",
    *(f"{it.settings.prefix}_config" for it in SERVICES),
)
_WARNED: set[str] = set()


def cluster_from_inventory(inventory: Any, path: str, *, is_essential: bool = False) -> Cluster:
    """Validate a loaded pyinfra inventory, and return the cluster that it declares.

    :param path: the inventory's file.
    :param is_essential: for an unlock, renewal or revocation: only warn of invalid settings on
        which it does not depend, and leave them out.
    :raises SettingsError: with one line for each problem.
    """
    from pyinfra.api.connectors import get_all_connectors

    places = list(dict.fromkeys([Path.cwd(), Path(path).resolve().parent]))
    if files := _find_unread_settings_files(places):
        raise SettingsError(
            f"the settings in {', '.join(files)} are never read: put a group's settings in "
            "group_data/GROUP.py, as NAME = VALUE, and a host's settings in its entry in the "
            "inventory"
        )
    if not len(inventory):
        raise SettingsError(f"{path} has no hosts: put them into lists such as brokers = […]")
    _check_group_data_names(inventory, [*places, Path("inventories")])
    keys = {
        key
        for connector in get_all_connectors().values()  # type: ignore[no-untyped-call]
        for key in connector.data_cls.__annotations__
    }
    if conflicts := [line for host in inventory for line in _find_conflicts(inventory, host)]:
        raise SettingsError("\n".join(conflicts))
    # Before validation, as a lost declaration may be why a setting is missing.
    _warn_once(find_lost_declarations(inventory, path, places))
    # --limit narrows what is done, never what is checked: a role needs to know all hosts.
    hosts = {host.name: RawInventoryHost(host.groups, read_host_data(host)) for host in inventory}
    try:
        cluster = expand_host_names(build_cluster(hosts, keys))
    except SettingsError as error:
        if not is_essential:
            raise
        problems = error
    else:
        _warn_once(find_ineffective_settings(cluster))
        return cluster
    try:
        cluster = build_cluster({name: _drop_unrelated(it) for name, it in hosts.items()}, keys)
    except SettingsError:
        raise problems from None
    cluster = replace(expand_host_names(cluster), omits_settings=True)
    for line in str(problems).splitlines():
        click.echo(f"warning: {escape_controls(line)}", err=True)
    return cluster


def _warn_once(lines: Iterable[str]) -> None:
    """Print the warnings that are new, as a command may load its inventory several times."""
    for line in lines:
        if line not in _WARNED:
            _WARNED.add(line)
            click.echo(f"warning: {escape_controls(line)}", err=True)


def _drop_unrelated(host: RawInventoryHost) -> RawInventoryHost:
    data = {key: it for key, it in host.data.items() if not key.startswith(_UNRELATED)}
    return RawInventoryHost(host.groups, data)


def _find_conflicts(inventory: Any, host: Any) -> list[str]:
    """Return an error line for each setting that a host's services declare differently.

    pyinfra would silently take the later group's value.
    """
    if len({*GROUPS} & {*host.groups}) < 2:
        return []
    groups = [item.group for item in select_services(host.name, host.groups, host.data.dict())]
    entries, given = inventory.get_group_data(ENTRIES), inventory.get_override_data()
    lines = find_conflicting_data(
        {it: entries.get(it, {}).get(host.name, {}) for it in groups}, given, "its entry in {}"
    ) + find_conflicting_data(
        {it: inventory.get_group_data(it) for it in groups},
        {*given, *inventory.get_host_data(host.name)},
        "the group {}",
    )
    return [f"{host.name}: {line}" for line in lines]


def find_overridden_property_dicts(inventory: Any) -> list[str]:
    """Return a warning for each dictionary of properties that replaces another and lacks its keys.

    pyinfra does not merge them: --data wins over the host, the host over its groups, and these
    over the group all.
    """
    hosts: dict[str, list[str]] = {}
    for host in inventory:
        places = [
            ("the group all", inventory.get_data()),
            *((f"the group {name}", inventory.get_group_data(name)) for name in host.groups),
            ("the host", inventory.get_host_data(host.name)),
            ("--data", inventory.get_override_data()),
        ]
        for key in (f"{it.settings.prefix}_config" for it in SERVICES if it.group in host.groups):
            given = [(name, it[key]) for name, it in places if isinstance(it.get(key), Mapping)]
            for loser, values in given[:-1]:
                winner, winning = given[-1]
                if dropped := sorted(map(str, values.keys() - winning.keys())):
                    hosts.setdefault(
                        f"the {key} of {winner} replaces that of {loser}, so these properties are "
                        f"not set: {abbreviate(dropped)}. Repeat them in the {key} of {winner}",
                        [],
                    ).append(host.name)
    return [f"{', '.join(sorted(names))}: {text}" for text, names in hosts.items()]


def _find_unread_settings_files(places: Sequence[Path]) -> list[str]:
    """Return the files that hold strongbox settings, but that neither pyinfra nor a Python file
    reads.
    """
    keys = "|".join(key for role in ROLES for key in role.field_names_by_key())
    setting_pattern = re.compile(rf"""^[\s{{,"'-]*({keys})["']?\s*[:=]""", re.MULTILINE)
    folders = _list_settings_folders(places)
    python_files = [path for place in (*places, *folders) for path in place.glob("*.py")]
    code = "".join(map(_read_text_or_empty, python_files))
    unread = []
    for folder in folders:
        for path in sorted(folder.rglob("*")):
            if not _FILE.fullmatch(path.name) or _is_read(path, folder, code):
                continue
            if setting_pattern.search(_read_text_or_empty(path)):
                unread.append(os.path.relpath(path))
    return unread


def _list_settings_folders(places: Sequence[Path]) -> list[Path]:
    """Return group_data and the folders with similar names, unless those may be Ansible's."""
    folders = [
        item for place in places for item in place.glob("*/") if _FOLDER.fullmatch(item.name)
    ]
    if _has_ansible_files(places):
        return [folder for folder in folders if folder.name == "group_data"]
    return folders


def _has_ansible_files(places: Sequence[Path]) -> bool:
    files = (path for place in places for pattern in _ANSIBLE_FILES for path in place.glob(pattern))
    return any(path.name != "mkdocs.yml" for path in files)  # a clone of strongbox has this file


def _is_read(path: Path, folder: Path, code: str) -> bool:
    """Return whether pyinfra reads a file of a settings folder, or the operator's *code* may."""
    if path.suffix != ".py":
        return (path.suffix or f"{folder.name}/{path.name}") in code
    is_imported = bool(re.search(rf"(from|import) {folder.name}\b", code))
    return is_imported or path.parent == folder.with_name("group_data")


def _read_text_or_empty(path: Path) -> str:
    try:
        return decode_text(read_file(path), "replace")
    except OSError, ValueError:
        return ""


def _check_group_data_names(inventory: Any, places: Iterable[Path]) -> None:
    """Raise SettingsError for group_data that is named after a host, or looks like a misspelt
    group.

    Other groups without hosts are accepted, as they may be meant for another inventory.

    :param places: the folders in which other inventories may be.
    """
    other_files = [path for place in places for path in place.glob("*.py")]
    other_groups = {path.stem for path in other_files}
    other_groups |= {
        name
        for path in other_files
        for name in re.findall(r"^(\w+)[ :=]", _read_text_or_empty(path), re.M)
    }
    present = {name for name, hosts in inventory.groups.items() if hosts} | {"all", *GROUPS}
    services = {item.settings.prefix: item.group for item in SERVICES}
    problems = []
    for name, data in sorted(inventory.group_data.items()):
        if data and name in inventory.hosts.keys() - present - other_groups:
            problems.append(
                f"{name!r} is a host, not a group: put its settings in its entry in the inventory"
            )
        if not data or name in present | other_groups or not name.isalpha():
            continue
        close = difflib.get_close_matches(name.lower(), sorted(present), n=1, cutoff=0.85)
        if meant := services.get(name.lower()) or next(iter(close), ""):
            problems.append(f"{name!r} has settings but no host: did you mean {meant!r}?")
    if problems:
        raise SettingsError("\n".join(problems))


def read_cluster(path: str) -> Cluster:
    """Read an inventory file the way pyinfra does, from the cluster folder, and return its cluster.

    :raises SettingsError: if the file does not exist, or its settings are invalid.
    """
    return read_cluster_and_inventory(path)[0]


def read_cluster_and_inventory(
    path: str, config: Any = None, *, is_essential: bool = False
) -> tuple[Cluster, Any]:
    """Read an inventory file, and return both the validated cluster and pyinfra's inventory.

    :param config: pyinfra's configuration, which an inventory may change.
    :raises SettingsError: if the file does not exist, or its settings are invalid.
    """
    if not Path(path).is_file():
        raise SettingsError(f"inventory {path} does not exist (run this in the cluster folder)")
    speed_up_inventory_loading()
    from pyinfra.api.config import Config
    from pyinfra.api.exceptions import PyinfraError
    from pyinfra.api.state import State
    from pyinfra.context import ctx_config, ctx_inventory, ctx_state
    from pyinfra_cli.inventory import make_inventory

    from strongbox.inventory import file_reader

    file_reader.patch_inventory_reader()
    if "." not in sys.path:  # pyinfra does that too, for modules beside the inventory
        sys.path.append(".")
    config = config or Config()  # type: ignore[no-untyped-call]
    with ctx_state.use(State()), ctx_config.use(config):
        try:
            inventory = make_inventory(path, cwd=str(Path.cwd()))
        except PyinfraError as error:
            raise SettingsError(str(error)) from None
        with ctx_inventory.use(inventory):
            try:
                cluster = cluster_from_inventory(inventory, path, is_essential=is_essential)
            except SettingsError as error:
                if uses_single_roles(inventory):
                    raise SingleRolesError(str(error), inventory) from None
                if Path("config.py").is_file():
                    raise
                # Outside the cluster folder group_data is not found, so its settings seem to be
                # missing.
                raise SettingsError(f"{error}\n{WRONG_FOLDER_HINT}") from None
            keep_secrets_out_of_git(cluster, inventory, only_warn=True)
            return cluster, inventory
