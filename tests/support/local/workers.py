"""A Kafka Connect worker with strongbox's classes, on this machine."""

from __future__ import annotations

import datetime
import http.client
import json
import os
import shutil
import signal
import ssl
import subprocess
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from strongbox.pki import certificate_profiles, keystores
from strongbox.pki.certificate_profiles import LeafSpec
from strongbox.roles.connect.rest_access import RestAccessList
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.roles.redaction.settings import RedactionSettings
from tests.machine.conftest import free_ports
from tests.support.execution.speed import JAVA, until
from tests.support.local.software import compiled
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster

HOST = "localhost"
DATA = Path(__file__).parents[2] / "data"
NUMBERS, QUOTES = "strongbox.lab.Numbers", "strongbox.lab.Quotes"
SHOWN = {
    "operator": certificate_profiles.operator(CLUSTER, "ann"),
    "viewer": certificate_profiles.operator(CLUSTER, "monitor"),
    "unlisted": certificate_profiles.operator(CLUSTER, "bob"),
    "application": certificate_profiles.client(CLUSTER, "billing"),
    "prometheus": certificate_profiles.prometheus(CLUSTER),
    "worker": certificate_profiles.worker(CLUSTER, "connect2.test", ()),
}
OPERATORS = RestAccessList(["ann@operators"], ["monitor@operators"])


def of_worker() -> LeafSpec:
    return replace(certificate_profiles.controller(CLUSTER, HOST), unit="workers")


@dataclass(frozen=True)
class Worker:
    """A running worker.

    :ivar folder: contains ``log``, ``tls``, ``secrets`` and ``plugins``.
    """

    folder: Path
    port: int
    authorities: Any

    @property
    def tls(self) -> Path:
        return self.folder / "tls"

    def allow(self, operators: RestAccessList) -> None:
        """Write the access list of the REST API, as a run does."""
        for file in operators.render_access_files():
            (self.folder / "config" / Path(file.path).name).write_bytes(file.content)

    def own_stores(self, connector: str) -> dict[str, str]:
        """Return the keystore overrides that every connector must set.

        The broker has no TLS, so the files need not exist.
        """
        return {
            f"{client}.override.ssl.keystore.location": f"{self.tls}/connector-{connector}.pem"
            for client in ("producer", "consumer", "admin")
        }

    @property
    def events(self) -> list[dict[str, Any]]:
        """The audit events of REST requests."""
        files = sorted((self.folder / "audit").glob("*.jsonl"))
        lines = [line for file in files for line in file.read_text().split("\n")[:-1]]
        return [event for event in map(json.loads, lines) if "api" in event]

    def identity(self, spec: LeafSpec) -> certificate_profiles.IssuedLeaf:
        authorities, keyring = self.authorities
        now = datetime.datetime.now(datetime.UTC)
        return keyring.issue_certificate(
            spec, authorities.get_host_cert_issuer(spec.ca_name, now), YEAR, now
        )

    def rest_store(self) -> None:
        """Writes a new certificate for the REST port, as a run does."""
        password = self.tls / "rest.password"
        if not password.exists():
            password.write_text(keystores.generate_store_password())
        authorities, _ = self.authorities
        now = datetime.datetime.now(datetime.UTC)
        trusted = authorities.trusted_certificates(certificate_profiles.CaName.CLUSTER, now)
        secret = password.read_text()
        written = {
            "rest-trust.p12": keystores.encode_pkcs12_truststore(trusted, secret),
            "rest.p12": keystores.encode_pkcs12_keystore(self.identity(of_worker()), secret),
        }
        for name, content in written.items():
            (self.tls / "new").write_bytes(content)
            (self.tls / "new").replace(self.tls / name)

    def context(self, who: str) -> ssl.SSLContext:
        """Return a client context that presents the certificate `SHOWN[who]`, if there is one."""
        trusted = self.authorities[0].trusted_certificates(
            certificate_profiles.CaName.CLUSTER, datetime.datetime.now(datetime.UTC)
        )
        made = ssl.create_default_context(
            cadata=keystores.encode_pem_certificates(trusted).decode()
        )
        if who in SHOWN:
            file = self.folder / f"{who}.pem"
            if not file.exists():
                file.write_bytes(keystores.encode_pem_keystore(self.identity(SHOWN[who])))
            made.load_cert_chain(file)
        return made

    def ask(
        self,
        path: str,
        method: str = "GET",
        body: object = None,
        who: str = "operator",
        headers: dict[str, str] | None = None,
    ) -> tuple[int, Any]:
        """Return the status and body of a request. *body* is sent as JSON, unless it is bytes."""
        connection = http.client.HTTPSConnection(
            HOST, self.port, context=self.context(who), timeout=120
        )
        try:
            sent = body if body is None or isinstance(body, bytes) else json.dumps(body)
            headers = {"Content-Type": "application/json", **(headers or {})}
            connection.request(method, path, sent, headers)
            answer = connection.getresponse()
            content = answer.read()
            return answer.status, json.loads(content) if content.startswith(
                (b"{", b"[")
            ) else content
        finally:
            connection.close()

    @property
    def log_tail(self) -> str:
        files = (self.folder / name for name in ("console", "log"))
        return "".join(file.read_text()[-5000:] for file in files if file.exists())

    def forget(self) -> None:
        """Force a full garbage collection, by having the JVM print a class histogram."""
        os.kill(int((self.folder / "pid").read_text()), signal.SIGQUIT)
        until(lambda: "#instances" in (self.folder / "console").read_text(), "the count")

    @property
    def is_ready(self) -> bool:
        with suppress(OSError):
            return self.ask("/connectors")[0] == 200
        return False

    @property
    def shown(self) -> int:
        """The serial number of the certificate that the REST port presents."""
        shown = ssl.get_server_certificate((HOST, self.port))
        return keystores.parse_pem_certificates(shown.encode())[0].serial_number


def sources(libs: Path, folder: Path) -> None:
    """Compile the test connector `NUMBERS` into a plugin in *folder*."""
    _build_plugin(libs, folder, NUMBERS, "source.SourceConnector")


def _build_plugin(libs: Path, folder: Path, connector: str, kind: str) -> None:
    simple_name = connector.rpartition(".")[2]
    folder.mkdir(parents=True)
    found = (jar for name in ("connect-api", "kafka-clients") for jar in libs.glob(f"{name}-*.jar"))
    jars = ":".join(map(str, found))
    java = [*JAVA, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-cp", jars]
    subprocess.run([*java, "-d", folder / "classes", DATA / f"{simple_name}.java"], check=True)
    with zipfile.ZipFile(folder / f"{simple_name.lower()}.jar", "w") as jar:
        for item in (folder / "classes").rglob("*.class"):
            jar.write(item, item.relative_to(folder / "classes"))
        jar.writestr(f"META-INF/services/org.apache.kafka.connect.{kind}", connector)
    shutil.rmtree(folder / "classes")


def ours(libs: Path, folder: Path) -> list[str]:
    """Compile a worker's classes, and return the JVM options that load them and log to ``log``."""
    redactor = Redactor(load_redaction_rules(), 1 if [*libs.glob("reload4j-*")] else 2, worker=True)
    log, config = (
        redactor.make_log4j_config("kafka-connect", RedactionSettings()),
        folder / "log4j.properties",
    )
    lines = f"{log.logger('', 'INFO', 'file')}\n{log.appender('file', str(folder / 'log'))}\n"
    config.write_text(lines.replace("/run/strongbox-kafka-connect", str(folder)))
    (folder / "started-with").touch()
    sources(libs, folder / "plugins/numbers")
    _build_plugin(libs, folder / "plugins/quotes", QUOTES, "sink.SinkConnector")
    # Kafka's jars come first, so that the classes patched for brokers do not override them.
    classpath = f"{libs}/*:{redactor.directory.replace('/opt', compiled(redactor, libs))}"
    return [*log.option(str(config)).split(), "-cp", classpath]


@contextmanager
def working(
    libs: Path, folder: Path, broker: str, overrides: str = "", java: str = JAVA[0]
) -> Iterator[Worker]:
    """Run a worker until the block ends.

    :param broker: the address of a broker, without TLS unless *overrides* configure it.
    :param overrides: lines that are appended to its properties.
    """
    (port,) = free_ports(1)
    for part in ("tls", "secrets", "plugins", "run", "config", "audit"):
        (folder / part).mkdir(exist_ok=True)
    options = ours(libs, folder)
    worker = Worker(folder, port, make_cluster(datetime.datetime.now(datetime.UTC)))
    worker.rest_store()
    worker.allow(OPERATORS)
    settings = folder / "worker.properties"
    settings.write_text(_PROPERTIES.format(broker=broker, port=port, folder=folder) + overrides)
    with (folder / "console").open("wb") as output_file:
        process = subprocess.Popen(
            [java, *JAVA[1:], "-Xmx512m", "-XX:+PrintClassHistogram",
             "-Dorg.apache.kafka.automatic.config.providers=none", *options,
             "org.apache.kafka.connect.cli.ConnectDistributed", str(settings)],
            stdout=output_file, stderr=output_file,
            env=os.environ | {"RUNTIME_DIRECTORY": str(folder / "run")},
        )  # fmt: skip

    (folder / "pid").write_text(str(process.pid))

    def ready() -> bool:
        assert process.poll() is None, worker.log_tail
        return worker.is_ready

    try:
        until(ready, "the worker")
        yield worker
    finally:
        process.kill()
        process.wait()


_PROPERTIES = """\
bootstrap.servers={broker}
group.id=workers-payments
config.storage.topic=workers-payments-configs
offset.storage.topic=workers-payments-offsets
status.storage.topic=workers-payments-status
config.storage.replication.factor=1
offset.storage.replication.factor=1
offset.storage.partitions=1
status.storage.replication.factor=1
status.storage.partitions=1
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
exactly.once.source.support=enabled
scheduled.rebalance.max.delay.ms=0
connector.client.config.override.policy=strongbox.OwnIdentity
interceptor.classes=strongbox.ErrorFilter
producer.interceptor.classes=strongbox.ErrorFilter
plugin.path={folder}/plugins
listeners=https://127.0.0.1:{port}
rest.advertised.host.name=localhost
rest.advertised.port={port}
rest.advertised.listener=https
admin.listeners=
rest.extension.classes=strongbox.RestGate
strongbox.operators={folder}/config/operators
strongbox.secrets={folder}/secrets
strongbox.audit={folder}/audit
strongbox.audit.host=localhost
strongbox.audit.period.s=900
strongbox.audit.most=100000000
metric.reporters=strongbox.WorkerMetrics
strongbox.metrics={folder}/kafka.prom
listeners.https.ssl.client.auth=required
listeners.https.ssl.protocol=TLSv1.3
listeners.https.ssl.enabled.protocols=TLSv1.3
listeners.https.ssl.keystore.type=PKCS12
listeners.https.ssl.keystore.location={folder}/tls/rest.p12
listeners.https.ssl.keystore.password=${{dir:{folder}/tls:rest.password}}
listeners.https.ssl.key.password=${{dir:{folder}/tls:rest.password}}
listeners.https.ssl.truststore.type=PKCS12
listeners.https.ssl.truststore.location={folder}/tls/rest-trust.p12
listeners.https.ssl.truststore.password=${{dir:{folder}/tls:rest.password}}
config.providers=dir
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.dir.param.allowed.paths={folder}/secrets,{folder}/tls
ssl.keystore.location={folder}/tls/kafka.pem
ssl.truststore.location={folder}/tls/kafka-trust.pem
"""
