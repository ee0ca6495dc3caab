"""Renders the inventory and settings of a new cluster. Every value is written as a literal."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from strongbox.inventory.python_literal import format_literal
from strongbox.operator_io.text import count_with_noun
from strongbox.roles.kafka.restart_safety import NO_REDUNDANCY
from strongbox.services import sizing
from strongbox.services.host.resources import Resources
from strongbox.services.jvm_option_validation import parse_heap_mib
from strongbox.workflows.new.host_survey import Disk
from strongbox.workflows.new.ssh_target import SshTarget

_PRODUCTION_REPLICAS = 3
#: For ``--hosts``: one or three hosts with a broker and a controller each, or six dedicated ones.
HOST_COUNTS = ("1", "3", "6")
_README = """\
# Kafka cluster {name}

Created by `strongbox new`. To work on it from another machine, run in this folder:

```sh
python3.15 -m venv .venv && . .venv/bin/activate
pip install --require-hashes -r requirements.lock
pip install --no-deps --no-build-isolation -r requirements.txt
```

| Task | Command |
|---|---|
| Preview changes to `inventories/` and `group_data/` | `strongbox run site --dry --diff` |
| Apply them | `strongbox run site` |
| Apply topics and ACLs | `strongbox run access` |
| Issue an application's bundle | `strongbox clients issue NAME` |
| Unlock the volumes after a reboot | `strongbox run unlock` |
| Check the cluster | `strongbox status`, `strongbox run verify` |

Commit this folder, including `ca/`, `ca-trust/` and `custody/`, which cannot be recreated. Back up
the key files that `group_data/{name}.py` names. `strongbox readiness` lists what the
cluster lacks for production.
"""


@dataclass(frozen=True)
class _Quorum:
    """The names for the servers that hold the cluster's metadata."""

    noun: str
    group: str
    id_setting: str
    first_id: int
    heap_setting: str


def _get_quorum(uses_zookeeper: bool) -> _Quorum:
    if uses_zookeeper:
        return _Quorum("ZooKeeper server", "zookeepers", "zookeeper_id", 1, "zookeeper_heap")
    return _Quorum("controller", "controllers", "controller_id", 1001, "controller_heap")


@dataclass(frozen=True)
class NewHost:
    """A host of the new cluster.

    :param is_controller: it runs a KRaft controller or, with `uses_zookeeper`, a ZooKeeper server.
    :param disks: for the volumes main, data1 and so on; empty for no encryption.
    """

    name: str
    target: SshTarget
    hostname: str
    address: str
    is_controller: bool
    is_broker: bool
    is_container: bool
    disks: Sequence[Disk] = ()
    other_addresses: Sequence[str] = ()
    resources: Resources | None = None
    uses_zookeeper: bool = False
    rack: str = ""

    @property
    def _quorum(self) -> _Quorum:
        return _get_quorum(self.uses_zookeeper)

    @property
    def heaps(self) -> dict[str, str]:
        """The heap settings that fit the host; none if its size is unknown."""
        heaps = {}
        if self.resources and self.is_broker:
            heaps["kafka_heap"] = sizing.choose_broker_heap(self.resources)
        if self.resources and self.is_controller:
            heaps[self._quorum.heap_setting] = sizing.choose_controller_heap(
                self.resources, self.is_broker
            )
        return heaps

    @property
    def addresses(self) -> list[str]:
        return [self.address, *self.other_addresses] if self.address else []

    @property
    def volumes(self) -> dict[str, Disk]:
        return {f"data{at}" if at else "main": disk for at, disk in enumerate(self.disks)}


def make_example_hosts(count: int) -> list[NewHost]:
    """Return placeholders for that many hosts, each with a broker and a controller."""
    sizes = [100] if count == 1 else [100, 1000]
    return [
        NewHost(
            f"kafka{number}",
            SshTarget.parse(f"deploy@192.0.2.{20 + number}"),
            f"kafka{number}.kafka.example.com",
            f"192.0.2.{20 + number}",
            is_controller=True,
            is_broker=True,
            is_container=False,
            disks=[
                Disk("", (f"/dev/disk/by-id/ata-DISK_SERIAL{number}{at}",), gib, "", "")
                for at, gib in enumerate(sizes)
            ],
        )
        for number in range(1, count + 1)
    ]


def describe_layout(
    controllers: int, brokers: int, hosts: int, uses_zookeeper: bool = False
) -> str:
    noun = _get_quorum(uses_zookeeper).noun
    return (
        f"{count_with_noun(controllers, noun)} and {count_with_noun(brokers, 'broker')} "
        f"on {count_with_noun(hosts, 'host')}"
    )


def has_one_broker(hosts: Sequence[NewHost]) -> bool:
    return sum(host.is_broker for host in hosts) == 1


def list_weaker_settings(hosts: Sequence[NewHost]) -> dict[str, str]:
    """Return the weaker settings that these hosts need, each with the reason."""
    brokers = sum(host.is_broker for host in hosts)
    plain = ", ".join(host.name for host in hosts if not host.disks)
    containers = ", ".join(host.name for host in hosts if host.is_container)
    reasons = {
        "volumes_unencrypted": plain
        and f"without a disk, data and keys are stored unencrypted on {plain}",
        "hardening_kernel_unprotected": containers
        and f"in containers ({containers}), memory that holds keys may be written to disk",
        "kafka_allow_acks_from_one_replica": brokers == 2
        and "with 2 brokers, acknowledged records can be lost with one of them",
    }
    return {setting: reason for setting, reason in reasons.items() if reason}


def render_files(
    name: str, hosts: Sequence[NewHost], settings: Mapping[str, object]
) -> dict[str, str]:
    """Return the cluster's own files by path.

    :param settings: those for all hosts.
    """
    return {
        "README.md": _README.format(name=name),
        f"group_data/{name}.py": f'"""Settings for all hosts in inventories/{name}.py."""\n\n'
        + render_assignments({"common_cluster": name, **settings}),
        **render_host_files(name, hosts),
    }


def render_host_files(name: str, hosts: Sequence[NewHost]) -> dict[str, str]:
    """Return the files that depend on the hosts, by path."""
    weaker = list_weaker_settings(hosts)
    replicas = min(sum(host.is_broker for host in hosts), _PRODUCTION_REPLICAS)
    of_brokers = {
        "kafka_client_auth": "required",
        "kafka_default_replication_factor": replicas,
        "kafka_min_insync_replicas": max(replicas - 1, 1),
        **{key: True for key in weaker if key.startswith("kafka_")},
    }
    return {
        f"inventories/{name}.py": "\n".join(_render_inventory(name, hosts)) + "\n",
        "group_data/brokers.py": '"""Settings for all brokers."""\n\n'
        + render_assignments(of_brokers),
    }


def render_sizing(hosts: Sequence[NewHost]) -> str:
    """Return the heaps and threads for group_data/all.py, where they override no other file.

    Threads are never set per host, as a host's kafka_config would replace the shared one.
    """
    heaps = _choose_shared_heaps(hosts)
    if not heaps:
        return ""
    text = "\n# Sized for the smallest host of each role: see `strongbox help requirements`.\n"
    if any(host.heaps.items() - heaps.items() for host in hosts):
        text += "# Other hosts have their own heap in the inventory, which takes precedence.\n"
    text += render_assignments(heaps)
    if heap := heaps.get("kafka_heap"):
        brokers = (host.resources for host in hosts if host.is_broker and host.resources)
        threads = sizing.choose_broker_threads(
            min(brokers, key=lambda resources: resources.cores), heap
        )
        threads |= sizing.choose_replica_fetchers(sum(host.is_broker for host in hosts))
        entries = "".join(f'    "{name}": {count},\n' for name, count in threads.items())
        text += (
            "# Add other broker properties here: a second kafka_config would replace this one.\n"
        )
        text += f"kafka_config = {{\n{entries}}}\n"
    return text


def _choose_shared_heaps(hosts: Sequence[NewHost]) -> dict[str, str]:
    """Return the smallest heap of each role whose hosts all have a known size."""
    quorum = _get_quorum(any(host.uses_zookeeper for host in hosts))
    roles = {
        quorum.heap_setting: [host for host in hosts if host.is_controller],
        "kafka_heap": [host for host in hosts if host.is_broker],
    }
    return {
        key: min((host.heaps[key] for host in members), key=parse_heap_mib)
        for key, members in roles.items()
        if members and all(host.resources for host in members)
    }


def render_assignments(settings: Mapping[str, object]) -> str:
    return "".join(f"{key} = {_render_value(value)}\n" for key, value in settings.items())


def _render_value(value: object) -> str:
    return format_literal(value, ascii)


def _render_inventory(name: str, hosts: Sequence[NewHost]) -> Iterator[str]:
    note = f"\n\n{textwrap.fill(f'Note: {NO_REDUNDANCY}.', 100)}\n" if has_one_broker(hosts) else ""
    yield f'"""The hosts of the cluster {name}. Shared settings are in group_data/.{note}"""'
    shared = _choose_shared_heaps(hosts)
    quorum = _get_quorum(any(host.uses_zookeeper for host in hosts))
    for group, key, first in (
        (quorum.group, quorum.id_setting, quorum.first_id),
        ("brokers", "kafka_broker_id", 1),
    ):
        yield f"\n{group} = ["
        members = (
            host for host in hosts if (host.is_broker if group == "brokers" else host.is_controller)
        )
        for number, host in enumerate(members, first):
            if group == quorum.group and host.is_broker:
                entry = f"{_render_value(host.name)}, {_render_value({key: number})}"
                yield f"    ({entry}),  # its other settings are in `brokers`"
                continue
            yield f"    (\n        {_render_value(host.name)},\n        {{"
            own = {key: number, **dict(sorted(host.heaps.items() - shared.items()))}
            yield from (f"{' ' * 12}{line}" for line in _render_host(host, own))
            yield "        },\n    ),"
        yield "]"


def _render_host(host: NewHost, of_services: Mapping[str, object]) -> Iterator[str]:
    settings = {
        "ssh_hostname": host.target.name,
        "ssh_user": host.target.user,
        "ssh_port": host.target.port,
        "common_hostname": host.hostname,
        "common_addresses": host.addresses,
        **of_services,
        "kafka_rack": host.rack,
        "volumes_unencrypted": not host.disks,
        "hardening_kernel_unprotected": host.is_container,
    }
    yield from (f'"{key}": {_render_value(value)},' for key, value in settings.items() if value)
    if host.disks:
        yield '"volumes_layout": {'
        for volume, disk in host.volumes.items():
            yield f'    "{volume}": {{'
            yield f'        "device": {_render_value(disk.links[0])},'
            yield f'        "min_gib": {round(disk.gib * 0.9, 3)},'
            yield f'        "max_gib": {round(disk.gib * 1.1, 3)},'
            yield "    },"
        yield "},"
