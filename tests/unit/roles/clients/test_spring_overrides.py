"""What check.py says of an application's settings.

tests/machine/test_spring_boot.py compares that with what Spring Boot does.
"""

import sys
from pathlib import Path

import pytest

from strongbox.roles.clients.client_bundle import render_java_properties
from strongbox.roles.clients.spring_properties import to_spring_properties
from strongbox.roles.clients.standalone import check_connection

BUNDLE = {
    "bootstrap.servers": "127.0.0.1:1,127.0.0.1:2",
    "security.protocol": "SSL",
    "ssl.truststore.type": "PEM",
    "ssl.endpoint.identification.algorithm": "https",
    "acks": "all",
    "linger.ms": "5",
    "metric.reporters": "a.JmxReporter,strongbox.messages.PlaintextGuardCheck",
    "value.deserializer": "strongbox.messages.DecryptingDeserializer",
}
HOSTNAME = "ssl.endpoint.identification.algorithm"
DESERIALIZER = "spring.kafka.consumer.value-deserializer"
OF_KAFKA = "org.apache.kafka.common.serialization"
WRAPPER = f"{DESERIALIZER}=org.springframework.kafka.support.serializer.ErrorHandlingDeserializer"
DELEGATE = "spring.kafka.consumer.properties.spring.deserializer.value.delegate.class"
IMPORTS = {
    "properties": "spring.config.import=file:client-spring.properties\n",
    "yml": "spring.config.import: file:client-spring.properties\n",
}


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    """Run check.py, without any broker; return its exit code and output."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(check_connection, "load_client_config", lambda _: ({}, None))
    monkeypatch.setattr(check_connection, "_check_brokers", lambda *_: (True, []))
    monkeypatch.setattr(check_connection, "_REFUSED_HANDSHAKE", set())
    content = render_java_properties((), to_spring_properties(BUNDLE))
    Path("client-spring.properties").write_bytes(content)

    def run(suffix, text):
        Path(f"application.{suffix}").write_text(f"{IMPORTS[suffix]}{text}\n")
        monkeypatch.setattr(sys, "argv", ["check.py", f"application.{suffix}"])
        return check_connection.main(), capsys.readouterr().out

    return run


@pytest.mark.parametrize(
    ("suffix", "text", "name", "fix"),
    [
        ("properties", "spring.kafka.bootstrapServers=canary:1", "bootstrap.servers", "'#---'"),
        ("properties", "spring.kafka.bootstrap-servers[0]=canary:1", "bootstrap.servers", "'#---'"),
        ("properties", "spring.kafka.properties.acks=canary\r\n#---\r\na=b", "acks", "'#---'"),
        ("properties", "spring.kafka.properties.[linger.ms]=canary", "linger.ms", "'#---'"),
        (
            "properties",
            "#---\nspring.kafka.ssl.trust-store-type=canary",
            "ssl.truststore.type",
            "rename it to spring.kafka.properties.ssl.truststore.type",
        ),
        (
            "properties",
            "spring.kafka.properties.value.deserializer=canary",
            "value.deserializer",
            "rename it to spring.kafka.consumer.value-deserializer",
        ),
        ("properties", f"spring.kafka.properties.{HOSTNAME}=", HOSTNAME, "remove it"),
        ("yml", f"spring.kafka.properties:\n  '[{HOSTNAME}]': ''", HOSTNAME, "remove it"),
        ("yml", "spring.kafka:\n  bootstrap-servers:\n  - canary:1", "bootstrap.servers", "'---'"),
        ("yml", "spring:\n  # a: b\n  kafka.properties:\n    acks: canary # c", "acks", "'---'"),
        ("yml", "spring.kafka.properties:\n  '[linger.ms]': canary", "linger.ms", "'---'"),
        ("yml", "spring: {kafka: {admin: {a: b}, properties: {acks: canary}}}", "acks", "'---'"),
    ],
)
def test_overridden_setting_fails_with_its_fix(check, suffix, text, name, fix):
    code, output = check(suffix, text)
    assert code == 1 and f"overridden by the bundle's {name}\n" in output, output
    assert fix in output and "canary" not in output


@pytest.mark.parametrize(
    ("suffix", "text"),
    [
        ("properties", "spring.kafka.properties.linger.ms=0\nspring.kafka.producer.acks=1"),
        ("properties", "spring.kafka.consumer.value-deserializer=Own"),
        ("properties", "spring.kafka.properties.acks=all"),
        ("properties", "spring.kafka.ssl.key-store-type=JKS"),
        ("properties", "#---\nspring.kafka.bootstrap-servers=own:1"),
        ("yml", "spring.kafka.bootstrap-servers: ['127.0.0.1:2', '127.0.0.1:1']"),
        ("yml", "spring.kafka:\n  properties:\n    a: b\n  producer:\n    acks: 1"),
        ("yml", "---\nspring.kafka.properties.acks: 1"),
        ("properties", f"{WRAPPER}\n{DELEGATE}={BUNDLE['value.deserializer']}"),
        ("properties", f"{DESERIALIZER}={OF_KAFKA}.ByteArrayDeserializer"),
        ("properties", "spring.kafka.security.protocol=${PROTOCOL:PLAINTEXT}"),
        (
            "yml",
            "---\nspring.config.activate.on-profile: a\nspring.kafka.security.protocol: PLAINTEXT",
        ),
    ],
)
def test_setting_that_takes_effect_or_repeats_the_bundles_passes(check, suffix, text):
    code, output = check(suffix, text)
    assert code == 0 and "FAIL" not in output, output


@pytest.mark.parametrize(
    ("suffix", "text", "effect"),
    [
        ("properties", "spring.kafka.security.protocol=PLAINTEXT", "turns TLS off"),
        ("properties", "spring.kafka.properties.metric.reporters=", "an empty item"),
        ("properties", "spring.kafka.producer.properties.metric.reporters=a.B", "it drops"),
        ("yml", "spring.kafka.admin.properties:\n  security.protocol: sasl_plaintext", "TLS off"),
        ("properties", f"spring.kafka.producer.properties.{HOSTNAME}=", "hostname verification"),
        ("yml", f"---\nspring.kafka.properties:\n  {HOSTNAME}:", "hostname verification"),
        ("properties", f"{DESERIALIZER}={OF_KAFKA}.StringDeserializer", "does not decrypt"),
        ("yml", f"spring.kafka.consumer.valueDeserializer: {OF_KAFKA}.Long", "does not decrypt"),
        ("properties", f"{WRAPPER}\n{DELEGATE}={OF_KAFKA}.StringDeserializer", "does not decrypt"),
    ],
)
def test_setting_that_takes_effect_and_undoes_the_bundle_fails(check, suffix, text, effect):
    code, output = check(suffix, text)
    assert code == 1 and effect in output and output.count("FAIL") == 1, output
