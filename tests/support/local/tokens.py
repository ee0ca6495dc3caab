"""A real broker with an OIDC listener, and its clients, for several test files."""

from __future__ import annotations

import datetime
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.admin import AdminClient

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from lab.load import read_properties
from strongbox.engine.settings import CommonSettings
from strongbox.pki import certificate_profiles
from strongbox.protocol import kafka_api
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import make_tls_client_context, open_transport
from strongbox.roles.clients import client_bundle
from strongbox.roles.clients.standalone.oauth import authenticate_with_token
from strongbox.roles.kafka.files import render_server_properties
from strongbox.roles.kafka.layout import BrokerHost, BrokerLayout, ListenerStores
from strongbox.roles.kafka.supported_releases import KafkaRelease
from strongbox.wiring.shared_role_inputs import build_oauth_client_config
from tests.machine.conftest import free_ports
from tests.support.execution.speed import HANGS_S, JAVA
from tests.support.local.access import NAME, Java, Ours, run_check, stored
from tests.support.local.keycloak import Keycloak
from tests.support.local.software import jars
from tests.support.oidc.identity_provider import Provider
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster, with_anchor
from tests.support.roles.clients.oauth import log_in
from tests.support.roles.kafka.files import file, host

STAFF = {
    "auth": "oidc",
    "applications": {"billing": "9c1e", "reports": ["77aa", "77ab"]},
    "people": ["example.com"],
}
PEOPLE = {"person_claim": "preferred_username", "person_client": "kafka-shell"}
# Replaces all but the OIDC settings: a combined broker and controller, with a plaintext listener.
_ALONE = """
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listeners=CONTROLLER://127.0.0.1:{controller},INTERNAL://127.0.0.1:{internal},{bound}
advertised.listeners=INTERNAL://127.0.0.1:{internal},{advertised}
listener.security.protocol.map=CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,{protocols}
inter.broker.listener.name=INTERNAL
log.dirs={folder}/data
# A stall must not fence the only broker.
broker.session.timeout.ms=600000
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:broker@cluster;User:admin@operators
allow.everyone.if.no.acl.found=false
"""


@dataclass(frozen=True)
class Running:
    node: BrokerHost
    authorities: Any
    provider: Any  # a Provider or a Keycloak
    ports: dict[str, int]
    log: Path
    list: Path
    release: KafkaRelease
    listener: str = "STAFF"

    def read_task(self, name: str) -> str:
        """Return what the broker reports of a background task."""
        file = self.log.parent / "run0" / f"task-{name}"
        return file.read_text() if file.exists() else ""

    @property
    def port(self) -> int:
        return self.ports[self.listener.lower()]

    def bundle(self, parent: Path, name: str) -> Path:
        """Write a bundle for the listener STAFF, with billing's secret."""
        authorities, keyring = self.authorities
        now = datetime.datetime.now(datetime.UTC)
        issuer = client_bundle.ClientCertIssuer(
            with_anchor(authorities, parent / "ca/cluster"), keyring, YEAR, now
        )
        (entrance,) = (it for it in self.node.settings.client_listeners if it.name == self.listener)
        client = client_bundle.BundleClient(
            name, listener=self.listener, login=build_oauth_client_config(entrance, name)
        )
        servers = [f"{NAME}:{self.port}"]
        folder = client_bundle.create_bundle(parent, client, issuer, bootstrap=servers).folder
        for path in folder.glob("*.properties") if name == "billing" else ():
            secret = self.provider.secret("9c1e")
            path.write_text(path.read_text().replace("YOUR-SECRET", secret))
        return folder

    def is_let_in(self, token: str) -> bool:
        """Return whether the broker accepts the token, and then answers a request."""
        with (
            suppress(OSError, ProtocolError),
            open_transport(NAME, self.port, make_tls_client_context(), HANGS_S) as send,
        ):
            authenticate_with_token(send, token)
            send(kafka_api.metadata_request([]))
            return True
        return False


@pytest.fixture(scope="module", params=[KAFKA_3, KAFKA_4], ids=lambda release: release.version)
def libs(request: pytest.FixtureRequest) -> Path:
    return jars(request.param)


@contextmanager
def started(
    folder: Path,
    ours: Ours,
    provider: Provider | Keycloak,
    listeners: dict[str, Any] | None = None,
    overrides: str = "",
) -> Iterator[Running]:
    """Run a broker that accepts the provider's tokens on *listeners*, by default on STAFF.

    :param overrides: lines that are appended to its properties.
    """
    declared = provider.declared(**PEOPLE) | {"application_proof": provider.application_proof}
    listeners = listeners or {"STAFF": {**STAFF, "provider": declared}}
    names = ("controller", "internal", *map(str.lower, listeners))
    ports = dict(zip(names, free_ports(len(names)), strict=True))
    listeners = {name: item | {"port": ports[name.lower()]} for name, item in listeners.items()}
    bound = ",".join(f"{name}://127.0.0.1:{item['port']}" for name, item in listeners.items())
    addresses = {
        "bound": bound,
        "advertised": bound.replace("127.0.0.1", NAME),
        "protocols": ",".join(f"{name}:SASL_SSL" for name in listeners),
    }
    of = make_cluster(datetime.datetime.now(datetime.UTC))
    tls = BrokerLayout(str(folder)).tls
    Path(tls).mkdir(parents=True)
    store = stored(f"{tls}/staff", certificate_profiles.broker_client_listener(CLUSTER, NAME), of)
    common = CommonSettings(cluster=CLUSTER, hostname=NAME)
    node = replace(
        host(
            ListenerStores(store, store, dict.fromkeys(listeners, store)),
            common.model_copy(update={"base_dir": str(folder)}),
            kafka_listeners=listeners,
        ),
        read_ca_file=lambda _: [provider.root],
    )
    listed = folder / "applications"
    listed.write_bytes(file(node, "applications").content)
    text = render_server_properties(node).decode().replace(node.principal_mapping_path, str(listed))
    added = "|".join(names[2:])
    own = re.findall(rf"(?m)^(?:listener\.name\.(?:{added})|strongbox\.applications).*\n", text)
    config = folder / "server.properties"
    with Java(folder, ours) as java:
        option = re.search(
            r"-Dorg\S+allowed.urls=\S+", file(node, "kafka.service").content.decode()
        )
        assert option
        java.command.insert(1, option[0])
        config.write_text(_ALONE.format(folder=folder, **ports, **addresses) + "".join(own))
        subprocess.run(
            [*java.command, "kafka.tools.StorageTool", "format", "-c", config,
             "--cluster-id", "Xnp9gRwgQhWlzsSPDJ0ZNQ"], check=True,
        )  # fmt: skip
        java.kafka(config, config.read_text() + overrides)
        yield Running(node, of, provider, ports, java.log, listed, ours.release)


_LIST = "org.apache.kafka.tools.TopicCommand"


def list_topics_with_java(broker: Running, libs: Path, folder: Path) -> None:
    server = f"{NAME}:{broker.port}"
    java = folder / "client.properties"
    option = re.search(r"-D\S+", java.read_text())
    assert option
    result = subprocess.run(
        [*JAVA, option[0], "-cp", f"{libs}/*", _LIST, "--list", "--bootstrap-server", server,
         "--command-config", java], capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert (result.returncode, "Error" in result.stderr) == (0, False), result.stderr


def assert_application_bundle_authenticates(broker: Running, libs: Path, tmp_path: Path) -> None:
    folder = broker.bundle(tmp_path, "billing")
    settings = read_properties(folder / "librdkafka.properties")
    AdminClient(settings).list_topics(timeout=HANGS_S)
    list_topics_with_java(broker, libs, folder)
    checked = run_check("-I", folder / "check.py")
    assert (checked.returncode, checked.stdout.count("\nok ")) == (0, 2), checked.stdout


def assert_clients_authenticate_after_login(broker: Running, libs: Path, tmp_path: Path) -> None:
    """Assert that Java, check.py and librdkafka connect from the shell that login.py starts."""
    folder, server = broker.bundle(tmp_path, "example.com"), f"{NAME}:{broker.ports['staff']}"
    java = f"{' '.join(JAVA)} $KAFKA_OPTS -cp '{libs}/*' {_LIST} --list --bootstrap-server {server}"
    script = (
        f"{java} --command-config $KAFKA_LOGIN/client.properties && "
        f"{sys.executable} {folder}/check.py $KAFKA_LOGIN/librdkafka.properties && "
        f"{sys.executable} -c '{_LIBRDKAFKA}' $KCAT_CONFIG"
    )
    result = log_in(folder, broker.provider, "sh", "-c", script)
    assert (result.returncode, "FAIL" in result.stdout) == (0, False), result


_LIBRDKAFKA = """
import sys
from confluent_kafka.admin import AdminClient
lines = [line.strip() for line in open(sys.argv[1]) if not line.startswith("#")]
AdminClient(dict(line.split("=", 1) for line in lines)).list_topics(timeout=600)
"""
