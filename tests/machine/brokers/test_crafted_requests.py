"""Requests that could disclose a file, log a secret or exhaust memory, on real brokers."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from lab.load import read_properties
from strongbox.roles.redaction.rules import extract_example_secrets, load_redaction_rules
from tests.support.clients.file_disclosure import CONTENT, REQUESTS, refusals
from tests.support.execution.speed import HANGS_S, JAVA
from tests.support.local.access import Ours
from tests.support.local.brokers.cluster import Running
from tests.support.local.brokers.probes import run


@pytest.mark.parametrize("request_", REQUESTS)
def test_request_cannot_make_a_broker_disclose_a_local_file(
    broker: Running, tmp_path: Path, request_: str
) -> None:
    """Unpatched Kafka 3.9 quotes the file in its error, whatever ACLs the client has."""
    file = tmp_path / "file"
    file.write_text(f"key={CONTENT}\n")
    shop = broker.bundle(tmp_path, "shop", "CLIENT") / "librdkafka.properties"
    brokers = [node.settings.broker_id for node in (broker.first, broker.node)]
    for refusal in refusals(shop, file, brokers, request_):
        assert refusal != "None"
        assert CONTENT not in refusal
    assert CONTENT not in broker.log.read_text()


def test_request_that_only_declares_large_arrays_allocates_no_memory_for_them(
    ours: Ours, libs: Path, tmp_path: Path
) -> None:
    """Unpatched Kafka 3.9 does so before authentication (CVE-2026-111108 and CVE-2026-111115)."""
    program = Path(__file__).parents[2] / "data/LongRequests.java"
    subprocess.run(
        [*JAVA, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-d", tmp_path,
         "-cp", next(libs.glob("kafka-clients-*")), program], check=True,
    )  # fmt: skip
    output = run(
        *JAVA, "-cp", f"{ours.classpath}:{tmp_path}", ours.main[0], "LongRequests",
        "10000", "10001", "1000001",
    )  # fmt: skip
    few, few_topics, more, more_topics, _, most = output.splitlines()
    assert [few, few_topics, more_topics] == ["10000", "10000", "10001"]
    assert [line for line in (more, most) if line.isdecimal()] == []


def test_rejected_config_values_are_logged_with_secrets_redacted(
    broker: Running, tmp_path: Path
) -> None:
    """Kafka 3.9 logs all values of a rejected change, here one to log.dirs. Kafka 4.4 logs none."""
    admin = broker.bundle(tmp_path, "admin", "INTERNAL")
    client = AdminClient(read_properties(admin / "librdkafka.properties"))
    examples = [
        extract_example_secrets(example)
        for rule in load_redaction_rules()
        for example in rule.hides
    ]
    before = broker.log.read_text()
    for text, _ in examples:
        change = ConfigResource(ConfigResource.Type.BROKER, str(broker.node.settings.broker_id))
        for name, value in (("log.dirs", "/x"), ("note", text)):
            change.add_incremental_config(
                ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
            )
        (result,) = client.incremental_alter_configs([change]).values()
        with pytest.raises(KafkaException, match=r"log\.dirs"):
            result.result(HANGS_S)
    log = broker.log.read_text().removeprefix(before)
    assert log.count("validation of configProps") == (0 if broker.node.quorum else len(examples))
    assert [secret for _, secrets in examples for secret in secrets if secret in log] == []
