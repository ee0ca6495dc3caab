"""Condenses the ``--diff`` output of one step, without leaving out any setting.

1. A line that all hosts share is shown once. Any other begins with its hosts, in brackets.
2. A program of strongbox is one line.
3. A configuration file is shown without its comments and blank lines. Changes to them are one line.
4. Files with changed settings come first.
5. Digests are shortened.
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
_WITH_COMMENTS = (".properties", ".cfg", ".conf", ".service", ".timer", ".socket", ".rules")
_UNITS = (".service", ".timer", ".socket")
_DIGEST = re.compile(r"(?<![0-9a-z])([0-9a-f]{16})[0-9a-f]{24,}(?![0-9a-z])")


class _File(NamedTuple):
    path: str
    is_new: bool


def condense_step_output(
    lines_by_host: Mapping[str, Sequence[str]], everyone: Collection[str]
) -> tuple[list[str], bool]:
    """Return the lines to print for the hosts' output, and whether any are left out."""
    notes: dict[str, list[str]] = {}
    files: dict[_File, dict[str, list[str]]] = {}
    for host in sort_naturally(lines_by_host):
        notes[host], diffs = _split_output(lines_by_host[host])
        for path, hunks in diffs.items():
            created = f"{path}: create"
            is_new = hunks[0].startswith("@@ -0,0 ")
            if is_new and created in notes[host]:
                notes[host].remove(created)
            files.setdefault(_File(path, is_new), {})[host] = hunks
    settings, summaries = list[str](), list[str]()
    is_condensed = False
    for file, by_host in files.items():
        is_of_all = by_host.keys() == lines_by_host.keys()
        where = "" if is_of_all else f" [{format_host_list(by_host, everyone)}]"
        if _PROGRAM.fullmatch(file.path):
            summaries += _summarize_program(file, where, by_host, everyone)
            is_condensed = True
            continue
        condensed = {host: _condense_hunks(file, hunks) for host, hunks in by_host.items()}
        is_condensed |= condensed != by_host
        if file.is_new or any(condensed.values()):
            settings += _format_file(file, where, condensed, everyone)
        if not file.is_new and _count_changed_lines(condensed) < _count_changed_lines(by_host):
            summaries.append(f"+++ {file.path} (changed comments are left out){where}")
    return [*format_merged_output(notes, everyone), *settings, *summaries], is_condensed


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


def _summarize_program(
    file: _File, where: str, by_host: Mapping[str, Sequence[str]], everyone: Collection[str]
) -> Iterator[str]:
    sizes: dict[str, list[str]] = {}
    for host, hunks in by_host.items():
        added, removed = (sum(line.startswith(sign) for line in hunks) for sign in "+-")
        sizes.setdefault(f"+{added} -{removed}", []).append(host)
    for size, hosts in sizes.items():
        which = f" [{format_host_list(hosts, everyone)}]" if len(sizes) > 1 else where
        yield f"+++ {file.path} (strongbox's program, {size} lines){which}"


def _format_file(
    file: _File, where: str, by_host: Mapping[str, Sequence[str]], everyone: Collection[str]
) -> Iterator[str]:
    if file.is_new:
        yield f"+++ {file.path} (new){where}"
    else:
        yield from (f"--- {file.path} (now){where}", f"+++ {file.path} (wanted)")
    yield from format_merged_output(by_host, everyone)


def _count_changed_lines(by_host: Mapping[str, Sequence[str]]) -> int:
    return sum(_is_changed(line) for lines in by_host.values() for line in lines)


def _is_changed(line: str) -> bool:
    return line.startswith(("+", "-"))


def _condense_hunks(file: _File, lines: Sequence[str]) -> list[str]:
    """Return a file's hunks without comments, and without those that changed only comments."""
    hunks: list[list[str]] = []
    for line in lines:
        if line.startswith("@@"):
            hunks.append([])
        hunks[-1].append(line)
    shown: list[str] = []
    for header, *body in hunks:
        kept = _drop_comments(file, body)
        if any(map(_is_changed, kept)):
            shown += kept if file.is_new else [header, *kept]
    return [_DIGEST.sub(r"\1…", line) for line in shown]


def _drop_comments(file: _File, hunk: Sequence[str]) -> Sequence[str]:
    if not file.path.endswith(_WITH_COMMENTS):
        return hunk
    kept = []
    # After a backslash, a line is part of a value, in the old file or in the new one.
    old_continues = new_continues = False
    for line in hunk:
        sign, text = line[:1], line[1:]
        is_old, is_new = sign != "+", sign != "-"
        is_continuation = (is_old and old_continues) or (is_new and new_continues)
        continues = text.endswith("\\")
        if is_continuation or continues or not _is_comment(file, text):
            kept.append(line)
        if is_old:
            old_continues = continues
        if is_new:
            new_continues = continues
    return kept


def _is_comment(file: _File, text: str) -> bool:
    if file.path.endswith(_UNITS) and text.startswith("Description="):
        return not file.is_new
    return not text or text.startswith("#")
