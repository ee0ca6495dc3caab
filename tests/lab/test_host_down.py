"""Work on a cluster whose first broker is dead, and catch it up afterwards.

STRONGBOX_LAB_DRIVER=uml gives the hosts volumes, so that the broker also returns locked.
"""

import json
import os
import re
from contextlib import contextmanager

import pytest

from lab.state import NSPAWN
from tests.support.cluster.lab_cluster import ACCESS, SITE, Cluster, lab_with
from tests.support.cluster.run_results import failure_output, nothing_lost, serves
from tests.support.cluster.topologies import lab_beside
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.pki.tls import canary
from tests.support.verification.verify_runs import VERIFY, answers

pytestmark = takes_long
DRIVER = os.environ.get("STRONGBOX_LAB_DRIVER", NSPAWN)
DEAD, ALIVE = "kafka1", "kafka2"
SKIP = ("--data", f"skip_hosts={DEAD}")
ROTATE = "deploys/rotate_certs.py"
RENEW_ALL = ("--data", "rotate=leaf", "--data", "rotate_again_after_minutes=0")
PUBLIC_KEYS = """for file in $(grep -rl 'PRIVATE KEY' /srv/strongbox/*/tls); do
    openssl pkey -in $file -pubout | sha256sum; done"""


class Folder:
    """The lab's inventory with a SCRAM user, and the settings that a test changes."""

    def __init__(self, cluster, path):
        self.cluster, self.path, self.settings = cluster, path, {}
        self.password = path / "billing"
        self.password.touch(0o600)
        self.password.write_text(canary())
        self.declare(
            kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
            kafka_users={"billing": {"sha512_file": str(self.password)}},
        )

    def declare(self, **settings):
        self.settings |= settings
        self.inventory = str(lab_with(self.path, **self.settings))

    def attempt(self, deploy, *options):
        return self.cluster.python("-m", "pyinfra", self.inventory, deploy, "-y", *options)

    def run(self, deploy, *options):
        result = self.attempt(deploy, *options)
        print(result.stderr)
        assert result.returncode == 0, (result.stdout + result.stderr)[-3000:]
        return result.stderr

    def strongbox(self, command, code, *words):
        result = self.cluster.python("-m", "strongbox", command, self.inventory, *words)
        output = result.stdout + result.stderr
        print(output)
        assert result.returncode == code, output[-3000:]
        return " ".join(output.split())

    def accepts(self, host, password):
        """Whether billing can log in to the broker with the password."""
        login = "org.apache.kafka.common.security.scram.ScramLoginModule required"
        properties = (
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.type=PEM\n"
            "ssl.truststore.location=/srv/strongbox/kafka/tls/client-trust.pem\n"
            f'sasl.jaas.config={login} username="billing" password="{password}";\n'
        )
        script = (
            "libs=$(tr '\\0' '\\n' </proc/$(systemctl show -P MainPID kafka)/cmdline | "
            "grep -A1 -x -e -cp | tail -1); "
            'java -Xmx64m -cp "$libs" org.apache.kafka.tools.ClusterTool cluster-id '
            f"--bootstrap-server {host}.lab.test:9095 --config /dev/stdin 2>&1"
        )
        output = self.cluster.ssh(host, script, check=False, stdin=properties)
        assert "Cluster ID" in output or "Authentication failed" in output, output[-2000:]
        return "Cluster ID" in output

    def public_keys(self):
        return {*"".join(self.cluster.everywhere(PUBLIC_KEYS).values()).split()} - {"-"}

    def catch_up(self):
        """Follow the printed steps for a broker that was skipped when all keys were replaced."""
        assert "replace the keystores that are out of date" in self.run("deploys/unlock.py")
        assert "renewal was requested" in self.strongbox("drift", 2, SITE)
        assert "still has its old ones" in self.strongbox("status", 2)
        assert "to do next" not in self.run(SITE)
        assert "to do next" not in self.run("deploys/unlock.py")

    def assert_up_to_date(self, old_keys):
        for deploy in (SITE, ACCESS, ROTATE):
            self.strongbox("drift", 0, deploy)
        new_keys = self.public_keys()
        assert len(new_keys) == len(old_keys) > 0 and not new_keys & old_keys
        self.strongbox("certs", 0)  # the ports present those keys

    def only_finding(self):
        """Verify, check that the hosts that are up have results, and return the one finding."""
        result = self.attempt(VERIFY, "--json")
        report = json.loads(result.stdout)
        findings = answers(report, "finding")
        assert [*findings] == [("host.available", DEAD)], findings
        unknown = answers(report, "could not tell")
        (silent,) = unknown.pop(("access.declared", ALIVE))  # the first broker's checks have moved
        assert silent.startswith(f"{DEAD}.lab.test:") and "did not list its ACLs" in silent
        for line in unknown.pop(("messages.refused", ALIVE), ()):
            assert line.startswith(f"{DEAD}.lab.test:") and "could not be tested" in line
        assert {host for _, host in unknown} == {DEAD}
        passed = answers(report, "holds")
        assert {host for _, host in passed} == {*self.cluster.hosts} - {DEAD}
        assert result.returncode == 1
        (line,) = findings["host.available", DEAD]
        return line


@contextmanager
def installed(kind, ready, path, *hosts):
    """Start a lab, install its cluster, and yield the `Folder`."""
    cluster = Cluster(lab_beside(kind), ready=ready)
    try:
        cluster.up("--driver", DRIVER, *hosts)
        folder = Folder(cluster, path)
        folder.run(SITE)
        issue = ("-m", "strongbox", "clients", "issue", "-i", folder.inventory)
        for who in (("admin", "--operator"), ("demo",)):
            issued = cluster.python(*issue, *who, "--out", str(cluster.lab.clients))
            assert issued.returncode == 0, issued.stderr
        yield folder
    finally:
        cluster.down()


@pytest.fixture(scope="module")
def folder(ready, tmp_path_factory):
    hosts = ("--controllers", "1", "--brokers", "3")
    with installed("d", ready, tmp_path_factory.mktemp("folder"), *hosts) as made:
        yield made


def kill_first_broker(cluster, topic):
    cluster.tool("cut", DEAD)
    describe = ("topics", "--describe", "--topic", topic, "--under-replicated-partitions")
    until(lambda: cluster.kafka(*describe, host=ALIVE), "the broker's removal from the ISRs")


def test_zookeeper_cluster_gets_acls_passwords_and_keys_without_a_broker_but_no_topic(
    ready, tmp_path
):
    """This test is the first, so that only one lab runs at a time."""
    with installed("e", ready, tmp_path, "--zookeepers", "1", "--brokers", "2") as folder:
        small = folder.cluster
        old_keys = folder.public_keys()
        old_password, new_password = folder.password.read_text(), canary()
        serves(small, "outage")
        kill_first_broker(small, "outage")
        folder.declare(access_acls={"billing": {"consumes": ["outage"]}})
        folder.run(ACCESS, *SKIP)
        assert "User:billing" in small.kafka("acls", "--list", "--topic", "outage", host=ALIVE)
        folder.declare(access_topics={"new": {"partitions": 1, "replicas": 2}})
        assert "until it is back" in failure_output(folder.attempt(ACCESS, *SKIP))
        folder.declare(access_topics={})
        folder.password.write_text(new_password)
        folder.run(SITE, *SKIP)
        assert folder.accepts(ALIVE, new_password) and not folder.accepts(ALIVE, old_password)
        folder.run(ROTATE, *SKIP, *RENEW_ALL)
        small.tool("start", DEAD)
        folder.catch_up()
        folder.assert_up_to_date(old_keys)
        assert folder.accepts(DEAD, new_password) and not folder.accepts(DEAD, old_password)


def test_deploys_skip_a_dead_broker_and_one_later_run_brings_it_up_to_date(folder, tmp_path):
    small = folder.cluster
    old_keys = folder.public_keys()
    old_password, new_password = folder.password.read_text(), canary()
    with small.under_load("outage", tmp_path / "done", 20) as report:
        kill_first_broker(small, "outage")
        survivors = [host for host in small.hosts if host != DEAD]
        pids = small.pids(survivors)

        load = {"may": ["Describe, Read, Write topic outage", "Read group outage"]}
        acls = {"billing": {"consumes": ["outage"]}, "demo": load}
        folder.declare(access_acls=acls, access_quotas={"billing": {"consumer_byte_rate": 100_000}})
        assert " ".join(SKIP) in failure_output(folder.attempt(ACCESS))
        assert f"when {DEAD} is back: strongbox run" in folder.run(ACCESS, *SKIP).splitlines()[-1]
        assert "User:billing" in small.kafka("acls", "--list", "--topic", "outage", host=ALIVE)

        folder.declare(access_topics={"new": {"partitions": 1, "replicas": 3}})
        folder.run(ACCESS, *SKIP)

        folder.password.write_text(new_password)
        folder.run(SITE, *SKIP)
        assert folder.accepts(ALIVE, new_password) and not folder.accepts(ALIVE, old_password)
        refusal = failure_output(folder.attempt(SITE, *SKIP, "--data", "kafka_heap=400m"))
        assert f"without it and the skipped {DEAD}" in refusal and "Nothing was changed" in refusal
        assert "needs all hosts" in failure_output(
            folder.attempt(ROTATE, *SKIP, "--data", "rotate=ca")
        )
        folder.run(ROTATE, *SKIP, *RENEW_ALL)
        assert "nothing changed" in folder.run(SITE, *SKIP)
        assert small.pids(survivors) == pids
        assert "cannot be reached over SSH: bring it back" in folder.only_finding()

        small.tool("start", DEAD)
        if DRIVER != NSPAWN:
            assert re.match(
                "locked: volume main: run .*strongbox run unlock", folder.only_finding()
            )
            assert "strongbox run unlock" in folder.strongbox("certs", 1)
            assert " ".join(SKIP) in failure_output(folder.attempt(SITE))
            folder.run(ACCESS)  # through another broker, and the locked one is seen to be stopped
            assert "nothing changed" in folder.run(SITE, *SKIP)
        folder.catch_up()
    nothing_lost(report)
    folder.assert_up_to_date(old_keys)
    folder.strongbox("status", 0)
    assert folder.accepts(DEAD, new_password) and not folder.accepts(DEAD, old_password)


def test_dynamic_broker_configs_are_drift_until_the_printed_commands_have_run(folder):
    small = folder.cluster
    alter = ("configs", "--alter", "--entity-type", "brokers")
    # The others are not declared, or have the declared value.
    defaults = "log.cleaner.dedupe.buffer.size=9000000,message.max.bytes=2000000"
    small.kafka(*alter, "--entity-default", "--add-config", defaults)
    own = "unclean.leader.election.enable=true,log.cleaner.dedupe.buffer.size=8388608"
    small.kafka(*alter, "--entity-name", "2", "--add-config", own)

    drift = folder.strongbox("drift", 2, SITE)
    assert "size=9000000 was set at run time for all brokers, and overrides the declared" in drift
    assert "unclean.leader.election.enable=true was set at run time for broker 2" in drift
    assert "message.max.bytes=2000000 was set at run time for all brokers, and is not" in drift
    assert "size=8388608 was set" not in drift
    findings = answers(json.loads(folder.attempt(VERIFY, "--json").stdout), "finding")
    assert {*findings} == {("kafka.settings", broker) for broker in small.brokers}

    steps = folder.run(SITE).partition("to do next:\n")[2].splitlines()
    assert len(steps) == 3
    for step in steps:
        small.ssh(ALIVE, step[step.index("sudo kafka-cli") :])
    folder.strongbox("drift", 0, SITE)
