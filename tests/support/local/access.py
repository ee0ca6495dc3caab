"""Runs real Kafka processes with strongbox's Java classes, for several test files."""

from __future__ import annotations

import datetime
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.pki import certificate_profiles
from strongbox.pki.keystores import (
    StorePaths,
    StoreType,
    build_store_paths,
    encode_pem_certificates,
    encode_pem_keystore,
    encode_pkcs12_keystore,
    encode_pkcs12_truststore,
    generate_store_password,
)
from strongbox.roles.audit.host import search
from strongbox.roles.kafka import supported_releases
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.roles.redaction.settings import RedactionSettings
from strongbox.services.log4j_redaction import RedactedLogConfig
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.local.software import compiled, jars
from tests.support.pki.tls import YEAR
from tests.support.roles.kafka.files import file as written
from tests.support.roles.kafka.files import host

NAME = "localhost"
HEAP, RECORD_LIMIT = "256m", 8 << 20
RELEASES = [KAFKA_3, pytest.param(KAFKA_4, marks=takes_long)]


@pytest.fixture(scope="module", params=RELEASES, ids=lambda release: release.version)
def libs(request: pytest.FixtureRequest) -> Path:
    return jars(request.param)


@dataclass(frozen=True)
class Ours:
    """strongbox's compiled classes and JVM options for a broker of one Kafka release."""

    release: supported_releases.KafkaRelease
    log: RedactedLogConfig
    classpath: str
    main: Sequence[str]
    options: Sequence[str]


@pytest.fixture(scope="module")
def ours(libs: Path) -> Ours:
    return compile_ours(libs)


def compile_ours(libs: Path) -> Ours:
    release = (
        supported_releases.KAFKA_3
        if any(libs.glob("zookeeper-*.jar"))
        else supported_releases.KAFKA_4
    )
    redactor = Redactor(load_redaction_rules(), release.log4j)
    folder = compiled(redactor, libs)
    log = redactor.make_log4j_config("kafka", RedactionSettings())
    node = replace(host(kafka_heap=HEAP), log=log, software=str(libs.parent), release=release)
    unit = written(node, "kafka.service").content
    found = re.search(r"-cp (\S+) \\\n +(.+) /", unit.decode())
    assert found
    options = re.findall(r"-Dstrongbox\S+", unit.decode())
    return Ours(release, log, found[1].replace("/opt", folder), found[2].split(), options)


def stored(
    base: str, spec: certificate_profiles.LeafSpec, of: Any, kind: StoreType = StoreType.PEM
) -> StorePaths:
    authorities, keyring = of
    now = datetime.datetime.now(datetime.UTC)
    found = build_store_paths(base, kind)
    if found.password:
        Path(found.password).write_text(generate_store_password())
    write_key(
        found,
        keyring.issue_certificate(
            spec, authorities.get_host_cert_issuer(spec.ca_name, now), YEAR, now
        ),
    )
    write_trust(found, authorities.trusted_certificates(spec.ca_name, now))
    return found


def write_key(store: StorePaths, made: certificate_profiles.IssuedLeaf) -> None:
    password = Path(store.password).read_text() if store.password else ""
    content = encode_pkcs12_keystore(made, password) if password else encode_pem_keystore(made)
    Path(store.keystore).write_bytes(content)


def write_trust(store: StorePaths, trusted: Sequence[x509.Certificate]) -> None:
    password = Path(store.password).read_text() if store.password else ""
    content = (
        encode_pkcs12_truststore(trusted, password)
        if password
        else encode_pem_certificates(trusted)
    )
    Path(store.truststore).write_bytes(content)


def run_check(*words: str | Path) -> subprocess.CompletedProcess[str]:
    """Run Python with *words*, which name a bundle's check.py.

    That waits only 15 s for a broker, so it gets up to three attempts on a stalled machine.
    """
    for _ in range(3):
        result = subprocess.run(
            [sys.executable, *words], capture_output=True, text=True, check=False, timeout=HANGS_S
        )
        if "accepts connections, but does not answer" not in result.stdout:
            break
    return result


class Java:
    """Starts Java processes that share one log file, and kills them when the block ends."""

    def __init__(self, folder: Path, ours: Ours, java: str = JAVA[0]) -> None:
        self.folder, self.log, self.console = folder, folder / "log", folder / "console"
        config, log = folder / "log4j.properties", ours.log
        lines = f"{log.logger('', 'INFO', 'file')}\n{log.appender('file', str(self.log))}\n"
        config.write_text(lines.replace("/run/strongbox-kafka", str(folder)))
        for path in (self.log, folder / "started-with"):
            path.touch()
        self.main = ours.main
        self.command = [java, *JAVA[1:], f"-Xmx{HEAP}", *ours.options,
                        *log.option(str(config)).split(), "-cp", ours.classpath]  # fmt: skip
        self.processes: list[subprocess.Popen[bytes]] = []
        self.run = folder

    def __enter__(self) -> Java:
        return self

    def __exit__(self, *_: object) -> None:
        for process in reversed(self.processes):
            process.kill()
            process.wait()

    def start(self, *words: str) -> None:
        self.run = self.folder / f"run{len(self.processes)}"
        self.run.mkdir()
        with self.console.open("a") as out:
            self.processes.append(
                subprocess.Popen(
                    [*self.command, *words], stdout=out, stderr=subprocess.STDOUT, cwd=self.folder,
                    env=os.environ | {"RUNTIME_DIRECTORY": str(self.run)},
                )
            )  # fmt: skip

    def kafka(self, config: Path, text: str) -> None:
        """Start a broker or controller, and wait until it logs that it has started."""
        config.write_text(text)
        started = re.compile(r" started \(kafka\.server\.Kafka(Raft)?Server\)")
        before = len(started.findall(self.log.read_text()))
        self.start(*self.main, str(config))

        def serves() -> bool:
            output = self.console.read_text()[-3000:] + self.log.read_text()[-3000:]
            assert all(one.poll() is None for one in self.processes), output
            return len(started.findall(self.log.read_text())) > before

        until(serves, f"the start of {config}")


@contextmanager
def _recorder(ours: Ours, folder: Path, most: int) -> Iterator[subprocess.Popen[str]]:
    """Run AuditRequests.java, which writes audit events for the requests on its stdin."""
    program = Path(__file__).parents[2] / "data/AuditRequests.java"
    folder.mkdir(parents=True, exist_ok=True)
    with subprocess.Popen(
        [*JAVA, "-cp", ours.classpath, program, folder, str(most)],
        stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
    ) as process:  # fmt: skip
        yield process
        assert process.stdin is not None
        process.stdin.close()
        assert process.wait(HANGS_S) == 0


def _say(process: subprocess.Popen[str], *lines: str) -> None:
    assert process.stdin is not None
    process.stdin.write("".join(f"{line}\n" for line in lines))
    process.stdin.flush()


def _records(folder: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in search.read_log_lines(search.list_log_files(str(folder)))]
