"""Condenses the ``--diff`` output of one step, without leaving out any setting.

1. A line that all hosts share is shown once. Any other begins with its hosts, in brackets.
2. A program of strongbox is one line.
3. A new configuration file is shown without its comments and blank lines.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from strongbox.runtime.host_list_abbreviation import sort_naturally
from strongbox.runtime.run_output_lines import format_host_list, format_merged_output

#: The environment variable that turns all of this off.
FULL_DIFF = "STRONGBOX_FULL_DIFF"
_HUNK = re.compile(r"@@ -\d+(?:,(\d+))? \+\d+(?:,(\d+))? @@")
_PROGRAM = re.compile(r"/usr/local/(lib|libexec|sbin)/strongbox[-/].+|/usr/(local/)?bin/kafka-cli")
_WITH_COMMENTS = (".properties", ".cfg", ".conf", ".service", ".timer")


class _File(NamedTuple):
    path: str
    is_new: bool


def condense_step_output(
    said: Mapping[str, Sequence[str]], everyone: Collection[str]
) -> tuple[list[str], bool]:
    """Return the lines to print for the hosts' output, and whether any are left out."""
    notes: dict[str, list[str]] = {}
    files: dict[_File, dict[str, list[str]]] = {}
    for host in sort_naturally(said):
        notes[host], diffs = _split_output(said[host])
        for path, hunks in diffs.items():
            created = f"{path}: create"
            is_new = hunks[0].startswith("@@ -0,0 ")
            if is_new and created in notes[host]:
                notes[host].remove(created)
            files.setdefault(_File(path, is_new), {})[host] = hunks
    lines = [*format_merged_output(notes, everyone)]
    for file, by_host in files.items():
        is_of_all = by_host.keys() == said.keys()
        where = "" if is_of_all else f" [{format_host_list(by_host, everyone)}]"
        lines += _format_file(file, where, by_host, everyone)
    return lines, any(file.is_new or _PROGRAM.fullmatch(file.path) for file in files)


def _split_output(lines: Sequence[str]) -> tuple[list[str], dict[str, list[str]]]:
    """Separate a host's messages from the hunks of each file.

    A hunk's end is found by its line counts, as a file's content may look like a header.
    """
    notes: list[str] = []
    diffs: dict[str, list[str]] = {}
    hunks: list[str] | None = None
    old = new = at = 0
    while at < len(lines):
        line, at = lines[at], at + 1
        header = re.fullmatch(r"--- (.+) \(now\)", line)
        if hunks is not None and (old > 0 or new > 0):
            hunks.append(line)
            old, new = old - (not line.startswith("+")), new - (not line.startswith("-"))
        elif hunks is not None and (counts := _HUNK.fullmatch(line)):
            hunks.append(line)
            old, new = (int(count or 1) for count in counts.groups())
        elif header and lines[at + 1 :] and _HUNK.fullmatch(lines[at + 1]):
            hunks, at = diffs.setdefault(header[1], []), at + 1
        else:
            notes.append(line)
    return notes, diffs


def _format_file(
    file: _File, where: str, by_host: Mapping[str, Sequence[str]], everyone: Collection[str]
) -> Iterator[str]:
    if _PROGRAM.fullmatch(file.path):
        sizes: dict[str, list[str]] = {}
        for host, hunks in by_host.items():
            added, removed = (sum(line.startswith(sign) for line in hunks) for sign in "+-")
            sizes.setdefault(f"+{added} -{removed}", []).append(host)
        for size, hosts in sizes.items():
            which = f" [{format_host_list(hosts, everyone)}]" if len(sizes) > 1 else where
            yield f"+++ {file.path} (strongbox's program, {size} lines){which}"
        return
    if file.is_new:
        yield f"+++ {file.path} (new){where}"
        by_host = {host: _drop_comments(file.path, hunks[1:]) for host, hunks in by_host.items()}
    else:
        yield from (f"--- {file.path} (now){where}", f"+++ {file.path} (wanted)")
    yield from format_merged_output(by_host, everyone)


def _drop_comments(path: str, lines: Sequence[str]) -> Sequence[str]:
    if not path.endswith(_WITH_COMMENTS):
        return lines
    # After a backslash, such a line is part of a value.
    return [
        line
        for before, line in zip(["", *lines], lines, strict=False)
        if before.endswith("\\") or not (line == "+" or line.startswith("+#"))
    ]
