"""Finds declarations that have no effect, as another one overrides them. None of them is refused.

pyinfra keeps only the merged data, so the readers record here what each place declared.
"""

from __future__ import annotations

import ast
import os
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from strongbox.engine.settings import FREE_PREFIX
from strongbox.inventory.cluster import ROLES, Cluster
from strongbox.inventory.repeated_declarations import (
    CATALOGUES,
    find_imported_settings,
    find_repeated_declarations,
    list_dropped,
)
from strongbox.inventory.service_catalog import GROUPS
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import abbreviate, decode_text
from strongbox.roles.access.settings import find_regex_like_prefixes
from strongbox.services.dynamic_settings import find_overridden_fallbacks

_Data = Mapping[str, Any]


@dataclass(frozen=True)
class WrittenGroup:
    """A group as its inventory file declares it, before group_data is merged into it."""

    entries: Sequence[tuple[str, _Data]]
    data: _Data


#: The variables of each file that was run, by its resolved path.
VARIABLES: dict[Path, _Data] = {}
#: The groups of each inventory file by name, by its resolved path.
WRITTEN_GROUPS: dict[Path, Mapping[str, WrittenGroup]] = {}
#: The entries that Terraform's outputs have for each host, by where they are.
TERRAFORM_ENTRIES: dict[str, dict[str, _Data]] = {}


@dataclass(frozen=True)
class _Place:
    """Where a group's settings are written."""

    name: str
    group: str
    data: _Data


def find_lost_declarations(inventory: Any, path: str, folders: Sequence[Path]) -> list[str]:
    """Return a warning, which names both places, for each declaration that another one discards.

    :param path: the inventory's file.
    :param folders: those that may have a group_data folder, in the order in which pyinfra reads.
    """
    written = WRITTEN_GROUPS.get(Path(path).resolve(), {})
    tree = _parse(Path(path))
    lines = [*_check_source(Path(path), tree)]
    settings = {key for role in ROLES for key in role.field_names_by_key()}
    places: dict[str, list[_Place]] = {}
    for group in dict.fromkeys(["all", *(name for host in inventory for name in host.groups)]):
        places[group] = []
        if group in written:
            data = _select_written_data(group, written[group], tree)
            places[group].append(_Place(f"the group {group} of {path}", group, data))
        for file, data in _list_group_data_files(inventory, group, folders):
            places[group].append(_Place(os.path.relpath(file), group, data))
            hosts = inventory if group == "all" else inventory.groups[group]
            lines += _check_source(file, _parse(file), settings, _list_overridden(data, hosts))
    return lines + _check_hosts(inventory, path, places, written)


def _select_written_data(group: str, written: WrittenGroup, tree: ast.Module) -> _Data:
    """Return the settings that an inventory, given as its syntax *tree*, declares for a group."""
    if group != "all":
        return written.data
    # What an inventory computes for all hosts are defaults, as in the lab's.
    keys = _list_keys_written_for_all(tree)
    return {key: written.data[key] for key in keys if key in written.data}


def _list_group_data_files(
    inventory: Any, group: str, folders: Sequence[Path]
) -> Iterator[tuple[Path, _Data]]:
    """Yield each group_data file that was run for a group, with the settings taken from it."""
    merged = inventory.get_data() if group == "all" else inventory.get_group_data(group)
    for folder in folders:
        file = folder / "group_data" / f"{group}.py"
        if variables := VARIABLES.get(file.resolve()):
            yield file, {key: value for key, value in variables.items() if key in merged}


def _check_hosts(
    inventory: Any,
    path: str,
    places: Mapping[str, Sequence[_Place]],
    written: Mapping[str, WrittenGroup],
) -> list[str]:
    """Return the warnings about the hosts' groups and entries, each with the hosts it concerns."""
    entries: dict[str, list[tuple[str, _Data]]] = {}
    for group, declared in written.items():
        for name, data in declared.entries:
            entries.setdefault(name, []).append((group, data))
    hosts_by_text: dict[str, list[str]] = {}
    for host in inventory:
        own_places = [
            place for group in _sort_by_precedence(host.groups) for place in places[group]
        ]
        for text in (
            *_compare_groups(inventory, host.name, own_places),
            *_compare_entries(inventory, host.name, entries.get(host.name, ()), path),
            *_compare_terraform_entries(inventory, host.name),
        ):
            hosts_by_text.setdefault(text, []).append(host.name)
    return _name_hosts(hosts_by_text)


def _sort_by_precedence(groups: Sequence[str]) -> list[str]:
    """Return a host's groups from the lowest precedence to the highest."""
    # A connector may name a group twice, and its last place counts.
    highest_first = dict.fromkeys(group for group in reversed(groups) if group != "all")
    return ["all", *reversed(highest_first)]


def find_ineffective_settings(cluster: Cluster) -> list[str]:
    """Return a warning for each valid property or pattern that is unlikely to do what was meant."""
    hosts_by_text: dict[str, list[str]] = {}
    for name, node in cluster.brokers.items():
        for text in find_overridden_fallbacks(node.kafka.config if node.kafka else {}):
            hosts_by_text.setdefault(f"kafka_config: {text}", []).append(name)
        for text in node.kafka.find_endless_flush_intervals() if node.kafka else ():
            hosts_by_text.setdefault(text, []).append(name)
    node = cluster.any_host
    # A connector creates its topics, often as PREFIX.TABLE.
    created = [topic for it in cluster.all_connectors.values() for topic in it.produces]
    created += [topic for topic in node.messages.topics if not topic.endswith("*")]
    patterns = find_regex_like_prefixes(node.access, node.messages.topics, created)
    return _name_hosts(hosts_by_text) + patterns


def _name_hosts(hosts_by_text: Mapping[str, Sequence[str]]) -> list[str]:
    return [f"{abbreviate(sorted({*names}))}: {text}" for text, names in hosts_by_text.items()]


def _parse(file: Path) -> ast.Module:
    """Return a file's syntax tree, which is empty if the file cannot be read."""
    try:
        return ast.parse(decode_text(read_file(file)))
    except OSError, ValueError, SyntaxError:
        return ast.Module([], [])


def _list_keys_written_for_all(tree: ast.Module) -> list[str]:
    """Return the keys in an inventory's ``all = (HOSTS, {KEY: VALUE})``."""
    for statement in reversed(tree.body):
        match statement:
            case ast.Assign([ast.Name(id="all")], ast.Tuple([_, ast.Dict(keys=keys)])):
                return [str(it.value) for it in keys if isinstance(it, ast.Constant)]
    return []


def _list_overridden(data: _Data, hosts: Iterable[Any]) -> list[str]:
    """Return the settings of a file for which every host has another value."""
    keys = [*filter(_is_setting, data)]
    for host in hosts:
        effective = host.data.dict()
        keys = [key for key in keys if effective.get(key) != data[key]]
        if not keys:
            break
    return keys


def _check_source(
    file: Path, tree: ast.Module, settings: Collection[str] = (), overridden: Collection[str] = ()
) -> Iterator[str]:
    """Yield the warnings about a file, and about the modules of the folder that it imports.

    :param settings: the names that the file is meant to export.
    :param overridden: the settings that no host takes from it.
    """
    lines = find_repeated_declarations(tree, overridden) + find_imported_settings(tree, settings)
    yield from (f"{os.path.relpath(file)}, {line}" for line in lines)
    modules = [it.module for it in tree.body if isinstance(it, ast.ImportFrom) and it.module]
    modules += [name.name for it in tree.body if isinstance(it, ast.Import) for name in it.names]
    for module in (Path(*it.split(".")).with_suffix(".py") for it in modules):
        yield from (f"{module}, {line}" for line in find_repeated_declarations(_parse(module)))


def _is_setting(key: object) -> bool:
    return isinstance(key, str) and not key.startswith(("_", FREE_PREFIX))


def _compare_groups(inventory: Any, host: str, places: Sequence[_Place]) -> Iterator[str]:
    """Yield a warning for each setting that a host gets from one place, though another has it too.

    A group may override one that has all its hosts and more, but not drop its topics or the like.

    :param places: those of the host's groups, from the lowest precedence to the highest.
    """
    decided = {*inventory.get_host_data(host), *inventory.get_override_data()}
    for key in dict.fromkeys(key for it in places for key in it.data):
        *losers, winner = (it for it in places if key in it.data)
        if key in decided or not _is_setting(key):
            continue
        for loser in losers:
            if loser.data[key] == winner.data[key]:
                continue
            if not _is_narrower(inventory, winner.group, loser.group):
                fix = "remove one"
                if winner.group != loser.group:
                    fix += ", or move the general value to group_data/all.py"
                yield f"{key} in {winner.name} overrides that in {loser.name}: {fix}"
            elif key in CATALOGUES and (dropped := list_dropped(loser.data[key], winner.data[key])):
                yield (
                    f"{key} in {winner.name} replaces that in {loser.name}, and drops "
                    f"{abbreviate(dropped)}: they are not merged, so declare all in one place"
                )


def _is_narrower(inventory: Any, group: str, other: str) -> bool:
    if other == "all":
        return group != "all"
    return {*inventory.groups[group]} < {*inventory.groups[other]}


def _compare_entries(
    inventory: Any, host: str, entries: Iterable[tuple[str, _Data]], path: str
) -> Iterator[str]:
    """Yield a warning for each setting that a host's entries give different values.

    :param entries: each with the name of its group.
    """
    entries = sorted(entries, key=lambda it: it[0] == "all")  # pyinfra applies these last
    winners = {key: (group, value) for group, data in entries for key, value in data.items()}
    for group, data in entries:
        for key, value in data.items():
            winner, winning = winners[key]
            if {group, winner} <= {*GROUPS} or key in inventory.get_override_data():
                continue  # a conflict between two services is refused
            if _is_setting(key) and value != winning:
                yield (
                    f"{key} of its entry in {winner} overrides that of its entry in {group}: "
                    f"remove one from {path}"
                )


def _compare_terraform_entries(inventory: Any, host: str) -> Iterator[str]:
    """Yield a warning for each entry of a host that pyinfra discards, as it keeps only the last."""
    entries, kept = TERRAFORM_ENTRIES.get(host, {}), inventory.get_host_data(host)
    winner = next((place for place, data in entries.items() if data is kept), "")
    for place, data in entries.items():
        lost = [key for key, value in data.items() if key not in kept or kept[key] != value]
        if winner and lost:
            yield (
                f"its entry in {winner} replaces that in {place}, which loses {abbreviate(lost)}: "
                "give the host the same, complete entry in both"
            )
