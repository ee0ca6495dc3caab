"""A KRaft cluster on loopback with the properties and JVM options that strongbox renders.

The broker's benchmarks use it too.
"""

from __future__ import annotations

import datetime
import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, cast

from confluent_kafka import TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
)

from lab.dist.__main__ import KAFKA_4, Release
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.settings import CommonSettings
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki.keystores import StorePaths, StoreType, build_store_paths
from strongbox.protocol.any_server_query import ServerConnection, query_any_server
from strongbox.roles.access.encryption_rules import build_encryption_rule
from strongbox.roles.access.host.reconcile import reconcile_access
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.controller.files import ControllerHost, render_controller_files
from strongbox.roles.controller.settings import ControllerSettings
from strongbox.roles.kafka import supported_releases
from strongbox.roles.kafka.files import render_broker_files
from strongbox.roles.kafka.layout import ListenerStores
from strongbox.roles.moves import admin_client
from strongbox.roles.moves import plan as move_plan
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.roles.redaction.settings import RedactionSettings
from strongbox.services.broker_controller_common import QuorumAccess
from strongbox.services.node_names import CONTROLLER
from tests.machine.conftest import free_ports
from tests.support.execution.speed import JAVA, WAIT_S, until
from tests.support.local.access import NAME, stored
from tests.support.local.software import compiled, jars
from tests.support.pki.tls import CLUSTER, canary, make_cluster
from tests.support.roles.kafka.files import host

#: An ordinary principal, which has a certificate and a SCRAM password.
APPLICATION = "orders"
_CONTROLLER_ID = 1001
_STOCK_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


@dataclass(frozen=True)
class LocalBroker:
    id: int
    process: subprocess.Popen[bytes]
    folder: Path
    ports: Mapping[str, int]

    def is_started(self) -> bool:
        logs = [self.folder / "console", *self.folder.rglob("server.log")]
        text = "".join(path.read_text() for path in logs)
        assert self.process.poll() is None, text[-5000:]
        return "Kafka Server started" in text


class LocalCluster(ExitStack):
    """Starts a controller and brokers, and kills them when the block ends."""

    def __init__(self, folder: Path, release: Release, java: str = "java", cas: Any = None) -> None:
        """:param cas: existing CAs with their keyring; by default, new ones."""
        super().__init__()
        self._folder, self._java, self._libs = folder, java, jars(release)
        self._release = (
            supported_releases.KAFKA_4 if release == KAFKA_4 else supported_releases.KAFKA_3
        )
        self._redactor = Redactor(load_redaction_rules(), self._release.log4j)
        self._opt = compiled(self._redactor, self._libs)
        self._cas = cas or make_cluster(datetime.datetime.now(datetime.UTC))
        self._password = canary()
        (self._port,) = free_ports(1)
        self._admin = self._issue(folder / "admin", profiles.operator(CLUSTER, "admin"))
        self._application = self._issue(folder / "orders", profiles.client(CLUSTER, APPLICATION))

    def start_controller(self, session_timeout_ms: int = 600_000) -> subprocess.Popen[bytes]:
        """:param session_timeout_ms: by default so long that a stall fences no broker. A killed
        broker can register again only after it.
        """
        folder = self._folder / "controller"
        store = self._issue(folder / "controller", profiles.controller(CLUSTER, NAME))
        settings = {"controller_id": _CONTROLLER_ID, "controller_port": self._port}
        node = ControllerHost(
            settings=ControllerSettings.load({**settings, "kafka_archive": "kafka.tgz"}),
            declared=[_CONTROLLER_ID],
            super_users=host().settings.super_user_principals,
            of_cluster={"broker.session.timeout.ms": str(session_timeout_ms)},
            **self._shared_inputs(folder, store, _CONTROLLER_ID),
        )
        command = self._install(folder, render_controller_files(node))
        user = f"SCRAM-SHA-512=[name={APPLICATION},password={self._password}]"
        self._format(command[-1], "--standalone", "--add-scram", user)
        return self._start(folder, [JAVA[1], *command])

    def start_broker(
        self,
        number: int,
        listeners: Mapping[str, Mapping[str, str]],
        *,
        is_stock: bool = False,
        properties: Mapping[str, object] | None = None,
        options: Sequence[str] = (),
        client_port: int = 0,
        data_volumes: Sequence[str] = (),
        **settings: object,
    ) -> LocalBroker:
        """Start a broker, without waiting for it.

        :param listeners: kafka_listeners, without ports.
        :param is_stock: whether it runs only Kafka's classes, with Kafka's defaults for flushing
            and socket buffers.
        :param properties: these override the rendered ones.
        :param options: further JVM options.
        :param client_port: the port of CLIENT; by default, a free one.
        :param data_volumes: the names of the folders, in its own, that stand in for data disks.
        """
        folder, names = self._folder / f"broker{number}", ["INTERNAL", "CLIENT", *listeners]
        ports = dict(zip(names, free_ports(len(names)), strict=True))
        ports["CLIENT"] = client_port or ports["CLIENT"]
        internal = self._issue(folder / "internal", profiles.broker_internal(CLUSTER, NAME))
        spec = profiles.broker_client_listener(CLUSTER, NAME)
        stores = {name: self._issue(folder / name.lower(), spec) for name in names[1:]}
        node = host(
            ListenerStores(internal, stores.pop("CLIENT"), added=stores),
            kafka_broker_id=number,
            kafka_internal_port=ports["INTERNAL"],
            kafka_client_port=ports["CLIENT"],
            kafka_listeners={name: {**it, "port": ports[name]} for name, it in listeners.items()},
            **settings,
        )
        node = replace(
            node, ensemble=None, release=self._release, brokers=[f"{NAME}:{ports['INTERNAL']}"],
            data_volumes=[str(folder / name) for name in data_volumes],
            metrics=str(folder / "metrics"), **self._shared_inputs(folder, internal, number),
        )  # fmt: skip
        command = self._install(folder, render_broker_files(node))
        config = Path(command[-1])
        text = config.read_text()
        overrides = {"min.insync.replicas": 1, "initial.broker.registration.timeout.ms": 600_000}
        if is_stock:
            text = text.replace("strongbox.Rights", _STOCK_AUTHORIZER)
            text = re.sub(r"(?m)^(.*=)?strongbox\..*\n", "", text)
            text = re.sub(r"(?m)^(log\.flush\.|.*\.buffer\.bytes=).*\n", "", text)
            jvm = [word for word in command if word.startswith(("-X", "-Djava.", "-Dorg."))]
            main = ["-cp", f"{self._libs}/*", "kafka.Kafka", str(config)]
            command = [*jvm, "-Dlog4j2.level=INFO", *main]
        lines = (f"{key}={value}" for key, value in {**overrides, **(properties or {})}.items())
        config.write_text("\n".join([text, *lines]))
        self._format(str(config), "--no-initial-controllers")
        return LocalBroker(number, self._start(folder, [*options, *command]), folder, ports)

    def restart(self, process: subprocess.Popen[bytes], folder: Path) -> subprocess.Popen[bytes]:
        """Kill a server and start it again with an empty log, without waiting for it."""
        process.kill()
        process.wait()
        for log in folder.rglob("server.log"):
            log.write_text("")
        return self._start(folder, cast("list[str]", process.args)[1:])

    def client_config(self, broker: LocalBroker, listener: str, protocol: str) -> dict[str, Any]:
        """Return librdkafka's settings: an operator's for INTERNAL, else those of `APPLICATION`."""
        store = self._admin if listener == "INTERNAL" else self._application
        return {
            "bootstrap.servers": f"{NAME}:{broker.ports[listener]}", "broker.address.family": "v4",
            "security.protocol": protocol, "log_level": 0, "ssl.ca.location": store.truststore,
            "ssl.certificate.location": store.keystore, "ssl.key.location": store.keystore,
            "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": APPLICATION,
            "sasl.password": self._password,
        }  # fmt: skip

    def create_topics(
        self,
        broker: LocalBroker,
        names: Sequence[str],
        partitions: int = 1,
        followers: Sequence[LocalBroker] = (),
        topic_config: Mapping[str, str] | None = None,
        *,
        is_spread: bool = False,
    ) -> None:
        """Create topics that one broker leads, which `APPLICATION` and ANONYMOUS may use.

        :param is_spread: whether the followers lead an equal share of the partitions instead.
        """
        for replica in (broker, *followers):
            until(replica.is_started, f"the start of broker {replica.id}")
        config = self.client_config(broker, "INTERNAL", "ssl")
        admin = AdminClient(config)
        acls = [
            AclBinding(ResourceType.TOPIC, name, ResourcePatternType.LITERAL, f"User:{user}", "*",
                       operation, AclPermissionType.ALLOW)
            for name in names
            for user in (APPLICATION, "ANONYMOUS")
            for operation in (AclOperation.READ, AclOperation.WRITE)
        ]  # fmt: skip
        ids = [it.id for it in (broker, *followers)]
        leaders = [number % len(ids) if is_spread else 0 for number in range(partitions)]
        replicas = [ids[leader:] + ids[:leader] for leader in leaders]
        topics = [
            NewTopic(name, partitions, replica_assignment=replicas, config=dict(topic_config or {}))
            for name in names
        ]
        # In this order, a broker that leads the topics has the ACLs too.
        for create, items in ((admin.create_acls, acls), (admin.create_topics, topics)):
            for result in create(items, request_timeout=WAIT_S).values():
                result.result()
        ends = {
            TopicPartition(name, number): OffsetSpec.latest()
            for name in names
            for number in range(partitions)
        }

        def is_leader() -> bool:
            client = AdminClient(config)  # a client caches "unknown topic"
            return not any(it.exception() for it in client.list_offsets(ends).values())

        until(is_leader, "the new partitions")

    def declare_encrypted(self, broker: LocalBroker, names: Sequence[str]) -> None:
        """Have the brokers refuse plaintext in just these topics, and wait until that one does."""
        rules = frozenset(build_encryption_rule(name, name, "") for name in names)
        desired = DesiredAccess(acls=rules, has_all_encryption_rules=True)
        reconcile_access(self.connect_as_broker(broker), desired)

    def reassign(self, broker: LocalBroker, topic: str, replicas: Sequence[int]) -> None:
        """Start to move a topic's first partition."""
        goal = {move_plan.TopicPartition(topic, 0): replicas}
        move = partial(admin_client.alter_reassignments, goal=goal)
        query_any_server(self.connect_as_broker(broker), move)

    def connect_as_broker(self, broker: LocalBroker) -> ServerConnection:
        store = build_store_paths(str(broker.folder / "internal"), StoreType.PEM)
        server = f"{NAME}:{broker.ports['INTERNAL']}"
        return ServerConnection((server,), store.keystore, store.truststore)

    def issue_application_store(self, base: Path) -> StorePaths:
        """Write another keystore and truststore of `APPLICATION`."""
        return self._issue(base, profiles.client(CLUSTER, APPLICATION))

    def _issue(self, base: Path, spec: profiles.LeafSpec) -> StorePaths:
        base.parent.mkdir(exist_ok=True)
        return stored(str(base), spec, self._cas)

    def _shared_inputs(self, folder: Path, store: StorePaths, number: int) -> dict[str, Any]:
        common = CommonSettings(cluster=CLUSTER, hostname=NAME)
        servers = [f"{NAME}:{self._port}"]
        return {
            "common": common.model_copy(update={"base_dir": str(folder)}),
            "software": str(self._libs.parent),
            "log": self._redactor.make_log4j_config("kafka", RedactionSettings()),
            "quorum": QuorumAccess(servers, store, number, listeners={CONTROLLER: self._port}),
        }

    def _install(self, folder: Path, files: Sequence[ManagedDirectory | ManagedFile]) -> list[str]:
        """Write a service's files into the folder, and return its unit's arguments for Java."""
        for item in files:
            if isinstance(item, ManagedFile):
                text = item.content.decode().replace("://:", "://127.0.0.1:")
                text = re.sub(r"/etc/strongbox/[\w-]+|/run/strongbox-[\w-]+", str(folder), text)
                text = text.replace("/opt/strongbox/", f"{self._opt}/strongbox/")
                (folder / Path(item.path).name).write_text(text)
            elif Path(item.path).is_relative_to(folder):
                Path(item.path).mkdir(parents=True, exist_ok=True)
        (folder / "started-with").touch()
        unit = next(folder.glob("*.service")).read_text().replace("\\\n", "").replace("%%", "%")
        (arguments,) = re.findall(r"(?m)^ExecStart=.*? (-Xms.*)", unit)
        return [f"-Dstrongbox.revoked={folder}/revoked", *arguments.split()]

    def _format(self, config: str, *arguments: str) -> None:
        subprocess.run(
            [*JAVA, "-cp", f"{self._libs}/*:{self._redactor.directory.replace('/opt', self._opt)}",
             "kafka.tools.StorageTool", "format", "-t", "A" * 21 + "Q", "-c", config, *arguments],
            check=True, stdout=subprocess.DEVNULL,
        )  # fmt: skip

    def _start(self, folder: Path, arguments: Sequence[str]) -> subprocess.Popen[bytes]:
        with (folder / "console").open("w") as console:
            process = subprocess.Popen(
                [self._java, *arguments], stdout=console, stderr=console, cwd=folder,
                env=os.environ | {"RUNTIME_DIRECTORY": str(folder), "STATE_DIRECTORY": str(folder)},
            )  # fmt: skip
        self.callback(process.wait)
        self.callback(process.kill)
        return process
