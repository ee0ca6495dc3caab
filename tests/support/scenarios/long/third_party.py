"""Other vendors' clients, database and scraper, which run in the lab's network."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import subprocess
import tarfile
from contextlib import contextmanager
from uuid import uuid4

from lab import network
from lab.state import PROJECT
from tests.support.execution import conda_forge
from tests.support.execution.speed import until
from tests.support.monitoring import prometheus

GO_CLIENTS = ("franz-go", "sarama", "confluent")
KAFKAJS = "kafkajs@2.2.4"
_SOURCES = PROJECT / "tests/data/clients"


def _install_from_conda(cluster, *packages):
    """Install the packages among the labs' downloads, once. Return the folder of their programs."""
    prefix = cluster.lab.archives / "-".join(packages).replace("=", "-")
    if not (prefix / "complete").exists():
        shutil.rmtree(prefix, ignore_errors=True)
        conda_forge.install(prefix, *packages)
        (prefix / "complete").touch()
    return prefix / "bin"


def build_clients(cluster):
    """Return the command of each client library."""
    programs = _install_from_conda(cluster, "go-nocgo=1.26", "nodejs=24")
    folder = shutil.copytree(_SOURCES, cluster.lab.folder / "programs", dirs_exist_ok=True)
    # Confluent's client links librdkafka.
    more = {"PATH": f"{programs}:{os.environ['PATH']}", "CGO_ENABLED": "1", "CC": "gcc"}
    script = f"go build -o clients . && npm install --prefix . --ignore-scripts --silent {KAFKAJS}"
    subprocess.run(["sh", "-c", script], cwd=folder, env=os.environ | more, check=True)
    commands = {name: (f"{folder}/clients", name) for name in GO_CLIENTS}
    return commands | {"kafkajs": (f"{programs}/node", f"{folder}/main.js")}


def send_and_read(cluster, command, principal, topic):
    """Send a record with the principal's bundle, and read the topic in a new consumer group."""
    bundle, unique = cluster.lab.clients / principal, uuid4().hex
    return cluster.within(*command, str(bundle), topic, f"{topic}-{unique}", unique)


def pack_debezium(cluster):
    """Return the declaration of the plugin with Debezium's MySQL connector."""
    jars, archive = cluster.lab.folder / "debezium", cluster.lab.folder / "debezium.tar"
    subprocess.run(
        ["mvn", "-q", "-B", "--strict-checksums", "-f", PROJECT / "tests/data/debezium-mysql.xml",
         "dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={jars}"],
        check=True,
    )  # fmt: skip
    with tarfile.open(archive, "w") as packed:
        packed.add(jars, jars.name)
    digest = hashlib.sha512(archive.read_bytes()).hexdigest()
    return {"archive": str(archive), "archive_sha512": digest}


@contextmanager
def _running(cluster, *command, is_ready):
    with subprocess.Popen([*network.inside_with_names(cluster.lab), *command]) as process:
        try:
            until(lambda: process.poll() is not None or is_ready(), command[0], 1)
            assert process.poll() is None
            yield
        finally:
            process.terminate()


@contextmanager
def mysql(cluster):
    """Run an empty MySQL server on the lab's bridge. Yield a function that runs statements."""
    programs = _install_from_conda(cluster, "mysql-server=9", "mysql-client=9")
    data = cluster.lab.folder / uuid4().hex
    server = (f"{programs}/mysqld", "--no-defaults", "--user=root", f"--datadir={data}")
    subprocess.run([*server, "--initialize-insecure"], check=True)
    # A socket's path must be short, so it is not in the clone.
    socket = f"--socket=/run/{cluster.lab.namespace}.mysql"
    client = (f"{programs}/mysql", "--no-defaults", socket, "--execute")

    def execute(statements):
        subprocess.run([*client, statements], check=True)

    with _running(
        cluster, *server, socket, f"--bind-address={cluster.lab.gateway.ip}", "--mysqlx=off",
        is_ready=lambda: cluster.run(*client, "select 1").returncode == 0,
    ):  # fmt: skip
        yield execute


@contextmanager
def victoria_metrics(cluster, config):
    """Scrape with Debian's VictoriaMetrics. Yield a function that returns a query's labels."""
    folder, address = cluster.lab.folder / uuid4().hex, "127.0.0.1:8428"
    folder.mkdir()
    programs = prometheus.unpack_packages("victoria-metrics", folder)

    def query(expression):
        url = f"http://{address}/api/v1/query"
        found = cluster.within("curl", "-sS", "--data-urlencode", f"query={expression}", url)
        return [it["metric"] for it in json.loads(found.stdout)["data"]["result"]]

    with _running(
        cluster, f"{programs}/victoria-metrics", f"-httpListenAddr={address}",
        f"-storageDataPath={folder}/data", "-search.latencyOffset=1s", "-enableTCP6",
        f"-promscrape.config={config}", "-promscrape.config.strictParse=false",
        is_ready=lambda: cluster.within("curl", "-sf", f"http://{address}/health").stdout,
    ):  # fmt: skip
        yield query
