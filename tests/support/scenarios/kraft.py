"""The applications, the connector and the observations of the KRaft scenario."""

from __future__ import annotations

import hashlib
import itertools
import json
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from lab import network
from lab.dist.__main__ import KAFKA_4, unpack
from lab.state import GATEWAY
from strongbox.pki import keystores
from tests.support.clients.refused_connections import exporter_name
from tests.support.cluster.run_results import nothing_lost
from tests.support.execution.speed import until
from tests.support.local import workers
from tests.support.oidc.identity_provider import Provider
from tests.support.pki.tls import canary

SCRAM_PORT, OIDC_PORT, REST_PORT = 9095, 9098, 8083
_PORTS = {
    "kafka": (9093, 9094, SCRAM_PORT, OIDC_PORT),
    "kafka-controller": (9096,),
    "kafka-connect": (REST_PORT,),
}
# kafka-cli would start a JVM for each of these.
_ADMIN = """
import json, sys
from pathlib import Path
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from lab.load import read_properties
client, topic = AdminClient(read_properties(Path(sys.argv[1]))), sys.argv[2]
"""
_CREATE = """
replicas = json.loads(sys.argv[3])
client.create_topics([NewTopic(topic, len(replicas), replica_assignment=replicas)])[topic].result()
"""
_CONFIGS = """
for resource in (("topic", topic), *(("broker", number) for number in "123")):
    (configs,) = client.describe_configs([ConfigResource(*resource)]).values()
    print(*(name for name, entry in configs.result().items() if not entry.is_default))
"""


def client(cluster, name):
    """Return the cluster as the client with that bundle uses it."""
    return replace(cluster, client=cluster.lab.clients / name / "librdkafka.properties")


def issue(cluster, name, *options):
    """Issue a bundle, or renew it if the step is repeated."""
    verb = "renew" if (cluster.lab.clients / name).exists() else "issue"
    cluster.strongbox("clients", verb, name, "--out", str(cluster.lab.clients), *options)


def declare_more(cluster, **settings):
    """Add entries to settings that are mappings."""
    declared = cluster.state["declared"]["all"]
    cluster.declare(**{name: declared[name] | more for name, more in settings.items()})


def exchange(cluster, name, topic, messages, partitions=1):
    """Produce and consume as that client, with only the ACLs that it has."""
    options = ("--topic", topic, "--messages", str(messages), "--partitions", str(partitions))
    result = cluster.run(*client(cluster, name).load(*options, admin=False))
    assert result.stdout, result.stderr
    nothing_lost(json.loads(result.stdout))


def new_secret(cluster, name):
    """Write a password, and return its path in the cluster folder."""
    file = cluster.folder / "secrets" / name
    file.parent.mkdir(0o700, exist_ok=True)
    file.touch(0o600)
    file.write_text(canary())
    return f"secrets/{name}"


def build_plugin(cluster):
    """Compile the connector that counts, and return its path in the cluster folder."""
    with TemporaryDirectory() as name:
        folder = Path(name)
        workers.sources(unpack(folder, KAFKA_4), folder / "plugin")
        content = (folder / "plugin/numbers.jar").read_bytes()
    jar = cluster.folder / "dist/numbers.jar"
    jar.parent.mkdir(exist_ok=True)
    jar.write_bytes(content)
    jar.with_suffix(".jar.sha512").write_text(hashlib.sha512(content).hexdigest())
    return "dist/numbers.jar"


@contextmanager
def identity_provider(cluster):
    """Run an OIDC provider in the lab's network during the block."""
    with ThreadPoolExecutor(1, initializer=network.enter, initargs=(cluster.lab,)) as in_lab:
        provider = in_lab.submit(Provider, cluster.lab.folder, GATEWAY).result()
        in_lab.submit(provider.start).result()
    try:
        yield provider
    finally:
        provider.stop()


def set_client_secret(cluster, name, secret):
    file = client(cluster, name).client
    file.write_text(re.sub(r"(?m)^(.*client\.secret=).*", rf"\g<1>{secret}", file.read_text()))


def topics(cluster, name="admin"):
    """Return the partitions of each topic that the client may see."""
    listed = json.loads(client(cluster, name).kcat("-L", "-J", "-m", "300"))
    return {item["topic"]: item["partitions"] for item in listed["topics"]}


def in_sync_replicas(cluster, topic):
    partitions = sorted(topics(cluster).get(topic, []), key=lambda it: it["partition"])
    return [{it["id"] for it in partition["isrs"]} for partition in partitions]


def records(cluster, topic):
    """Return the topic's committed records."""
    return client(cluster, "admin").kcat("-C", "-e", "-t", topic).split()


def assert_connector_continues(cluster):
    """Wait for a new record. The topic must then have each number once, in order."""
    before = len(records(cluster, "numbers"))
    attempts = itertools.count(1)

    def has_new_record():
        if next(attempts) % 30 == 0:  # Connect does not restart a failed task
            listed = cluster.python("-m", "strongbox", "connectors")
            print(listed.stdout, listed.stderr)
            assert "failed" not in listed.stdout, listed.stdout
        return len(records(cluster, "numbers")) > before

    until(has_new_record, "the connector's next record", 1)
    numbers = [*map(int, records(cluster, "numbers"))]
    assert numbers == [*range(1, len(numbers) + 1)]


def create_topic(cluster, topic, replicas):
    """:param replicas: the broker IDs of each partition."""
    _administer(cluster, _CREATE, topic, json.dumps(replicas))


def create_on_first_broker(cluster, topic, partitions):
    create_topic(cluster, topic, [[1]] * partitions)


def throttles(cluster, topic):
    """Return the replication throttles that are set for the topic or a broker."""
    return [name for name in _administer(cluster, _CONFIGS, topic).split() if "throttled" in name]


def _administer(cluster, script, *arguments):
    properties = str(client(cluster, "admin").client)
    result = cluster.within(sys.executable, "-c", _ADMIN + script, properties, *arguments)
    assert result.returncode == 0, result.stderr
    return result.stdout


def wait_until_healthy(cluster):
    def is_healthy():
        result = cluster.python("-m", "strongbox", "status")
        print(result.stdout, result.stderr)
        return result.returncode == 0 and "fix:" not in result.stdout

    until(is_healthy, "a healthy cluster", 3)


def processes(cluster):
    """Like `Cluster.pids`, with the workers."""
    units = " ".join(_PORTS)
    return cluster.everywhere(f"systemctl show -p MainPID,ExecMainStartTimestampMonotonic {units}")


def last_downtime(cluster, host):
    """Return when the broker last stopped and started, by the clock that all containers share."""
    show = "systemctl show -P Active{}TimestampMonotonic kafka"
    return [int(cluster.ssh(host, show.format(event))) for event in ("Exit", "Enter")]


def trusted_cas(cluster):
    """Return the subjects in the brokers' and controllers' truststores."""
    hosts = cluster.brokers + cluster.controllers
    stores = cluster.everywhere("cat /srv/strongbox/*/tls/*-trust.pem", hosts).values()
    return {it.subject for it in keystores.parse_pem_certificates("".join(stores).encode())}


def served_serials(cluster):
    """Return the serial number of the certificate that each host and port presents."""
    script = "openssl s_client -connect {}.lab.test:{} 2>/dev/null | openssl x509 -noout -serial"
    return {
        (host, port): cluster.ssh(host, script.format(host, port))
        for host in cluster.hosts
        for port in (*_PORTS[cluster.service(host)], 9100)
    }


def rest_status(cluster, name):
    """Return the worker's HTTP status for a client or bundle folder; 000 without a connection."""
    clients = cluster.lab.clients
    return cluster.within(
        "curl", "-sS", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}",
        "--cert", str(clients / name / "keystore.pem"),
        "--cacert", str(clients / "admin/truststore.pem"),
        f"https://connect1.lab.test:{REST_PORT}/connectors",
    ).stdout  # fmt: skip


def audited(cluster, topic):
    """Return the principal and operation of each audit event about the topic."""
    events = map(json.loads, cluster.strongbox("audit", "--what", topic, "--json").splitlines())
    return {(it["actor"]["user"]["name"], it["api"]["operation"]) for it in events if "api" in it}


def samples(cluster, metric, *labels):
    """Scrape all hosts with Prometheus's certificate, and return the matching values."""
    bundle, lines = cluster.folder / "metrics/lab", []
    for host in cluster.hosts:
        target = f"{exporter_name(host)}:9100"
        result = cluster.within(
            "curl", "-fsS", "--noproxy", "*", "--resolve", f"{target}:{cluster.address(host)}",
            "--cert", str(bundle / "identity.pem"), "--cacert", str(bundle / "trusted.pem"),
            f"https://{target}/metrics",
        )  # fmt: skip
        assert result.returncode == 0, result.stderr
        lines += [line for line in result.stdout.splitlines() if line.startswith(metric + "{")]
    return {float(line.split()[-1]) for line in lines if all(it in line for it in labels)}
