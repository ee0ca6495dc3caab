"""Runs Apache Kafka's compiled tests against strongbox's classes, with tests/data/apache_tests."""

from __future__ import annotations

import re
import subprocess
import zipfile
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from lab.dist.__main__ import Release
from lab.state import PROJECT
from tests.support.execution.speed import HANGS_S, JAVA
from tests.support.local.access import Ours, compile_ours
from tests.support.local.frameworks import run_for_output
from tests.support.local.software import jars

_PROGRAMS = PROJECT / "tests/data/apache_tests"
# The tests listen on all addresses, and resolve the host's name.
_ONLY_LOOPBACK = (
    "unshare", "--net", "--uts",
    "sh", "-c", 'ip link set lo up && hostname localhost && exec "$@"', "sh",
)  # fmt: skip
_OPTIONS = (
    "-Xmx2g",
    "-Djunit.jupiter.execution.timeout.default=5m",
    "-Dkeystore.pkcs12.certPbeIterationCount=1",
    "-Dkeystore.pkcs12.macIterationCount=1",
)


@dataclass(frozen=True)
class Difference:
    """Cases that are meant to fail with strongbox's classes.

    :ivar error: a part of each case's exception, so that no other failure passes for this one.
    """

    reason: str
    error: str
    cases: Collection[str]


@dataclass(frozen=True)
class Suite:
    """Apache's test classes for one subject, and what is expected of them.

    :ivar classes: a pattern for the end of the classes' full names.
    :ivar min_passed: the number of cases that must pass.
    :ivar min_calls: how often each of strongbox's methods must be called: see
        SubstitutionAgent.java, also for *mode*.
    :ivar broken: the cases that fail on Kafka's own classes too.
    :ivar omitted: the methods that are not run, each with the reason.
    :ivar stops_clock: for tests that allow only a second between creating and validating a record.
    """

    classes: str
    min_passed: int
    min_calls: Mapping[str, int]
    differences: Collection[Difference] = ()
    broken: Collection[str] = ()
    omitted: Mapping[str, str] = field(default_factory=dict)
    mode: str = "ours"
    stops_clock: bool = False


@dataclass
class _Results:
    """:ivar errors: the exception of each failed case, by JUnit's unique ID."""

    passed: int = 0
    errors: dict[str, str] = field(default_factory=dict)
    calls: dict[str, int] = field(default_factory=dict)


@dataclass(frozen=True)
class Harness:
    """Apache's tests of one release, and the compiled programs that run them."""

    folder: Path
    ours: Ours

    @classmethod
    def build(cls, release: Release, folder: Path) -> Harness:
        run_for_output(
            "mvn", "-q", "-B", "--strict-checksums", "-f", _PROGRAMS / "pom.xml",
            f"-Pkafka{release.version.partition('.')[0]}", f"-Dkafka={release.version}",
            f"-DoutputDirectory={folder}/jars", f"-DmarkersDirectory={folder}",
            "dependency:copy-dependencies", cwd=folder,
        )  # fmt: skip
        harness = cls(folder, compile_ours(jars(release)))
        run_for_output(
            *JAVA, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-proc:none", "-d", folder,
            "-cp", ":".join(harness._list_class_path()), *_PROGRAMS.glob("*.java"), cwd=folder,
        )  # fmt: skip
        with zipfile.ZipFile(folder / "agent.jar", "w") as jar:
            jar.writestr("META-INF/MANIFEST.MF", "Premain-Class: strongbox.SubstitutionAgent\n")
        return harness

    def check(self, suite: Suite, folder: Path) -> None:
        """Run the suite, and assert what it expects.

        The failed cases then run on Kafka's own classes. One that fails there too, with the same
        type of exception, is no difference, but must be listed as broken.
        """
        ours = self._run(suite, suite.mode, self._find_classes(suite.classes), folder)
        stock = self._run(suite, "stock", ours.errors, folder) if ours.errors else _Results()
        assert not stock.calls
        differences, broken = {}, {}
        for case, error in ours.errors.items():
            if error.partition(":")[0] == stock.errors.get(case, "").partition(":")[0]:
                broken[_name_case(case)] = error
            else:
                differences[_name_case(case)] = error
        print(f"passed: {ours.passed}; differences: {len(differences)}; calls: {ours.calls}")
        listed = {case: it.error for it in suite.differences for case in it.cases}
        unexpected = [
            f"{case}: {error}"
            for case, error in differences.items()
            if case not in listed or listed[case] not in error
        ]
        assert not unexpected, "\n".join([f"stack traces are in {folder}", *unexpected])
        assert listed.keys() - differences.keys() == set(), "these no longer differ"
        assert broken.keys() == {*suite.broken}, broken
        assert ours.passed >= suite.min_passed
        for method, minimum in suite.min_calls.items():
            assert ours.calls.get(method, 0) >= minimum, method

    def _list_class_path(self) -> list[str]:
        """Expand the wildcards, which only Java's launcher would do."""
        entries = [*self.ours.classpath.split(":"), f"{self.folder}/jars/*", str(self.folder)]
        return [
            str(path)
            for it in map(Path, entries)
            for path in (sorted(it.parent.glob("*.jar")) if it.name == "*" else [it])
        ]

    def _find_classes(self, pattern: str) -> list[str]:
        names: list[str] = []
        for path in self.folder.glob("jars/kafka*-test.jar"):
            with zipfile.ZipFile(path) as jar:
                names += (it.removesuffix(".class").replace("/", ".") for it in jar.namelist())
        return sorted(it for it in names if re.search(rf"\.({pattern})$", it))

    def _run(self, suite: Suite, mode: str, selected: Collection[str], parent: Path) -> _Results:
        folder = parent / mode
        folder.mkdir()
        (folder / "selected").write_text("\n".join(selected))
        command = [
            *_ONLY_LOOPBACK, *JAVA, *_OPTIONS, f"-Djava.io.tmpdir={folder}",
            f"-Dstrongbox.revoked={folder}/revoked", f"-javaagent:{self.folder}/agent.jar={mode}",
            f"-Dstops.clock={suite.stops_clock}", "-cp", ":".join(self._list_class_path()),
            *([] if mode == "stock" else ["strongbox.Start"]), "strongbox.RunCases", *suite.omitted,
        ]  # fmt: skip
        with (folder / "output").open("wb") as output:
            done = subprocess.run(
                command, cwd=folder, stdout=output, stderr=output, timeout=HANGS_S, check=False
            )
        assert done.returncode == 0, (folder / "output").read_text(errors="replace")[-3000:]
        results = _Results()
        for line in (folder / "results").read_text().splitlines():
            status, name, value = line.split("\t")
            if status == "SUCCESSFUL":
                results.passed += 1
            elif status == "FAILED":
                results.errors[name] = value
            elif status == "CALLS":
                results.calls[name] = int(value)
        return results


def _name_case(unique_id: str) -> str:
    """Return ``Class.method``, followed by ``#N`` for the Nth case of a parameterized test."""
    values = [it.partition("(")[0] for it in re.findall(r":([^]]*)]", unique_id)[1:]]
    return ".".join(it.rpartition(".")[2] for it in values).replace(".#", "#")
