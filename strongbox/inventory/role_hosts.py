"""Loads the settings of hosts that use single roles, in an inventory without Kafka's groups.

They become a `Cluster` whose service strongbox does not manage, so that the roles' inputs are built
as for any other. Such an inventory has keys of its own, which may share a role's prefix.
"""

from __future__ import annotations

import difflib
from collections.abc import Collection, Mapping
from typing import Any, ClassVar, get_type_hints

from strongbox.engine.settings import (
    CommonSettings,
    RoleSettings,
    SettingsError,
    find_duplicate_values,
)
from strongbox.inventory.cluster import (
    Cluster,
    DeclaredHost,
    find_key_custody_problems,
    find_shared_volumes_hosts,
)
from strongbox.inventory.service_catalog import GROUPS
from strongbox.pki import settings as tls_settings
from strongbox.roles.ebs import settings as ebs_settings
from strongbox.roles.volumes.settings import VolumesSettings
from strongbox.services.java_service import ServiceSettings

CLUSTER_KEY = "common_cluster"
ANY_VOLUMES = "volumes, if any"
_COMMON_KEYS = (
    CLUSTER_KEY,
    "common_hostname",
    "common_addresses",
    "common_base_dir",
    "common_java",
)
_ANCHOR_KEYS = ("tls_ca_dir", "tls_trust_dir")
_MISSPELT = 0.9  # the similarity from which an unknown key is not taken for the user's own


class SingleRolesError(SettingsError):
    """An inventory is refused as a cluster, but may be one of hosts that use single roles."""

    def __init__(self, problems: str, inventory: Any) -> None:
        super().__init__(
            f"{problems}\nwithout these groups, only `strongbox ca` and `strongbox custody` work: "
            "see `strongbox help roles`"
        )
        self.inventory = inventory


class _UnmanagedService(ServiceSettings):
    prefix: ClassVar[str] = "unmanaged"
    unit: ClassVar[str] = ""


def uses_single_roles(inventory: Any) -> bool:
    """Return whether a pyinfra inventory names a cluster, but has none of Kafka's groups."""
    has_kafka = any(inventory.groups.get(group) for group in GROUPS)
    return not has_kafka and any(host.data.get(CLUSTER_KEY) for host in inventory)


def load_role_host(name: str, data: Mapping[str, Any], roles: Collection[str]) -> DeclaredHost:
    """Validate a host's data for some roles. The others get their defaults, and no volumes.

    :param roles: attributes of `DeclaredHost`, such as ``tls``. `ANY_VOLUMES` stands for
        ``volumes`` on a host that declares some.
    :raises SettingsError: with one line for each problem.
    """
    if ANY_VOLUMES in roles and data.get("volumes_layout"):
        roles = [*roles, "volumes"]
    common = {key: data[key] for key in _COMMON_KEYS if key in data}
    loaded: dict[str, Any] = {
        "common": CommonSettings.load({"common_hostname": name} | common, name),
        "service": _UnmanagedService.model_construct(),
        "volumes": VolumesSettings.model_construct(unencrypted=True, host=data.get("volumes_host")),
    }
    if "custody" in roles:  # the trust anchor lists the header backups
        anchor = {key: data[key] for key in _ANCHOR_KEYS if key in data}
        loaded["tls"] = tls_settings.TlsSettings.load(anchor, name)
    for role, kind in [*get_type_hints(DeclaredHost).items()][1:]:
        if role in roles:
            loaded[role] = kind.load(drop_foreign_keys(data, kind), name)
        elif role not in loaded and role != "other_services":
            loaded[role] = kind.model_construct()
    return DeclaredHost(name, **loaded)


def drop_foreign_keys(data: Mapping[str, Any], role: type[RoleSettings]) -> dict[str, Any]:
    """Return a role's settings, and the keys that look like misspelt ones."""
    known = [*role.field_names_by_key()]
    return {
        key: value
        for key, value in data.items()
        if key.startswith(role.prefix) and difflib.get_close_matches(key, known, 1, _MISSPELT)
    }


def combine_role_hosts(nodes: Mapping[str, DeclaredHost]) -> Cluster:
    """Validate hosts against each other, and return them as a cluster.

    :raises SettingsError: with one line for each problem.
    """
    cluster = Cluster(nodes)
    common = {name: node.common for name, node in nodes.items()}
    names = sorted({item.cluster for item in common.values()})
    problems = (
        [
            f"{CLUSTER_KEY} differs between hosts ({', '.join(names)}): give each cluster an "
            "inventory of its own"
        ]
        if len(names) > 1
        else []
    )
    problems += find_duplicate_values(common, "hostname")
    problems += find_shared_volumes_hosts(cluster) + find_key_custody_problems(cluster)
    problems += ebs_settings.problems(
        {name: node.ebs for name, node in nodes.items()}, cluster.any_host.custody.kms_key
    )
    problems += tls_settings.problems(
        {name: node.tls for name, node in nodes.items()},
        {name: item.hostname for name, item in common.items()},
    )
    if problems:
        raise SettingsError("\n".join(problems))
    return cluster


def load_key_settings(inventory: Any) -> Cluster:
    """Return the hosts that name a cluster, with the settings of their CAs and volume keys."""
    nodes = {}
    for host in inventory:
        if (data := host.data.dict()).get(CLUSTER_KEY):
            nodes[host.name] = load_role_host(host.name, data, ["tls", "custody", ANY_VOLUMES])
    return combine_role_hosts(nodes)
