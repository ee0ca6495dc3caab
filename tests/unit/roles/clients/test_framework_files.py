"""A bundle's check.py with the configuration files of frameworks."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from strongbox.roles.clients.standalone import check_connection
from tests.support.cli.client import site as site
from tests.support.roles.messages.bundles import INVENTORY

SPRING = "client-spring.properties"


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    """Run check.py beside a Spring file whose first fault is its missing truststore."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KAFKA_BUNDLE", str(tmp_path / "bundle"))
    for name in ("bundle", "config"):
        Path(name).mkdir()
    for name in (SPRING, "renamed.properties"):
        Path("bundle", name).write_text(
            "spring.kafka.bootstrap-servers=127.0.0.1:1\n"
            "spring.kafka.properties.security.protocol=SSL\n"
            "spring.kafka.properties.ssl.truststore.location=/absent/truststore.pem\n"
        )

    def run(name, text):
        Path("config", name).write_text(text.replace("HERE", str(tmp_path)))
        monkeypatch.setattr(sys, "argv", ["check.py", f"config/{name}"])
        assert check_connection.main() == 1
        return capsys.readouterr().out

    return run


@pytest.mark.parametrize(
    ("suffix", "text"),
    [
        ("properties", f"spring.config.import = optional:file:HERE/bundle/{SPRING}\r\n"),
        ("properties", f"spring.config.import=vault://,file://HERE/bundle/{SPRING},classpath:a"),
        ("properties", f"spring.config.import[0]=file:./bundle/{SPRING}"),
        ("properties", "spring.config.import=../bundle/renamed.properties"),
        ("properties", f"spring.config.import=file:${{KAFKA_BUNDLE}}/{SPRING}"),
        ("properties", f"spring.config.import=file:${{UNSET:bundle}}/{SPRING}"),
        ("yml", f'spring:\n  config:\n    import: "file:HERE/bundle/{SPRING}" # Kafka\n'),
        ("yaml", f"spring.config.import:\n  - classpath:a\n  - file:HERE/bundle/{SPRING}\n"),
    ],
)
def test_file_that_spring_imports_is_checked(check, suffix, text):
    assert "/absent/truststore.pem: No such file" in check(f"application.{suffix}", text)


def test_missing_import_and_settings_beside_the_import_are_named(check):
    text = f"spring.config.import=optional:file:/absent/{SPRING}\n"
    output = check("application.properties", f"{text}spring.kafka.consumer.ssl.key-password=canary")
    assert f"/absent/{SPRING}: No such file" in output
    assert "spring.kafka.consumer.ssl.key-password" in output and "canary" not in output


@pytest.mark.parametrize(
    ("name", "text", "suggested"),
    [
        ("application.properties", "spring.kafka.security.protocol=SSL", SPRING),
        ("application.properties", f"spring.config.import=classpath:{SPRING}", SPRING),
        ("application.yml", "spring:\n  kafka:\n    security.protocol: SSL\n", SPRING),
        ("application.properties", "%prod.kafka.security.protocol=SSL", "client.properties"),
        ("application.yml", "kafka:\n  security:\n    protocol: SSL\n", "client.properties"),
        ("table.sql", "  'properties.security.protocol' = 'SSL',", "client.properties"),
        ("messages.properties", "strongbox.domain=shop", "client.properties"),
    ],
)
def test_file_with_other_names_is_not_taken_for_plaintext(check, name, text, suggested):
    output = check(name, text)
    assert f"the bundle's {suggested}" in output and "PLAINTEXT" not in output


def test_bundles_own_check_follows_the_import_to_the_broker(site):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert site.run("clients", "issue", "a", *INVENTORY).exit_code == 0
        bundle = Path("clients/a").absolute()
        with (bundle / SPRING).open("a") as file:
            file.write(f"spring.kafka.bootstrap-servers=127.0.0.1:{closed.getsockname()[1]}\n")
        Path("application.properties").write_text(f"spring.config.import=file:{bundle / SPRING}")
        command = [sys.executable, "-I", bundle / "check.py", "application.properties"]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "connection refused" in result.stdout, result
