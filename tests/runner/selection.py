"""Reads ``tests/runner/long.toml``, and decides by it which long tests a change affects."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path, PurePosixPath

MAP_FILE = "tests/runner/long.toml"


@dataclass(frozen=True)
class Rule:
    """A change to a file that matches one of `patterns` selects `tests`."""

    patterns: tuple[str, ...]
    tests: tuple[str, ...]

    def matches(self, path: str) -> bool:
        return any(fnmatchcase(path, pattern) for pattern in self.patterns)


@dataclass(frozen=True)
class LongTestMap:
    """:ivar shared: the files that use the shared clusters of ``tests/lab``.
    :ivar needs: the program without which a file runs no test.
    :ivar minutes: each job's estimate, by its name.
    :ivar ci: the jobs of `make test-scenarios`.
    """

    rules: tuple[Rule, ...]
    shared: frozenset[str] = frozenset()
    needs: Mapping[str, str] = field(default_factory=dict)
    minutes: Mapping[str, float] = field(default_factory=dict)
    ci: tuple[str, ...] = ()

    @property
    def tests(self) -> set[str]:
        """All long tests. Each is the path of a test file, or ``make TARGET``."""
        return {test for rule in self.rules for test in rule.tests}

    def estimate(self, job: str) -> float:
        """Return a job's minutes. One that is not listed yet counts as the longest."""
        return self.minutes.get(job, max(self.minutes.values(), default=0))

    def find_job(self, file: str) -> str:
        """Return the name of the job that runs a test file; empty if that is its folder's."""
        listed = (job for job in self.minutes if file in _expand([job]))
        return next(listed, file if file in self.tests else "")

    def select(self, changed: Collection[str], test_sources: Mapping[str, str]) -> set[str]:
        """Return the long tests that the changed files affect.

        :param test_sources: the text of each Python file under ``tests/``, by path.
        """
        selected = find_dependents(changed, test_sources) & self.tests
        for rule in self.rules:
            if any(map(rule.matches, changed)):
                selected.update(rule.tests)
        return selected


def load(project: Path) -> LongTestMap:
    data = tomllib.loads((project / MAP_FILE).read_text())
    rules = (
        Rule(_expand(rule["paths"]), tuple(map(_full_name, _expand(rule["tests"]))))
        for rule in data["rule"]
    )
    shared = frozenset(map(_full_name, _expand(data.get("shared", ()))))
    needs = {_full_name(name): program for name, program in data.get("needs", {}).items()}
    minutes = {_full_name(name): it for name, it in data.get("minutes", {}).items()}
    return LongTestMap(tuple(rules), shared, needs, minutes, tuple(data["ci"]))


def _full_name(name: str) -> str:
    if "/" not in name:
        return name
    return f"tests/{name}" if name.endswith("/*") else f"tests/{name}.py"


def _expand(patterns: Iterable[str]) -> tuple[str, ...]:
    """Expand ``{a,b}`` as a shell does."""
    expanded: list[str] = []
    for pattern in patterns:
        if match := re.fullmatch(r"(.*?)\{(.*?)\}(.*)", pattern):
            expanded += _expand(match[1] + choice + match[3] for choice in match[2].split(","))
        else:
            expanded.append(pattern)
    return tuple(expanded)


def find_dependents(changed: Collection[str], test_sources: Mapping[str, str]) -> set[str]:
    """Return the changed files under ``tests/``, and all that use them directly or indirectly."""
    pending = [path for path in changed if path.startswith("tests/")]
    found = set(pending)
    while pending:
        users = _find_users(PurePosixPath(pending.pop()), test_sources) - found
        found |= users
        pending += users
    return found


def _find_users(file: PurePosixPath, test_sources: Mapping[str, str]) -> set[str]:
    """Return the sources that import the file, name it, or have it as their conftest.py."""
    package, stem = re.escape(".".join(file.parent.parts)), re.escape(file.stem)
    usage = rf"\b{package}\.{stem}\b|from {package} import (\([^)]*|.*)\b{stem}\b"
    # Test files are also named in comments and in the scheduler's lists.
    if not file.name.startswith(("test_", "conftest", "__")):
        usage += rf"""|["/]{re.escape(file.name)}\b"""
    is_conftest = file.name == "conftest.py"
    return {
        path
        for path, text in test_sources.items()
        if (file.stem in text and re.search(usage, text))  # the first test is much faster
        or (is_conftest and path.startswith(f"{file.parent}/"))
    }
