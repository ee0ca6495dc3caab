"""A second cluster and a dedicated MirrorMaker 2, as processes in the lab's network.

The cluster `standby` has a folder and CAs, but no host: its broker runs on this machine.
"""

import datetime
import json
import subprocess
import sys
from contextlib import contextmanager

from lab import network
from lab.dist.__main__ import KAFKA_3, KAFKA_4
from lab.state import GATEWAY
from strongbox.pki import certificate_profiles, cluster_cas, keystores
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.workflows.new import folder_template
from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.execution.speed import JAVA
from tests.support.local.software import jars
from tests.support.pki.tls import canary

#: The standby cluster's own topic.
TOPIC = "refunds"
_HOST = "standby.lab.test"
#: kcat's options for the standby broker's plaintext listener. MirrorMaker uses mTLS.
STANDBY = ("-b", f"{GATEWAY}:9292")
_BROKER = f"""\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{GATEWAY}:9290
controller.listener.names=CONTROLLER
listeners=CONTROLLER://{GATEWAY}:9290,PLAINTEXT://{GATEWAY}:9292,SSL://{_HOST}:9094
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL
ssl.client.auth=required
ssl.keystore.type=PEM
ssl.keystore.location=keystore.pem
ssl.truststore.type=PEM
ssl.truststore.location=truststore.pem
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=8388608
log.dirs=data
"""
_LOG4J = """\
log4j.rootLogger=WARN,out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.SimpleLayout
"""


def _folder(cluster):
    return cluster.lab.folder / "standby"


def _inventory(cluster):
    return _folder(cluster) / "inventories/standby.py"


def create_standby(cluster):
    """Write the cluster's folder and CAs, and its broker's stores."""
    folder, passphrase = _folder(cluster), canary()
    folder_template.write(folder, "premises")
    (folder / "passphrase").touch(0o600)
    (folder / "passphrase").write_text(passphrase)
    settings = {
        "common_cluster": "standby",
        "common_hostname": _HOST,
        "common_addresses": [GATEWAY],
        "controller_id": 1001,
        "kafka_archive": str(cluster.lab.archives / KAFKA_4.archive),
        "kafka_broker_id": 1,
        "kafka_default_replication_factor": 1,
        "kafka_min_insync_replicas": 1,
        "volumes_unencrypted": True,
        "tls_ca_dir": str(folder / "ca"),
        "tls_passphrase_file": str(folder / "passphrase"),
        "access_topics": {TOPIC: {}},
    }
    _inventory(cluster).write_text(f"controllers = brokers = {[(_HOST, settings)]!r}\n")
    cluster.strongbox("ca", "init", "-i", str(_inventory(cluster)))

    now = datetime.datetime.now(datetime.UTC)
    cas = cluster_cas.load_cluster_cas(folder / "ca", "standby")
    spec = certificate_profiles.broker_client_listener("standby", _HOST, [GATEWAY])
    leaf = cluster_cas.CaKeyring(lambda: Passphrase(passphrase)).issue_certificate(
        spec, cas.get_host_cert_issuer(spec.ca_name, now), datetime.timedelta(1), now
    )
    trusted = cas.trusted_certificates(spec.ca_name, now)
    (folder / "keystore.pem").write_bytes(keystores.encode_pem_keystore(leaf))
    (folder / "truststore.pem").write_bytes(keystores.encode_pem_certificates(trusted))
    with cluster.lab.etc_hosts.open("a") as names:
        names.write(f"{GATEWAY} {_HOST}\n")


def _java(cluster, release, *arguments):
    inside = network.inside_with_names(cluster.lab)
    return [*inside, *JAVA, "-Xmx512m", "-cp", f"{jars(release)}/*", *arguments]


@contextmanager
def _running(command, folder):
    with subprocess.Popen(command, cwd=folder) as process:
        try:
            yield process
        finally:
            process.kill()


def standby_broker(cluster):
    folder = _folder(cluster)
    (folder / "server.properties").write_text(_BROKER)
    format_ = ("format", "-t", "c3RhbmRieS1jbHVzdGVyMQ", "-c", "server.properties")
    tool = _java(cluster, KAFKA_4, "kafka.tools.StorageTool", *format_)
    subprocess.run(tool, cwd=folder, check=True)
    return _running(_java(cluster, KAFKA_4, "kafka.Kafka", "server.properties"), folder)


def mirrormaker(cluster):
    """Run what `bin/connect-mirror-maker.sh` runs. The lab's archive of Kafka 4 lacks it."""
    (log4j := _folder(cluster) / "log4j.properties").write_text(_LOG4J)
    main = ("org.apache.kafka.connect.mirror.MirrorMaker", "mirror/mirror.properties")
    command = _java(cluster, KAFKA_3, f"-Dlog4j.configuration=file:{log4j}", *main)
    return _running(command, cluster.folder)


def run_mirror_command(cluster, *options):
    words = ("strongbox", "mirror", "-i", INVENTORY, "--to", str(_inventory(cluster)), *options)
    result = cluster.within(sys.executable, "-m", *words)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def read_records(cluster, topic, *options):
    """Return each record with its partition and offset; none if the topic does not exist yet.

    :param options: those with which kcat connects.
    """
    listed = cluster.within("kcat", *options, "-L", "-J")
    topics = [] if listed.returncode else json.loads(listed.stdout)["topics"]
    if not any(it["topic"] == topic and "error" not in it for it in topics):
        return []
    found = cluster.within("kcat", *options, "-C", "-e", "-t", topic, "-f", r"%p %o %s\n")
    return sorted(found.stdout.splitlines())
