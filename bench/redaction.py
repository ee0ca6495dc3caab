"""Measure the CPU time of a log line, and a broker's throughput, with and without redaction.

    python -m bench.redaction [--only lines|broker] [--rounds 3] [--records 200000]

Lines: a new JVM logs to a file, with the default rules or with log4j's own layout, in turns. That
needs no lab. Times are medians, and a ratio is the geometric mean of each round's ratio, with a 95%
confidence interval.

Broker: creates a lab of containers (one ZooKeeper server, two brokers), and alternates the variants
on one broker.
"""

from __future__ import annotations

import argparse
import re
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Literal

from bench.figures import format_ratio, table
from bench.own_lab import OwnLab, measure_configuration, measure_in_turns
from lab.dist.__main__ import KAFKA_3, KAFKA_4, Release, unpack
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from strongbox.roles.redaction.settings import RedactionSettings
from tests.support.execution.speed import JAVA
from tests.support.local.software import compiled

LAB = OwnLab("redact", optimised=True)
_ssh = partial(LAB.ssh, "kafka1")
CONFIG = "/etc/strongbox/kafka/log4j.properties"
WITH, WITHOUT = "with redaction", "without"
_PROGRAM = Path(__file__).parent / "LogLines.java"
_EVENTS = ("Line", "Exception")


def _remove_redaction(config: str) -> str:
    """Return a configuration of log4j 1 or 2 with the same appender, but log4j's own layout."""
    for redacting, plain in (
        (r"strongbox\.RedactingLayout", "org.apache.log4j.PatternLayout"),
        (r"(.*)\.type=RedactedFile", r"\1.type=RollingFile\n\1.layout.type=PatternLayout"),
        (r"(.*)\.fileName=(.*)", r"\g<0>\n\1.filePattern=\2.%i"),
        (r"(.*)\.size=", r"\1.policy.type=SizeBasedTriggeringPolicy\n\1.policy.size="),
        (r"\.pattern=", ".layout.pattern="),
        (r".*\.([rR]ecord(As)?|files)=.*", ""),
    ):
        config = re.sub(redacting, plain, config)
    return config


def _measure_lines(
    folder: Path, release: Release, log4j: Literal[1, 2], rounds: int
) -> Iterator[list[str]]:
    """Yield a row of the table for each kind of event."""
    libs = unpack(folder, release, "*4j*.jar")
    redactor = Redactor(load_redaction_rules(), log4j)
    classes = redactor.directory.replace("/opt", compiled(redactor, libs))
    classpath = f"{classes}:{libs}/*:{folder}"
    javac = [*JAVA, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-proc:none", "-d", folder]
    subprocess.run([*javac, "-cp", next(libs.glob("slf4j-api-*")), _PROGRAM], check=True)
    log, output = redactor.make_log4j_config("kafka", RedactionSettings()), folder / "server.log"
    config = "\n".join([log.logger("", "INFO", "file"), log.appender("file", str(output))])
    config = config.replace("/run/strongbox-kafka", str(folder))
    (folder / "started-with").touch()

    def run(text: str) -> list[float]:
        path = folder / "log4j.properties"
        path.write_text(text)
        command = ["java", *log.option(str(path)).split(), "-cp", classpath, _PROGRAM.stem]
        times = subprocess.check_output(command, text=True).split()
        if not output.exists() or not output.stat().st_size:
            raise SystemExit(f"nothing was logged with:\n{text}")
        output.unlink()
        return [*map(float, times)]

    pairs = [(run(_remove_redaction(config)), run(config)) for _ in range(rounds)]
    for index, event in enumerate(_EVENTS):
        medians = [statistics.median(pair[side][index] for pair in pairs) for side in (0, 1)]
        ratio = format_ratio([redacted[index] / plain[index] for plain, redacted in pairs])
        yield [release.version, event, *(f"{median:.1f}" for median in medians), ratio]


def _compare_lines(rounds: int) -> str:
    rows: list[list[str]] = []
    releases: dict[Literal[1, 2], Release] = {1: KAFKA_3, 2: KAFKA_4}
    for log4j, release in releases.items():
        with tempfile.TemporaryDirectory(prefix="bench-redaction-") as folder:
            rows += _measure_lines(Path(folder), release, log4j, rounds)
    return table(["Kafka", "Event", "Plain, µs", "Redacted, µs", "Ratio"], rows)


def _compare_brokers(rounds: int, records: int) -> str:
    def measure(variant: str) -> dict[str, float]:
        file = "/root/with" if variant == WITH else "/root/without"
        return measure_configuration(_ssh, CONFIG, file, records)

    with LAB.up("--driver", "nspawn", "--zookeepers", "1", "--brokers", "2"):
        # Both configurations, and a unit that starts a broker with either.
        _ssh(
            f"cp {CONFIG} /root/with; sed 's/strongbox.Redacting/org.apache.log4j.Pattern/; /Record/d' "
            f"{CONFIG} >/root/without; mkdir -p /run/systemd/system/kafka.service.d; "
            "printf '[Service]\\nExecStartPost=\\n' >/run/systemd/system/kafka.service.d/bench.conf; "
            "systemctl daemon-reload"
        )
        return measure_in_turns("", (WITHOUT, WITH), rounds, measure)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=("lines", "broker"))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--records", type=int, default=200_000)
    options = parser.parse_args()
    if options.only != "broker":
        print(_compare_lines(options.rounds), end="\n\n", flush=True)
    if options.only != "lines":
        print(_compare_brokers(options.rounds, options.records))


if __name__ == "__main__":
    main()
