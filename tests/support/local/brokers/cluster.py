"""Declares and starts a local cluster of two brokers, with five listeners each."""

from __future__ import annotations

import datetime
import re
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from strongbox.engine.host_calls import host_call
from strongbox.engine.settings import CommonSettings
from strongbox.operator_io.secret_source import Secret
from strongbox.pki import certificate_profiles
from strongbox.pki.keystores import StorePaths, StoreType
from strongbox.roles.clients import client_bundle
from strongbox.roles.controller.files import CONFIG, STORE, ControllerHost
from strongbox.roles.controller.settings import ControllerSettings
from strongbox.roles.kafka import principal_mapping, supported_releases
from strongbox.roles.kafka.files import render_server_properties
from strongbox.roles.kafka.host import scram_users
from strongbox.roles.kafka.layout import (
    BrokerHost,
    BrokerLayout,
    ListenerStores,
    broker_directories,
)
from strongbox.roles.kafka.shell_commands import build_scram_target, derive_scram_credentials
from strongbox.services.broker_controller_common import QuorumAccess
from strongbox.services.java_service import AuditOptions, keystores_digest_command
from strongbox.services.node_names import CONTROLLER
from strongbox.services.systemd_commands import wait_for_keystore_reload_command
from tests.machine.conftest import free_ports
from tests.support.execution.speed import HANGS_S
from tests.support.hosts.call_replies import call_locally
from tests.support.local.access import HEAP, NAME, Java, stored, write_trust
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY, Signer
from tests.support.pki.tls import CLUSTER, YEAR, with_anchor
from tests.support.roles.controller.files import text as controller_text
from tests.support.roles.kafka.files import file as written
from tests.support.roles.kafka.files import host

BILLING = "CN=billing,OU=apps,O=Example Bank"
APPLICATIONS = {"billing": BILLING, "orders": "CN=orders,O=Example Bank"}
LIST = "applications"
MEASURED = "kafka.prom"
START = datetime.datetime.now(datetime.UTC) - DAY
COMPANY, OTHER = (signing_ca.root(f"{name} root", START) for name in ("Company", "Other"))


@dataclass(frozen=True)
class Running:
    """A running cluster of two brokers.

    :ivar node: the broker that tests connect to, which has PEM stores.
    :ivar first: the other broker, which has PKCS#12 stores.
    """

    node: BrokerHost
    first: BrokerHost
    authorities: Any
    log: Path
    run: Path

    def at(self, listener: str) -> str:
        ports = {item.name: item.port for item in self.node.settings.client_listeners}
        return f"{NAME}:{(ports | {'INTERNAL': self.node.settings.internal_port})[listener]}"

    def uses_stores(self) -> str:
        """Wait until the broker has loaded the stores on disk; return the error, or ""."""
        command = wait_for_keystore_reload_command(
            "kafka", keystores_digest_command(self.node), HANGS_S
        )
        script = str(command).replace("/run/strongbox-kafka", str(self.run))
        result = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False)
        return result.stderr

    def declaring(self, **settings: Any) -> Running:
        changed = self.node.settings.model_copy(update=settings)
        return replace(self, node=replace(self.node, settings=changed))

    def users(self, step: str, **passwords: dict[str, str]) -> dict[str, Any]:
        """Return the SCRAM credentials that are still to be set ("due") or removed ("gone").

        :param step: with ``set``, the passwords are applied first.
        """
        secret = {
            name: {mechanism: Secret(text) for mechanism, text in slots.items()}
            for name, slots in passwords.items()
        }
        target, wanted = build_scram_target(self.node), derive_scram_credentials(CLUSTER, secret)
        if step == "set":
            call_locally(host_call(scram_users.set_credentials, target, wanted))
        diff = call_locally(host_call(scram_users.compare_credentials, target, wanted))
        return {"due": [*map(list, diff.to_set)], "gone": [*map(list, diff.to_remove)]}

    def bundle(
        self, parent: Path, name: str, listener: str, *login: str, is_reader: bool = False
    ) -> Path:
        """Write a client bundle as `strongbox clients` does, and return its folder.

        :param login: the SCRAM mechanism and password, if the listener needs them.
        """
        parent.mkdir(exist_ok=True)
        authorities, keyring = self.authorities
        mechanism, password = login or ("", "")
        client = client_bundle.BundleClient(
            name, operator=listener == "INTERNAL", listener=listener if login else "",
            login=client_bundle.ScramLogin(mechanism, Secret(password), listener == "STRICT")
            if login else None, compression=client_bundle.LZ4, is_reader=is_reader,
        )  # fmt: skip
        now = datetime.datetime.now(datetime.UTC)
        issuer = client_bundle.ClientCertIssuer(
            with_anchor(authorities, parent / "ca/cluster"), keyring, YEAR, now
        )
        return client_bundle.create_bundle(
            parent, client, issuer, bootstrap=[self.at(listener)]
        ).folder


def listed(node: BrokerHost, *issuers: Signer) -> bytes:
    certificates = [item.certificate for item in issuers]
    return principal_mapping.render_principal_mapping(
        node.settings.external_apps_by_listener, {"COMPANY": certificates}
    )


def declared(folder: Path, number: int, stores: ListenerStores) -> BrokerHost:
    """Declare a broker on free ports, and create its directories under *folder*."""
    internal, client, login, strict, company = free_ports(5)
    for item in broker_directories(str(folder)):
        if item.path.startswith(str(folder)):
            Path(item.path).mkdir(parents=True, exist_ok=True)
    made = host(
        stores,
        CommonSettings(cluster=CLUSTER, hostname=NAME).model_copy(update={"base_dir": str(folder)}),
        kafka_broker_id=number,
        kafka_internal_port=internal,
        kafka_client_port=client,
        kafka_listeners={
            "PARTNERS": {"port": login, "auth": "scram"},
            "STRICT": {"port": strict, "auth": "certificate+scram"},
            "COMPANY": {"port": company, "issuers": "company.pem", "applications": APPLICATIONS},
        },
        kafka_reauth_s=10,
        kafka_heap=HEAP,
    )
    return replace(made, metrics=f"{folder}/{MEASURED}", recorded=AuditOptions(period_s=5))


def _text(java: Java, item: BrokerHost, *more: str) -> str:
    """Return the broker's server.properties, with paths that point into the test's folder."""
    # The offsets topic's default replication factor needs more than these two brokers.
    more = (*more, "offsets.topic.replication.factor=2", "offsets.topic.num.partitions=1")
    text = (
        render_server_properties(item)
        .decode()
        .replace(item.principal_mapping_path, str(java.folder / LIST))
    )
    config = item.layout.config
    cli = java.folder / f"cli-{item.settings.broker_id}"
    cli.write_bytes(written(item, "cli.properties").content)
    return "\n".join((text.replace(f"{config}/cli.properties", str(cli)), *more))


def start_with_zookeeper(java: Java, of: Any, brokers: Sequence[BrokerHost]) -> BrokerHost:
    (port,) = free_ports(1)
    ensemble = java.folder / "zoo.cfg"
    ensemble.write_text(
        f"dataDir={java.folder}/zk\nclientPort={port}\nclientPortAddress=127.0.0.1\n"
        "admin.enableServer=false\n"
    )
    java.start("org.apache.zookeeper.server.quorum.QuorumPeerMain", str(ensemble))
    for item in brokers:
        # These tests run ZooKeeper without TLS.
        text = re.sub("(?m)^zookeeper[.].*\n", "", _text(java, item))
        config = java.folder / f"{item.settings.broker_id}.properties"
        # A stall exceeds the default of 18 s for both. ZooKeeper allows sessions of up to 60 s.
        timeouts = "zookeeper.session.timeout.ms=60000\nzookeeper.connection.timeout.ms=600000"
        java.kafka(config, f"{text}\nzookeeper.connect=127.0.0.1:{port}\n{timeouts}")
    # Only the controller, which is the first broker, can alter SCRAM users. Tests use the other.
    first, node = brokers
    return replace(node, brokers=[f"{NAME}:{first.settings.internal_port}"])


def start_with_controller(java: Java, of: Any, brokers: Sequence[BrokerHost]) -> BrokerHost:
    (port,) = free_ports(1)
    first = brokers[0]
    tls = first.layout.tls
    Path(tls).mkdir(parents=True, exist_ok=True)
    shown = stored(f"{tls}/{STORE}", certificate_profiles.controller(CLUSTER, NAME), of)
    servers, listeners = [f"{NAME}:{port}"], {CONTROLLER: port}
    controller = ControllerHost(
        settings=ControllerSettings.load(
            {"controller_id": 1001, "controller_port": port, "kafka_archive": "kafka.tgz"}
        ),
        common=first.common, software="", log=first.log,
        quorum=QuorumAccess(servers, shown, 1001, *servers, listeners=listeners), declared=[1001],
        super_users=first.settings.super_user_principals,
        of_cluster={"default.replication.factor": "3"}, metrics=str(java.folder / MEASURED),
        recorded=first.recorded,
    )  # fmt: skip
    Path(controller.layout.audit).mkdir(parents=True)
    nodes = [
        replace(
            item, ensemble=None, release=supported_releases.KAFKA_4,
            brokers=[f"{NAME}:{other.settings.internal_port}" for other in brokers],
            quorum=QuorumAccess(
                servers, item.stores.internal, item.settings.broker_id, listeners=listeners
            ),
        )
        for item in brokers
    ]  # fmt: skip
    for name, text, how in (
        ("controller", controller_text(controller, CONFIG).decode(), "--standalone"),
        *((f"broker{at}", _text(java, node), "--no-initial-controllers")
          for at, node in enumerate(nodes)),
    ):  # fmt: skip
        config = java.folder / f"{name}.properties"
        config.write_text(text)
        subprocess.run(
            [*java.command, "kafka.tools.StorageTool", "format", "-c", config, how,
             "--cluster-id", "Xnp9gRwgQhWlzsSPDJ0ZNQ"], check=True,
        )  # fmt: skip
        java.kafka(config, text)
    return nodes[-1]


def all_stores(folder: Path, of: Any, kind: StoreType) -> ListenerStores:
    def made(name: str, spec: certificate_profiles.LeafSpec) -> StorePaths:
        return stored(f"{BrokerLayout(str(folder)).tls}/{name}", spec, of, kind)

    entrance = certificate_profiles.broker_client_listener(CLUSTER, NAME)
    added = {
        "PARTNERS": made("partners", entrance),
        "STRICT": made(
            "strict", certificate_profiles.broker_client_listener(CLUSTER, NAME, logs_in=True)
        ),
        "COMPANY": made("company", entrance),
    }
    write_trust(added["COMPANY"], [COMPANY.certificate])
    internal = made("internal", certificate_profiles.broker_internal(CLUSTER, NAME))
    return ListenerStores(internal, made("client", entrance), added=added)
