"""strongbox's facts about each Kafka release are checked against that release's jars."""

from __future__ import annotations

import re
import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pytest

from lab.dist.__main__ import KAFKA_3, KAFKA_4, KAFKA_4_PREVIOUS, build
from strongbox.operator_io.kafka_error_codes import KAFKA_ERROR_CODES
from strongbox.roles.access.settings import _CONFIG_REFUSED as REFUSED_OF_TOPICS
from strongbox.roles.connect.settings import _REFUSED as REFUSED_OF_WORKERS
from strongbox.roles.kafka.settings import _CONFIG_REFUSED
from strongbox.roles.kafka.supported_releases import KafkaRelease, detect_kafka_release
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.services.broker_defaults import load_broker_defaults
from strongbox.services.kafka_config_validation import find_config_problem, load_config_definitions
from strongbox.services.release_lines import LINES
from strongbox.system.archive_spec import resolve_archive
from tests.support.execution.speed import JAVA
from tests.support.execution.thorough import takes_long
from tests.support.local.software import compiled, jars
from tests.support.releases.kafka_4_3 import KAFKA_4_3
from tests.support.roles.messages.evidence import newest

PROGRAM = Path(__file__).parents[1] / "data/KafkaSettings.java"
REFUSED = {"broker": _CONFIG_REFUSED, "topic": REFUSED_OF_TOPICS, "worker": REFUSED_OF_WORKERS}
VALUES = """
    0 1 -1 -2 9 10 12 22 23 1024 65536 +5 007 0x10 1_000 2147483647 2147483648 9223372036854775807
    9223372036854775808 0.3 0.5 .5 5. 1e-1 1.5 10GB 3d 1,000 true TRUE yes on zst zstd ZSTD gzip
    compact compact,delete compact;delete CreateTime createtime classic,consumer infinity disabled
    3.9 3.9.2 3.9-IV0 3.9-IV7 3.99 0.10.2 0.10.2-IV0 0.12
""".split()  # noqa: SIM905
VALUES += ["", "delete, compact"]


@dataclass
class Software:
    """An unpacked archive, and the release that strongbox detects in it."""

    release: KafkaRelease
    version: str
    libs: Path

    def settings(self, *arguments: str, stdin: str = "") -> list[str]:
        return subprocess.run(
            [*JAVA, "-cp", f"{self.libs}/*", PROGRAM, *arguments],
            input=stdin, capture_output=True, text=True, check=True,
        ).stdout.splitlines()  # fmt: skip


@pytest.fixture(
    scope="module",
    params=[KAFKA_3, KAFKA_4, pytest.param(KAFKA_4_PREVIOUS, marks=takes_long)],
    ids=lambda release: release.version,
)
def software(request: pytest.FixtureRequest) -> Iterator[Software]:
    archive = resolve_archive(str(build(release=request.param)), None)
    with patch.dict(LINES, {"4.3": KAFKA_4_3} if request.param is KAFKA_4_PREVIOUS else {}):
        yield Software(detect_kafka_release(archive), request.param.version, jars(request.param))


def test_release_metadata_matches_the_contents_of_the_kafka_archive(software: Software) -> None:
    assert software.version.startswith(f"{software.release.name}.")
    names = {path.name.partition("-")[0] for path in software.libs.iterdir()}
    assert software.release.zookeeper is ("zookeeper" in names)
    assert software.release.log4j == (1 if "reload4j" in names else 2)


def test_every_cli_tool_class_exists_in_the_kafka_archive(software: Software) -> None:
    classes = {name for jar in software.libs.iterdir() for name in zipfile.ZipFile(jar).namelist()}
    wanted = {f"{tool.main.replace('.', '/')}.class" for tool in software.release.tools}
    assert wanted <= classes


def test_error_code_table_has_every_error_of_the_release(software: Software) -> None:
    (jar,) = software.libs.glob("kafka-clients-*.jar")
    code = zipfile.ZipFile(jar).read("org/apache/kafka/common/protocol/Errors.class")
    names = {
        name.decode()
        for name in re.findall(rb"\x01\x00.([A-Z]+(?:_[A-Z]+)+)(?=[\0-\x20])", code, re.S)
    }
    assert len(names) > 100
    assert {name for name in names if "_TO_" not in name} <= {*KAFKA_ERROR_CODES}


@takes_long
def test_reading_an_empty_topic_does_not_mistake_tool_output_for_a_record(
    software: Software, tmp_path: Path
) -> None:
    """A warning of the tool about its options would be mistaken for a plaintext record."""
    (tool,) = (tool for tool in software.release.tools if tool.name == "console-consumer")
    cli = f"""#!/bin/sh
case $* in
  get-offsets) echo a:0:1 ;;
  get-offsets*) echo a:0:0 ;;
  *) set -- --bootstrap-server 127.0.0.1:1 $(echo "$*" | sed 's/^[^ ]*//;s/60000/1/')
    java -Dlog4j2.level=OFF -cp '{software.libs}/*' {tool.main} "$@" 2>said; printf 'the end' ;;
esac
"""
    assert newest(tmp_path, cli, "a") == [("a", b"the end")]
    assert "Processed a total of 0 messages" in (tmp_path / "said").read_text()


def test_broker_defaults_match_those_of_the_kafka_release(software: Software) -> None:
    released = dict(line.split("=", 1) for line in software.settings("broker", "defaults"))
    known = load_config_definitions("broker", software.release.name)
    expected = {name: value for name, value in released.items() if name in known}
    assert load_broker_defaults(software.release.name) == expected


@takes_long
@pytest.mark.parametrize("of", REFUSED)
def test_config_definitions_match_those_of_the_kafka_release(software: Software, of: str) -> None:
    released = {line.split()[0]: line.split()[1:] for line in software.settings(of, "all")}
    known = {
        name: None if item.kind == "gone" else [item.kind, *item.allowed]
        for name, item in load_config_definitions(of, software.release.name).items()
    }
    assert known == {name: released.get(name) for name in known}
    others = [name for name in released.keys() - known.keys() if not name.startswith("internal.")]
    refused = "|".join(pattern for pattern, _ in REFUSED[of])
    assert [name for name in others if not re.fullmatch(refused, name)] == []


@takes_long
@pytest.mark.parametrize("of", REFUSED)
def test_config_values_are_accepted_and_rejected_as_kafka_does(software: Software, of: str) -> None:
    known = {
        # Classes are left out: only starting a broker shows whether one exists.
        name: item
        for name, item in load_config_definitions(of, software.release.name).items()
        if item.kind not in ("class", "gone")
    }
    # "3d" is left out: Java parses it as the double 3.0.
    tried = [(name, value) for name in known for value in VALUES if value != "3d"]
    output = software.settings(of, stdin="".join(f"{name}={value}\n" for name, value in tried))
    judged = [
        (*item, find_config_problem(of, *item, release=software.release.name)) for item in tried
    ]
    wrong = [
        (verdict, item)
        for item, verdict in zip(judged, output, strict=True)
        if bool(item[-1]) != (verdict == "refused")
    ]
    assert wrong == []


@pytest.mark.parametrize("reverse", [False, True])
def test_patched_kafka_classes_load_in_any_directory_order(
    software: Software, reverse: bool
) -> None:
    """tmpfs lists files by creation time, so the copy order sets the directory order."""
    redactor = Redactor(
        load_redaction_rules(), software.release.log4j, release=software.release.name
    )
    built = Path(compiled(redactor, software.libs), redactor.directory.removeprefix("/opt/"))
    with TemporaryDirectory(dir="/dev/shm") as folder:
        for file in sorted(built.rglob("*.class"), reverse=reverse):
            copy = Path(folder, file.relative_to(built))
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(file.read_bytes())
        main = ("strongbox.Start", "strongbox.RedactingLayout")
        result = subprocess.run(
            [*JAVA, "-cp", f"{software.libs}/*:{folder}", *main], capture_output=True, text=True
        )
    assert result.returncode == 0, result.stderr


def test_kafka_is_not_started_without_one_of_its_patched_classes(
    software: Software, tmp_path: Path
) -> None:
    """Java would load Kafka's own, vulnerable class in its place."""
    redactor = Redactor(
        load_redaction_rules(), software.release.log4j, release=software.release.name
    )
    built = Path(compiled(redactor, software.libs), redactor.directory.removeprefix("/opt/"))
    patched = [file for file in built.glob("org/**/*.class") if "$" not in file.name]
    assert patched
    for file in patched:
        folder = shutil.copytree(built, tmp_path / file.stem)
        (folder / file.relative_to(built)).unlink()
        main = ("strongbox.Start", "strongbox.RedactingLayout")
        result = subprocess.run(
            [*JAVA, "-cp", f"{software.libs}/*:{folder}", *main], capture_output=True, text=True
        )
        assert result.returncode == 1
        assert f"{file.name} is missing" in result.stderr
