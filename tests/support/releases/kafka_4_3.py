"""Kafka 4.3, which only tests can install: it cannot unregister a controller."""

import datetime
from dataclasses import replace
from pathlib import Path

from strongbox.services.release_lines import LINES

KAFKA_4_3 = replace(
    LINES["4.4"],
    name="4.3",
    last_patch=2,
    end_of_life=datetime.date(2027, 5, 20),
    metadata_level=30,
    can_unregister_controllers=False,
    originals={
        "Compression": {
            "common/compress/Compression": "411b4e7fc70e3431",
            "common/compress/GzipCompression": "af01577f3a7da403",
        },
        "ScramDelta": {"image/ScramDelta": "38fd39661185474d"},
    },
    imports={**LINES["4.4"].imports, "kafka/*": {".utils.internals.": ".utils."}},
    tool_classes={"configs": "kafka.admin.ConfigCommand"},
    mitigated_cves=("CVE-2026-110952",),
    property_lists=Path(__file__).parents[2] / "data/kafka-4.3",
)
#: Lines for a file in a test's group_data/, with which its commands support 4.3.
SUPPORT_4_3 = f"""
import {__name__} as _kafka_4_3
_kafka_4_3.LINES["4.3"] = _kafka_4_3.KAFKA_4_3
"""
