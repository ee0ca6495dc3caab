"""The redacting layout in the real log4j of Kafka 3.9 and 4.x."""

from __future__ import annotations

import base64
import os
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from lab.dist.__main__ import KAFKA_3, KAFKA_4, unpack
from strongbox.operator_io.secret_definition import MASK
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.roles.redaction.settings import RedactionSettings
from strongbox.services.log4j_redaction import RedactedLogConfig
from tests.support.execution.speed import JAVA
from tests.support.execution.thorough import takes_long

PROGRAM = Path(__file__).parents[1] / "data/LogEvents.java"
SECRET = "CANARY4711"


def _with_plain_layout(config: str) -> str:
    """Return the log4j 1 configuration with a plain layout in the authorizer's appender."""
    prefix = "log4j.appender.authorizer.layout="
    return config.replace(
        f"{prefix}strongbox.RedactingLayout", f"{prefix}org.apache.log4j.PatternLayout"
    )


def _with_plain_layout2(config: str) -> str:
    prefix = "appender.authorizer."
    return config.replace(
        f"{prefix}type=RedactedFile", f"{prefix}type=File\n{prefix}layout.type=PatternLayout"
    )


@dataclass
class Process:
    """A Java program that logs, with its folder and the installed redactor."""

    redactor: Redactor
    classes: Path
    jars: str
    with_plain_layout: Callable[[str], str]
    folder: Path

    @property
    def log(self) -> RedactedLogConfig:
        return self.redactor.make_log4j_config(
            "kafka", RedactionSettings(log_file_mib=1, log_files=2)
        )

    @property
    def config(self) -> str:
        lines = (
            self.log.logger("", "INFO", "file"),
            self.log.appender("file", f"{self.folder}/server.log"),
            self.log.logger("x", "INFO", "authorizer"),
            self.log.appender("authorizer", f"{self.folder}/authorizer.log"),
            self.log.logger("kafka.request.logger", "TRACE"),
        )
        return "\n".join(lines).replace("/run/strongbox-kafka", str(self.folder))

    def run(self, config: str, more: int = 0) -> subprocess.CompletedProcess[str]:
        path = self.folder / "log4j.properties"
        if config:
            path.write_text(config)
        (self.folder / "started-with").write_text("")
        java = [*JAVA, *self.log.option(str(path)).split(), "-cp"]
        return subprocess.run(
            [*java, f"{self.classes}:{self.jars}", "LogEvents", SECRET, str(more)],
            capture_output=True, text=True, check=False,
        )  # fmt: skip

    def proves(self) -> bool:
        result = subprocess.run(
            [
                "sh",
                self.classes / "prove",
                self.redactor.sources_and_rules_digest,
                self.folder / "log4j.properties",
            ],
            # The process has ended, so the script must not wait for it.
            env=os.environ | {"RUNTIME_DIRECTORY": str(self.folder), "MAINPID": "none"},
            check=False,
        )
        return result.returncode == 0

    @property
    def recorded(self) -> list[str]:
        lines = (self.folder / "started-with").read_text().splitlines()
        assert all(line.endswith(f" {self.redactor.sources_and_rules_digest}") for line in lines)
        return [line.split()[0] for line in lines]


@pytest.fixture(
    scope="module",
    params=[
        (KAFKA_3, Redactor(load_redaction_rules()), _with_plain_layout),
        pytest.param(
            (KAFKA_4, Redactor(load_redaction_rules(), 2), _with_plain_layout2), marks=takes_long
        ),
    ],
    ids=["3.9", "4.x"],
)
def installed(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Process:
    """Compile and install the redactor with the command that hosts use."""
    release, redactor, with_plain_layout = request.param
    folder = tmp_path_factory.mktemp("host")
    libs = unpack(folder, release, "*4j*.jar")
    subprocess.run(
        [
            "sh",
            "-c",
            redactor.build_install_command("java", str(libs)).replace("/opt/", f"{folder}/"),
        ],
        input=base64.b64encode(redactor.build_source_archive()),
        check=True,
    )
    subprocess.run(
        [*JAVA, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-d", folder,
         "-cp", next(libs.glob("slf4j-api-*")), PROGRAM], check=True,
    )  # fmt: skip
    classes = Path(redactor.directory.replace("/opt/", f"{folder}/"))
    return Process(redactor, classes, f"{libs}/*:{folder}", with_plain_layout, folder)


@pytest.fixture
def process(installed: Process, tmp_path: Path) -> Process:
    return Process(**vars(installed) | {"folder": tmp_path})


def test_secrets_are_redacted_at_every_log_level(process: Process) -> None:
    result = process.run(process.config)
    assert (result.returncode, result.stdout, result.stderr) == (0, "", "")
    log = (process.folder / "server.log").read_text()
    assert SECRET not in log
    assert log.count(MASK) == 3
    for line in ("a message\nof two lines", "RuntimeException: outer\n\tat ", "Caused by: ssl.key",
                 "Suppressed: java.lang.IllegalStateException", "WARN a warning"):  # fmt: skip
        assert line in log
    assert "a whole request" not in log
    assert process.proves()
    assert process.recorded == ["appender-file", "appender-authorizer", "redaction"]


@takes_long
def test_log_rotation_keeps_the_declared_number_and_size_of_files(process: Process) -> None:
    assert process.run(process.config, more=5).returncode == 0
    kept = {path.name: path.read_text().count("a MiB") for path in process.folder.glob("server*")}
    assert kept.keys() == {"server.log", "server.log.1", "server.log.2"}
    assert max(kept.values()) == 1


def test_redaction_check_fails_if_one_appender_has_another_layout(process: Process) -> None:
    process.run(process.with_plain_layout(process.config))
    assert process.recorded == ["appender-file"]
    assert not process.proves()


@pytest.mark.parametrize("lost", ["classes", "configuration"])
def test_nothing_is_logged_if_the_redacting_layout_or_its_log4j_config_is_missing(
    process: Process, lost: str
) -> None:
    config = process.config if lost == "classes" else ""
    process.classes = process.folder if lost == "classes" else process.classes
    result = process.run(config)
    assert SECRET not in result.stdout + result.stderr
    assert not [path for path in process.folder.glob("*.log") if path.read_text()]
    assert process.recorded == []


def test_process_exits_with_78_if_the_redacting_layout_cannot_initialize(process: Process) -> None:
    """It fails because the directory of its started-with file does not exist."""
    result = process.run(process.config.replace("started-with", "nowhere/started-with"))
    assert result.returncode == 78
    assert result.stderr.startswith("not started, as the log would not be redacted: ")
    assert SECRET not in result.stderr
