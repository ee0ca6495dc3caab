"""Describes each Kafka release line that strongbox supports, in one record. Pure.

EXTENDING.md has the steps for a new line.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal


@dataclass(frozen=True, kw_only=True)
class ReleaseLine:
    """What strongbox needs to know of a Kafka release line, such as 4.4.

    :param last_patch: the last patch release whose properties and classes were examined.
    :param end_of_life: when Apache's fixes end. It publishes no dates, and plans to maintain three
        lines of four months each. So this is the release day of the third later line or, until
        that is known, a year after the line's own.
    :param metadata_level: the highest level of ``metadata.version`` that it can read.
    :param log4j: the major version of Log4j that it uses.
    :param has_zookeeper: it includes and supports ZooKeeper; otherwise it needs KRaft.
    :param can_unregister_controllers: without that, a removed controller blocks finalising.
    :param originals: for each class that strongbox replaces in this line, the digest of each class
        whose code the replacement hides, bypasses or implements. The names are relative to
        ``org/apache/kafka``, and the digests come from `digest_classes`.
    :param imports: for a pattern of strongbox's Java sources, the packages that this line has
        moved: the text in the source, and what it becomes.
    :param tool_classes: the main class of each `kafka-cli` tool that is not where the line's major
        version usually has it.
    :param mitigated_cves: the advisories whose mitigation strongbox applies to this line.
    :param property_lists: the folder with ``broker-configs-NAME.txt`` and its like.
    """

    name: str
    last_patch: int
    end_of_life: datetime.date
    metadata_level: int
    log4j: Literal[1, 2]
    has_zookeeper: bool
    can_unregister_controllers: bool
    originals: Mapping[str, Mapping[str, str]]
    imports: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    tool_classes: Mapping[str, str] = field(default_factory=dict)
    mitigated_cves: Collection[str] = ()
    property_lists: Path = Path(__file__).parent / "templates"

    @property
    def major(self) -> int:
        return int(self.name.partition(".")[0])

    def describe_end_of_life(self, today: datetime.date) -> str:
        """Return what follows the name of a release that is past its end of life, or else ""."""
        if today <= self.end_of_life:
            return ""
        return (
            f"is past its end of life (about {self.end_of_life:%Y-%m}, by strongbox's estimate), "
            "so further fixes are uncertain"
        )


_KAFKA_3_9 = ReleaseLine(
    name="3.9",
    last_patch=2,
    end_of_life=datetime.date(2026, 2, 17),
    metadata_level=21,
    log4j=1,
    has_zookeeper=True,
    can_unregister_controllers=False,
    originals={
        "Compression": {
            "common/compress/Compression": "169012a8be24bd81",
            "common/compress/GzipCompression": "6db09d6329f14be3",
        },
        "ConfigTransformer": {"common/config/ConfigTransformer": "e3114f7c5f161700"},
        "ByteBufferAccessor": {
            "common/protocol/ByteBufferAccessor": "13ef204c8d12efdb",
            "common/protocol/Readable": "d219bf7eca5bef12",
            "common/protocol/Writable": "98d2495b3fcd5cab",
        },
        "ScramDelta": {"image/ScramDelta": "10bfdb6ae7f1364f"},
    },
    mitigated_cves=(
        "CVE-2025-27817", "CVE-2026-33558", "CVE-2026-83525", "CVE-2026-110952", "CVE-2026-111073",
        "CVE-2026-111108", "CVE-2026-111115", "CVE-2026-112375", "CVE-2026-114349",
        "CVE-2026-115644", "CVE-2026-116593",
    ),
)  # fmt: skip

_KAFKA_4_4 = ReleaseLine(
    name="4.4",
    last_patch=0,
    end_of_life=datetime.date(2027, 10, 22),
    metadata_level=33,
    log4j=2,
    has_zookeeper=False,
    can_unregister_controllers=True,
    originals={
        "Compression": {
            "common/compress/Compression": "2202c066a7ca7f58",
            "common/compress/GzipCompression": "8a213c5e94166a5f",
        },
        "ScramDelta": {"image/ScramDelta": "38fd39661185474d"},
    },
    imports={
        "kafka/CodecTrial.java": {
            "import org.apache.kafka.common.record.": (
                "import org.apache.kafka.common.record.internal."
            )
        },
        "connect/*": {
            "javax.ws.rs": "jakarta.ws.rs",
            "javax.servlet": "jakarta.servlet",
            "org.eclipse.jetty.servlet": "org.eclipse.jetty.ee10.servlet",
        },
    },
)

#: The supported lines by name, in any order. Tests add one, so read it at the time of use.
LINES = {line.name: line for line in (_KAFKA_3_9, _KAFKA_4_4)}
#: The line of clusters with ZooKeeper.
ZOOKEEPER_LINE = _KAFKA_3_9
#: The line that is recommended for KRaft.
DEFAULT_LINE = _KAFKA_4_4


def list_lines() -> list[ReleaseLine]:
    """Return the supported lines, the oldest first."""
    return sorted(LINES.values(), key=lambda line: [*map(int, line.name.split("."))])


def find_line(version: str) -> ReleaseLine | None:
    """Return the supported line of a version such as ``4.4.1``, or None."""
    found = re.match(r"\d+\.\d+", version)
    return LINES.get(found[0]) if found else None


def select_line(name: str, major: int) -> ReleaseLine:
    """Return the named line or, for a caller that names none, the usual one of a major version."""
    if name:
        return LINES[name]
    return ZOOKEEPER_LINE if major == ZOOKEEPER_LINE.major else DEFAULT_LINE
