"""Secrets that Kafka and ZooKeeper try to log are redacted."""

from __future__ import annotations

import base64
import json
import re
import shlex
import sys
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.dist.__main__ import KAFKA_3
from lab.software import make_redactors
from strongbox.operator_io.secret_definition import MASK
from strongbox.roles.redaction.rules import extract_example_secrets, load_redaction_rules
from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import KRAFT, ZOOKEEPER, on
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long

DATA = Path(__file__).resolve().parents[1] / "data"
LOGS = "/srv/strongbox/kafka/logs"
UNIT = "/etc/systemd/system/kafka.service"
LOG4J = "/etc/strongbox/kafka/log4j.properties"
DROP_IN = "/run/systemd/system/kafka.service.d"

REDACTOR = f"{make_redactors(KAFKA_3)[0].directory}/strongbox"

# Every example of every default rule: a logged text, and the secrets in it.
EXAMPLES = [
    extract_example_secrets(example) for rule in load_redaction_rules() for example in rule.hides
]

# Kafka 3.9 logs all values of a change that it refuses, here one of log.dirs.
_REFUSED_CHANGES = """
import json, sys
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from lab.load import read_properties
from pathlib import Path
from tests.support.execution.speed import HANGS_S

client = AdminClient(read_properties(Path(sys.argv[1])))
for value in json.loads(sys.argv[2]):
    change = ConfigResource(ConfigResource.Type.BROKER, "1")
    for name, text in (("log.dirs", "/x"), ("note", value)):
        change.add_incremental_config(
            ConfigEntry(name, text, incremental_operation=AlterConfigOpType.SET)
        )
    (result,) = client.incremental_alter_configs([change]).values()
    try:
        result.result(HANGS_S)
    except KafkaException as error:
        assert "log.dirs" in str(error), error
    else:
        sys.exit("the change was not refused")
"""
# Kafka logs the name of a group to which it denies access.
_DENIED_GROUPS = """
import json, sys
from confluent_kafka.admin import AdminClient
from lab.load import read_properties
from pathlib import Path

client = AdminClient(read_properties(Path(sys.argv[1])))
for name in json.loads(sys.argv[2]):
    (result,) = client.describe_consumer_groups([name], request_timeout=600).values()
    assert "GROUP_AUTHORIZATION_FAILED" in str(result.exception()), result.exception()
"""


def written(cluster: Cluster, hosts: list[str]) -> str:
    """Return the services' logs and the journals of these hosts."""
    script = "cat /srv/strongbox/*/logs/*; journalctl --no-pager -o cat"
    return "".join(cluster.ssh(host, script) for host in hosts)


def assert_hidden(text: str) -> None:
    for _, secrets in EXAMPLES:
        for secret in secrets:
            assert secret not in text


def test_group_names_in_the_authorizers_log_have_their_secrets_redacted(cluster: Cluster) -> None:
    denied = "on resource = Group:LITERAL:"
    before = written(cluster, cluster.brokers).count(denied)
    client = cluster.lab.clients / "demo/librdkafka.properties"
    examples = json.dumps([text for text, _ in EXAMPLES])
    result = cluster.within(sys.executable, "-c", _DENIED_GROUPS, str(client), examples)
    assert result.returncode == 0, result.stderr
    text = written(cluster, cluster.brokers)
    assert text.count(denied) >= before + len(EXAMPLES)
    assert_hidden(text)


@on(ZOOKEEPER)
def test_config_that_a_broker_rejects_is_logged_with_secrets_redacted(cluster: Cluster) -> None:
    before = written(cluster, ["kafka1"]).count("validation of configProps")
    admin = cluster.lab.clients / "admin/librdkafka.properties"
    examples = json.dumps([text for text, _ in EXAMPLES])
    result = cluster.within(sys.executable, "-c", _REFUSED_CHANGES, str(admin), examples)
    assert result.returncode == 0, result.stderr
    text = written(cluster, ["kafka1"])
    assert text.count("validation of configProps") >= before + len(EXAMPLES)
    assert_hidden(text)


@takes_long
@on(ZOOKEEPER)
def test_credentials_that_zookeeper_rejects_are_logged_with_secrets_redacted(
    cluster: Cluster,
) -> None:
    """ZooKeeper logs the name of an authentication scheme that it does not know."""
    # The shell takes a word that begins with - for an option.
    tried = [text for text, _ in EXAMPLES if "\n" not in text and not re.search("^-|'", text)]
    commands = "".join(f"connect\naddauth '{text}' x\nls /\n" for text in tried)
    refused = "No authentication provider"
    before = written(cluster, cluster.zookeepers).count(refused)
    # sudo writes each command line into the journal.
    encoded = base64.b64encode(commands.encode()).decode()
    shell = f"echo {encoded} | base64 -d | kafka-cli zookeeper-shell 2>&1 || :"

    def all_refused() -> bool:
        print(cluster.ssh("kafka1", shell))
        return written(cluster, cluster.zookeepers).count(refused) >= before + len(tried)

    until(all_refused, "each was refused")  # a busy machine can cost the shell its connection
    assert_hidden(written(cluster, cluster.zookeepers))


@takes_long
@on(ZOOKEEPER)
def test_passwords_that_kafka_is_known_to_log_are_redacted(cluster: Cluster) -> None:
    """Code of Kafka 3.9 that logs a password runs twice: with redaction, and without."""
    canary = f"CANARY-{uuid.uuid4().hex}"
    script = f"""set -eu
        classpath=$(sed -n 's/^  -cp \\(.*\\) .*/\\1/p' {UNIT})
        cd $(mktemp -d)
        printf %s {shlex.quote((DATA / "Leaks.java").read_text())} >Leaks.java
        touch record
        sed "s,{LOGS},redacted,; s,/run/.*,record," {LOG4J} >redacted.properties
        sed 's,strongbox.RedactingLayout,org.apache.log4j.PatternLayout,; /Record/d; s/=WARN/=INFO/
            s,{LOGS},plain,' {LOG4J} >plain.properties
        for way in redacted plain; do
          java -Dlog4j.configuration=file:$way.properties -cp "$classpath" Leaks.java {canary} >&2
          grep -c {canary} $way/server.log || :
        done
        cat redacted/server.log"""
    leaks, plain, log = cluster.ssh("kafka1", script).split("\n", 2)
    # Its threads log their settings too, if they get that far before the process exits.
    assert int(leaks) == 0 and int(plain) >= 4
    assert f"ssl.key.password={MASK}" in log and f"Bearer {MASK}" in log


@on(KRAFT, long=[ZOOKEEPER])
def test_request_loggers_write_no_debug_output_even_when_set_to_trace(cluster: Cluster) -> None:
    loggers = [
        "kafka.request.logger",
        "kafka.server.KafkaApis",
        "org.apache.kafka.clients.NetworkClient",
        *(["org.apache.zookeeper.ClientCnxn"] if cluster.zookeepers else []),
    ]
    configs = ["configs", "--entity-type", "broker-loggers", "--entity-name", "1"]
    alter = [*configs, "--alter"]
    cluster.kafka(*alter, "--add-config", ",".join(f"{name}=TRACE" for name in loggers))
    levels = cluster.kafka(*configs, "--describe")  # a request that they would log
    cluster.kafka(*alter, "--add-config", ",".join(f"{name}=WARN" for name in loggers))
    log = cluster.ssh("kafka1", f"cat {LOGS}/server.log*")
    assert all(f" {name}=TRACE " in levels for name in loggers)
    assert not re.search(r"^\[[^]]*\] (TRACE|DEBUG) ", log, re.MULTILINE)


@pytest.fixture
def impatient(cluster: Cluster) -> Iterator[str]:
    """A broker whose unit has a short start timeout during the test."""
    broker = cluster.brokers[-1]
    cluster.ssh(broker, f"mkdir {DROP_IN}; printf '[Service]\nTimeoutStartSec=10\nRestart=no\n' "
                        f">{DROP_IN}/test.conf; systemctl daemon-reload")  # fmt: skip
    yield broker
    cluster.ssh(broker, f"rm -r {DROP_IN}; systemctl daemon-reload")
    cluster.site()


@takes_long
@on(ZOOKEEPER)
def test_broker_with_broken_log_redaction_fails_to_start(cluster: Cluster, impatient: str) -> None:
    """First one log gets another layout, then a class of the redactor is removed."""
    restart = "systemctl restart kafka 2>&1; systemctl is-active kafka; journalctl -u kafka -n 9"
    refused = "stopped, as it has not shown that it redacts its log"

    exchange = "/authorizer.layout=/s/strongbox.Redacting/org.apache.log4j.Pattern/"
    cluster.ssh(impatient, f"sed -i.old {exchange} {LOG4J}")
    output = cluster.ssh(impatient, restart)
    assert "\nfailed\n" in output
    assert refused in output

    cluster.ssh(impatient, f"mv {LOG4J}.old {LOG4J}; mv {REDACTOR}/Rules.class /root")
    output = cluster.ssh(impatient, restart)
    cluster.ssh(impatient, f"mv /root/Rules.class {REDACTOR}")
    assert "\nfailed\n" in output
    assert refused in output
