"""Compares the CPU time of the audit classes with that of an earlier commit, without a lab.

    python -m bench.audit_change COMMIT [--rounds 3]

Runs AuditLines.java with each set of classes in turn, on Kafka 4's jars, and prints a table in
Markdown.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from lab.dist.__main__ import KAFKA_4
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import load_redaction_rules
from tests.support.local.software import compiled, jars

_HERE = Path(__file__).parent
# Where the Java sources are, and where they were up to release 8726355.
_SOURCES = ("strongbox/java", "strongbox/roles/common/java")
# By their position in what AuditLines.java prints.
_FIGURES = {
    3: "Bytes written per period",
    4: "CPU ns per topic, 7 topics per request",
    5: "CPU ns per request with 1 topic",
}


def _compile(commit: str, classpath: str, folder: Path) -> None:
    listing = ["git", "ls-tree", "--name-only", commit, *_SOURCES]
    (tree,) = subprocess.check_output(listing, cwd=_HERE.parent, text=True).split()
    archive = subprocess.check_output(["git", "archive", f"{commit}:{tree}"], cwd=_HERE.parent)
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
    sources = [*folder.glob("kafka/**/*.java"), *folder.glob("kafka4/*.java")]
    sources = [it for it in sources if it.stem != "CodecTrial"]  # its imports are Kafka 3's
    subprocess.run(["javac", "-proc:none", "-cp", classpath, "-d", folder, *sources], check=True)


def _measure(classpath: str) -> list[int]:
    command = ["java", "-XX:+UseSerialGC", "-cp", classpath, str(_HERE / "AuditLines.java")]
    return [*map(int, subprocess.check_output(command, stderr=subprocess.DEVNULL).split()[-6:])]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("--rounds", type=int, default=3)
    asked = parser.parse_args()
    libs, redactor = jars(KAFKA_4), Redactor(load_redaction_rules(), 2)
    classes = redactor.directory.replace("/opt", compiled(redactor, libs), 1)
    current = f"{classes}:{libs}/*"
    with TemporaryDirectory() as earlier:
        _compile(asked.commit, current, Path(earlier))
        rounds = [
            (_measure(f"{earlier}:{current}"), _measure(current)) for _ in range(asked.rounds)
        ]
    print(f"| Measurement | {asked.commit} | Working tree | Ratio |\n|---|---|---|---|")
    for at, name in _FIGURES.items():
        before, after = (statistics.median(one[side][at] for one in rounds) for side in (0, 1))
        ratios = sorted(new[at] / old[at] for old, new in rounds)
        print(
            f"| {name} | {before:,.0f} | {after:,.0f} | "
            f"{statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f}) |"
        )


if __name__ == "__main__":
    main()
