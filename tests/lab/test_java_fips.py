"""A broker and a controller on a Java that offers only Bouncy Castle FIPS."""

import base64
import json
import secrets
import subprocess
from functools import partial
from ssl import TLSVersion

import pytest

from tests.support.clients.lab_clients import exchange, let_write
from tests.support.clients.tls_connections import ALL
from tests.support.cluster.lab_cluster import ACCESS, SITE, Cluster, lab_with
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.hosts import fips_java
from tests.support.pki.certificate_rotation import AT_ONCE, ROTATE, serials
from tests.support.scenarios import revocation
from tests.support.verification.verify_runs import VERIFY, answers

pytestmark = takes_long
HOST, FOLDER = "kafka1", "/opt/fips"
JAVA = f"{FOLDER}/java/bin/java"


def install_bouncy_castle(cluster, folder):
    """Give the host a Java runtime with the module built in, as docs/encryption.md describes."""
    fips_java.build(folder)
    fips_java.link_runtime(folder, FOLDER)
    packed = subprocess.check_output(["tar", "-cC", folder, "java", "modules"])
    unpack = f"mkdir -p {FOLDER}; base64 -d | tar -xC {FOLDER}; chmod -R 755 {FOLDER}"
    cluster.ssh(HOST, f"set -e; {unpack}", stdin=base64.b64encode(packed).decode())


def run(cluster, *words):
    result = cluster.python("-m", *map(str, words))
    assert result.returncode == 0, (result.stdout + result.stderr)[-6000:]
    return result.stdout + result.stderr


def issue(cluster, name, *options):
    """Issue or renew a bundle, and return its folder."""
    inventory, clients = cluster.lab.folder / "lab.py", cluster.lab.clients
    verb = "renew" if (clients / name).exists() else "issue"
    run(cluster, "strongbox", "clients", verb, "-i", inventory, name, "--out", clients, *options)
    return clients / name


def deploy(cluster, file, *options):
    return run(cluster, "pyinfra", cluster.lab.folder / "lab.py", file, "-y", *options)


@pytest.fixture(scope="module")
def cluster(ready, tmp_path_factory):
    cluster = Cluster(lab_beside("f"), ready=ready)
    cluster.up("--driver", "nspawn", "--hosts", "1")
    install_bouncy_castle(cluster, tmp_path_factory.mktemp("fips"))
    password = cluster.lab.folder / "password"
    password.touch(0o600)
    password.write_text(secrets.token_hex(24))
    lab_with(
        cluster.lab.folder,
        common_java=JAVA,
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
        kafka_users={"billing": {"sha512_file": str(password)}},
    )
    deploy(cluster, SITE)
    deploy(cluster, ACCESS)
    issue(cluster, "admin", "--operator")
    yield cluster
    cluster.down()


@pytest.fixture(autouse=True)
def _same_processes_with_only_the_module(cluster):
    """After each test, have the running JVMs list their providers."""
    before = cluster.pids()
    yield
    assert cluster.pids() == before
    for unit in ("kafka", "kafka-controller"):
        report = f"/run/strongbox-{unit}/providers"
        cluster.ssh(HOST, f"rm {report}")
        read = partial(cluster.ssh, HOST, f"cat {report}", check=False)
        until(read, "the list of providers")
        found = fips_java.parse_report(read())
        assert found["pid"] == {cluster.ssh(HOST, f"systemctl show -P MainPID {unit}").strip()}
        assert (found["approved-only"], found["SSLContext"]) == ({"true"}, {"BCJSSE"})
        for service in fips_java.KEYED_SERVICES:
            assert found[service] == {"BCFIPS"}, (unit, service)


def list_topics_from_java(cluster, bundle, edit=str):
    """Return the output of Kafka's own client, on that Java, with a bundle's settings."""
    for name in ("client.properties", "truststore.pem"):
        script = f"umask 077; mkdir -p {bundle}; cat >{bundle / name}"
        cluster.ssh(HOST, script, stdin=edit((bundle / name).read_text()))
    tool = "org.apache.kafka.tools.TopicCommand --list"
    server = f"--bootstrap-server $(hostname -f):9095 --command-config {bundle}/client.properties"
    java = f'{JAVA} -cp "$(echo /opt/strongbox/dist/*/libs)/*"'
    return cluster.ssh(HOST, f"{java} {tool} {server} 2>&1; echo exit code $?")


def test_mutual_tls_serves_librdkafka_and_java(cluster):
    exchange(cluster, "mutual", "hello", issue(cluster, "demo"))
    assert "hello" in cluster.kafka(
        "console-consumer", "--topic", "mutual", "--from-beginning", "--max-messages", "1"
    )


def test_scram_serves_librdkafka_and_java_with_the_right_password_only(cluster):
    bundle = issue(cluster, "billing", "--listener", "PARTNERS")
    exchange(cluster, "salted", "hello", let_write(bundle))
    output = list_topics_from_java(cluster, bundle)
    assert "\nsalted\n" in output and "exit code 0" in output, output
    password = (cluster.lab.folder / "password").read_text()
    output = list_topics_from_java(cluster, bundle, lambda it: it.replace(password, "0" * 48))
    assert "invalid credentials" in output and "exit code 1" in output, output


def test_renewed_certificates_are_served_without_a_restart(cluster):
    before = serials(cluster)
    deploy(cluster, ROTATE, "--data", "rotate=leaf", *AT_ONCE)
    after = serials(cluster)
    assert all(after[port] and after[port] != before[port] for port in before), (before, after)
    exchange(cluster, "renewed", "hello")


def test_revoked_certificate_is_refused_on_open_resumed_and_new_connections(cluster):
    leaked = revocation.leak(cluster, "demo") / "keystore.pem"
    # Bouncy Castle resumes only sessions of TLS 1.2.
    connect = partial(revocation.hold, cluster, HOST, 9094, leaked, TLSVersion.TLSv1_2)
    assert connect().close_and_list_served() == ALL
    held = connect()
    renewed = issue(cluster, "demo")
    inventory = cluster.lab.folder / "lab.py"
    run(cluster, "strongbox", "revoke", "-i", inventory, "demo", "--superseded")
    assert held.close_and_list_served() == set()
    assert not revocation.can_connect(cluster, HOST, 9094, leaked)  # with TLS 1.3
    exchange(cluster, "revoked", "hello", renewed)


def test_verification_passes(cluster):
    result = cluster.python("-m", "pyinfra", str(cluster.lab.folder / "lab.py"), VERIFY, "--json")
    assert result.stdout, result.stderr[-3000:]
    report = json.loads(result.stdout)
    assert answers(report, "could not tell") == answers(report, "finding") == {}
    assert ("wire.cipher", HOST) in answers(report, "holds")
