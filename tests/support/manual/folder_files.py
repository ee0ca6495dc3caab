"""The kinds of files in a cluster folder, as the manual's tables list them."""

import os
import re
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

_PAGE = Path(__file__).parents[3] / "docs/threat-model.md"
#: What a killed `atomic_write` leaves. Nothing reads it.
_PARTIAL = re.compile(r"\..*\.[0-9a-f]{16}")
CHANGES = ("replaced", "rolled back", "deleted")


@dataclass(frozen=True)
class FileKind:
    """A row of the manual. *refused* has those of `CHANGES`, or is None for trusted files."""

    patterns: tuple[str, ...]
    refused: frozenset[str] | None

    @cached_property
    def _expression(self):
        either = "|".join(map(re.escape, self.patterns))
        return re.compile(re.sub(r"\\\*|\b(CLUSTER|HOST|VOLUME|NAME)\b", "[^/]*", either))

    def matches(self, path):
        return bool(self._expression.fullmatch(path.as_posix()))


def _read_kinds():
    section = _PAGE.read_text().partition("\n### What authenticates each file\n")[2]
    for line in section.partition("\n## ")[0].splitlines():
        cells = [cell.strip() for cell in line.strip("|").split("|")]
        named = re.findall(r"`(.+?)`", cells[0]) if line.startswith("|") else ()
        if patterns := tuple(it for it in named if it not in ("issuers", "crl", "ca_file")):
            outcomes = dict(zip(CHANGES, cells[2:], strict=False))
            refused = frozenset(it for it, text in outcomes.items() if text == "Refused")
            yield patterns[0], FileKind(patterns, refused if outcomes else None)


#: By their first pattern.
KINDS = dict(_read_kinds())


def list_files(folder, *below):
    """Return the relative paths of the files in a cluster folder, or in some of its subfolders."""
    paths = []
    for top in below or [""]:
        for parent, _, names in os.walk(folder / top):
            paths += map(Path(parent).relative_to(folder).joinpath, names)
    return sorted(paths)


def assert_all_listed(folder, *below):
    unlisted = [
        str(path)
        for path in list_files(folder, *below)
        if not _PARTIAL.fullmatch(path.name) and not any(it.matches(path) for it in KINDS.values())
    ]
    assert not unlisted, (
        f"{unlisted}: add this kind of file to {_PAGE.name}, and its readers to "
        "tests/unit/test_folder_files.py"
    )
