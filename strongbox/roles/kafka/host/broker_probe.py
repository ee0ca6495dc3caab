"""Probes a broker's process, configuration and log directories. Runs on the host."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import date
from pathlib import Path
from typing import Any

from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import make_tls_client_context, open_transport
from strongbox.protocol.kafka_api import BROKER, DYNAMIC, Transport, fetch_configs
from strongbox.services.host.dynamic_config import DynamicSetting, fetch_own_dynamic_settings
from strongbox.services.host.resources import Resources, read_resources
from strongbox.services.host.service_state import (
    ServiceState,
    read_common_service_state,
    read_unit_properties,
)

_BROKER_RESPONSE_S = 5.0
# Only this comment marks the configuration of a release whose group commit exempted three racks.
_RACK_EXEMPTION = (
    "# A record is on disk before it is acknowledged, unless its replicas are in three racks."
)


@dataclass(frozen=True)
class ObservedBroker(ServiceState):
    """The observed state of a broker's systemd unit, configuration and log directories.

    :param broker_id: the ID in meta.properties; None if there is none.
    :param cluster_id: the cluster's ID there; empty if there is none.
    :param internal_port: the configured port; None without a configuration.
    :param log_dirs: the configured log directories; empty without a configuration.
    :param with_partitions: the log directories that hold a partition.
    :param has_quorum: whether the broker is configured to use KRaft controllers.
    :param joins: whether it is configured as a member of an adopted cluster.
    :param record_limit: the configured limit on decompressed records; None if there is none.
    :param dynamic: the running broker's dynamic settings.
    :param dynamic_problem: why a broker that responds did not report them.
    :param ports: the configured port of each listener, by name.
    :param resources: the host's memory and cores; None if they are unknown.
    :param acks_from_memory: whether it is configured to acknowledge any record before a flush.
    :param rack: the configured broker.rack.
    :param exempts_three_racks: whether an earlier release configured it, which acknowledged from
        memory if a partition's replicas were in three racks.

    ``silent`` refers to the INTERNAL listener. ``has_data`` requires meta.properties in every log
    directory: one empty directory counts as the loss of all data, as its partitions are unknown.
    """

    broker_id: int | None = None
    internal_port: int | None = None
    log_dirs: tuple[str, ...] = ()
    with_partitions: tuple[str, ...] = ()
    has_quorum: bool = False
    joins: bool = False
    record_limit: int | None = None
    dynamic: tuple[DynamicSetting, ...] = ()
    dynamic_problem: str = ""
    ports: Mapping[str, int] = field(default_factory=dict)
    resources: Resources | None = None
    cluster_id: str = ""
    acks_from_memory: bool = False
    rack: str = ""
    exempts_three_racks: bool = False


def probe_broker(
    unit: str,
    stores: list[str],
    configuration: str,
    declared_dirs: list[str],
    asked: tuple[str, int, str, str],
) -> ObservedBroker:
    """Return the state of this host's broker.

    :param stores: the keystore and truststore files, sorted by name.
    :param configuration: the path of server.properties.
    :param asked: the host name and port of the INTERNAL listener, a keystore and its password file.
    """
    config_lines = read_file_lines(configuration)
    text = "\n".join(config_lines)
    configured = re.findall(r"^log[.]dirs=(.*)$", text, re.MULTILINE)
    log_dirs = [path for item in configured for path in item.split(",") if path]
    meta_files = [Path(path, "meta.properties") for path in log_dirs or declared_dirs]
    meta = "\n".join(map(read_text_or_empty, meta_files))
    ids = re.findall(r"^(?:broker|node)[.]id=(\d+)$", meta, re.MULTILINE)
    cluster_ids = re.findall(r"^cluster[.]id=(\S+)$", meta, re.MULTILINE)
    ports = parse_listener_ports(config_lines)
    unit_fields = read_common_service_state(unit, declared_dirs, stores)
    names = {line.partition("=")[0] for line in config_lines}
    has_plaintext_zookeeper = (
        "zookeeper.connect" in names and "zookeeper.ssl.client.enable" not in names
    )
    # With a hung disk, a broker may complete a handshake, but answers no request.
    is_hung = unit_fields["running"] and any(it.is_hung for it in unit_fields["disk_failures"])
    responds, dynamic, problem = (
        query_running_broker(*asked, ids[0] if ids else "")
        if unit_fields["running"] and not is_hung
        else (not is_hung, (), "")
    )
    return ObservedBroker(
        **unit_fields,
        has_data=all(path.exists() for path in meta_files),
        silent=not responds,
        dynamic=dynamic,
        dynamic_problem=problem,
        broker_id=int(ids[0]) if ids else None,
        cluster_id=cluster_ids[0] if cluster_ids else "",
        internal_port=ports.get("INTERNAL"),
        ports=ports,
        resources=read_resources(),
        log_dirs=tuple(log_dirs),
        with_partitions=tuple(path for path in log_dirs if has_partitions(Path(path))),
        has_quorum=any(name.startswith("controller.quorum") for name in names),
        joins=has_plaintext_zookeeper
        or bool(re.search(r"^listener.security.*:PLAINTEXT", text, re.MULTILINE)),
        record_limit=parse_record_limit(
            "\n".join([text, *read_file_lines(f"/etc/systemd/system/{unit}.service")])
        ),
        **parse_durability(config_lines),
    )


def parse_durability(config_lines: list[str]) -> dict[str, Any]:
    """Return the fields of `ObservedBroker` that say when it acknowledges from memory."""
    racks = [line.partition("=")[2] for line in config_lines if line.startswith("broker.rack=")]
    has_group_commit = "strongbox.group.commit=true" in config_lines
    return {
        "acks_from_memory": bool(config_lines) and not has_group_commit,
        "rack": racks[-1] if racks else "",
        "exempts_three_racks": _RACK_EXEMPTION in config_lines,
    }


def parse_listener_ports(config_lines: list[str]) -> dict[str, int]:
    """Return the port of each listener in server.properties, by name."""
    listeners = ",".join(line for line in config_lines if line.startswith("listeners="))
    return {name: int(port) for name, port in re.findall(r"([\w-]+)://:(\d+)", listeners)}


def parse_record_limit(text: str) -> int | None:
    """Return the record size limit in server.properties or, for Kafka 3.9, in the unit."""
    found = re.search(r"max[.]decompressed[.]message[.]bytes=[+]?(\d+)", text)
    return int(found[1]) if found else None


def read_cluster_join_date(folder: str) -> str:
    """Return the date of a log directory's meta.properties, which is written once; empty
    if none.
    """
    meta_file = Path(folder, "meta.properties")
    if not meta_file.exists():
        return ""
    return str(date.fromtimestamp(meta_file.stat().st_mtime))


def read_text_or_empty(path: Path) -> str:
    return "\n".join(read_file_lines(path))


def has_partitions(folder: Path) -> bool:
    """Return whether a log directory holds a partition other than ``__cluster_metadata-0``."""
    found = (path for path in folder.glob("*-[0-9]*") if path.name != "__cluster_metadata-0")
    return any(path.is_dir() for path in found)


def query_running_broker(
    name: str, port: int, keystore: str, password: str, broker: str
) -> tuple[bool, tuple[DynamicSetting, ...], str]:
    """Return whether the broker responds, its dynamic settings, and why those could not be read.

    The broker's own certificate is presented, as an incomplete handshake would be logged. The
    server is not verified: the process may use another certificate than the one on disk.

    :param broker: its ID; empty to test only the connection.
    """
    if not read_file_lines(keystore):
        return True, (), ""
    try:
        with open_transport(
            name, port, make_tls_client_context(keystore, password), _BROKER_RESPONSE_S
        ) as ask:
            try:
                return True, fetch_dynamic_settings(ask, broker) if broker else (), ""
            except (OSError, ProtocolError) as error:
                return True, (), str(error) or type(error).__name__
    except OSError:
        return False, (), ""


def fetch_dynamic_settings(ask: Transport, broker: str) -> tuple[DynamicSetting, ...]:
    """Return the cluster-wide defaults, also those that the broker overrides, and its own."""
    defaults = fetch_configs(ask, BROKER, "")
    return (
        *(
            DynamicSetting(default.name, default.value, False)
            for default in defaults
            if default.source in DYNAMIC
        ),
        *fetch_own_dynamic_settings(broker, ask),
    )


def is_running_kafka_3(unit: str) -> bool:
    """Return whether the unit's process has Kafka 3 on its class path, whatever is
    configured now.
    """
    return has_kafka_3_classpath(
        Path("/proc", read_unit_properties(unit, "MainPID")["MainPID"], "cmdline")
    )


def has_kafka_3_classpath(command_line: Path) -> bool:
    """Return whether the class path in a ``/proc/PID/cmdline`` file has a ZooKeeper jar.

    Kafka 4 has none, so this identifies Kafka 3 however a vendor numbers its releases.
    """
    folders = re.findall(r"(/[^\0:]*)/\*", read_text_or_empty(command_line))
    return any(any(Path(folder).glob("zookeeper-*.jar")) for folder in folders)
