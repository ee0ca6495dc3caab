"""Reads an entry point's arguments, with defaults from host data, and validates them."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from functools import partial
from pathlib import PurePosixPath
from typing import Annotated, Any, ClassVar, Literal

from pydantic import AfterValidator, BeforeValidator, Field
from pyinfra import host, inventory, logger

from strongbox.engine.current_host import host_error
from strongbox.engine.operations import once_per_run
from strongbox.engine.settings import RemotePath, RoleSettings
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.inventory.role_hosts import combine_role_hosts, drop_foreign_keys, load_role_host
from strongbox.inventory.stored_confirmations import describe_stored_confirmations, read_host_data
from strongbox.wiring.membership_evidence import find_revoked_in_anchor

# Names are put into shell commands, unit files and needrestart's Perl as they are.
NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,63}")
_SYSTEM_FOLDERS = re.compile(
    r"/(root|run/user|dev|proc|sys)(/.*)?|/(bin|boot|etc|home|lib\w*|run|sbin|(var/)?tmp|usr|var)"
)


def _validate_name(value: str) -> str:
    if not NAME.fullmatch(value):
        raise ValueError(
            f"{value[:70]!r} is not a name of up to 64 letters, digits, '_', '.' and '-': use "
            "one such as kafka"
        )
    return value


def _validate_unit(value: str) -> str:
    """Validate the name of a service, or of a template's instance such as ``kafka@1``."""
    unit = value.removesuffix(".service")
    is_instance = re.fullmatch(f"{NAME.pattern}@[A-Za-z0-9_.-]{{1,64}}", unit)
    return unit if is_instance else _validate_name(unit)


def _validate_folder(value: str) -> str:
    if _SYSTEM_FOLDERS.fullmatch(value):
        raise ValueError(f"{value} is a system directory: name a folder of the service alone")
    return value


def _normalize_path(value: object) -> object:
    is_absolute = isinstance(value, str) and value.startswith("/")
    return str(PurePosixPath("/", str(value).lstrip("/"))) if is_absolute else value


_Name = Annotated[str, AfterValidator(_validate_name)]
_Folder = Annotated[RemotePath, AfterValidator(_validate_folder), BeforeValidator(_normalize_path)]


class ServiceArguments(RoleSettings):
    """What the entry points need to know of the operator's service."""

    prefix: ClassVar[str] = "strongbox"

    service: Annotated[str, AfterValidator(_validate_unit)] | None = None
    service_folders: tuple[_Folder, ...] = Field(default=(), strict=False)
    keystore_group: _Name | None = None
    keystore_folder: _Folder | None = None
    keystores: tuple[Literal["client", "internal", "controller"], ...] = Field(
        default=("client", "internal"), min_length=1, strict=False
    )
    client_cas: str = ""


def _merge_with_data(of: Any, arguments: Mapping[str, Any]) -> dict[str, Any]:
    for line in describe_stored_confirmations([of]):
        once_per_run(line, partial(logger.warning, line))
    data = read_host_data(of)
    given = {key: value for key, value in arguments.items() if value is not None}
    for key, value in inventory.get_override_data().items():  # type: ignore[no-untyped-call]
        if given.get(key, value) != value:
            raise host_error(
                f"--data {key} would be ignored, as the deploy passes another value as an "
                "argument: remove one of them"
            )
    return data | given


def load_service_arguments(**arguments: Any) -> ServiceArguments:
    """Return the current host's settings. An argument that is not None replaces host data."""
    given = {ServiceArguments.full_key(name): value for name, value in arguments.items()}
    return ServiceArguments.load(
        drop_foreign_keys(_merge_with_data(host, given), ServiceArguments), host.name
    )


def load_host(roles: Collection[str], **arguments: Any) -> DeclaredHost:
    """Return the current host's settings for some roles, with *arguments* by their keys."""
    return load_role_host(host.name, _merge_with_data(host, arguments), roles)


def load_with_peers(
    roles: tuple[str, ...], peer_key: str = "", *, allows_revoked: bool = False, **arguments: Any
) -> Cluster:
    """Return the current host as `load_host` does, validated together with its peers.

    Its peers are the hosts that have called this before in the run, so the last one sees all.

    :param peer_key: hosts with this key in their data are peers too, also outside ``--limit``.
    :param allows_revoked: do not refuse a host that the cluster's trust anchor has revoked.
    """

    def load_peers() -> dict[str, DeclaredHost]:
        peers = [peer for peer in inventory if peer_key and peer.data.get(peer_key)]
        shared = {key: value for key, value in arguments.items() if key != peer_key}
        return {
            peer.name: load_role_host(peer.name, _merge_with_data(peer, shared), roles)
            for peer in peers
        }

    own = load_host(roles, **arguments)
    nodes = once_per_run(f"hosts with {roles}", load_peers)
    nodes[host.name] = own
    cluster = combine_role_hosts(dict(sorted(nodes.items())))
    if not allows_revoked and host.name in find_revoked_in_anchor(cluster):
        raise host_error(
            f"{own.common.hostname} was removed from the cluster {cluster.name} and revoked, so "
            "nothing was changed: remove it from the inventory; to admit it again, see 'A revoked "
            "host' in `strongbox help revocation`"
        )
    return cluster


def get_declarations(what: str) -> dict[str, object]:
    """Return what `declare_once` has noted in this run, by host name."""
    return once_per_run(f"declared {what}", dict[str, object])


def declare_once(what: str, declaration: object) -> None:
    """Refuse a second, different declaration for the current host: each would undo the other."""
    if get_declarations(what).setdefault(host.name, declaration) != declaration:
        raise host_error(
            f"its {what} are declared twice, with different arguments: a host has one such "
            "declaration, so merge the calls"
        )
