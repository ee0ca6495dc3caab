"""Reads audit events from a log file or a SIEM's export: JSON lines, a JSON document, or CSV.

Hashes cover an event's text, so the original text is preferred wherever a receiver has kept it
beside the fields that it parsed.
"""

from __future__ import annotations

import csv
import gzip
import io
import json
import re
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TextIO

import webencodings

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import MIB
from strongbox.roles.audit.host.event_fields import AuditEvent, Fields, is_event

ORIGINAL_FIELDS = "_raw in Splunk, SyslogMessage in Sentinel, event.original in Elastic"
# Tried before other fields, which may hold text from within an event.
_ORIGINAL = ("_raw", "SyslogMessage", "RawData", "event.original", "event", "original", "log")
# The attributes that strongbox writes. A receiver has added any other.
_WRITTEN = frozenset({
    "activity_id", "activity_name", "actor", "api", "app", "auth_protocol", "category_uid",
    "class_uid", "count", "device", "dst_endpoint", "end_time", "message", "metadata", "process",
    "resources", "severity_id", "src_endpoint", "start_time", "status_detail", "status_id", "time",
    "type_uid", "unmapped", "user",
})  # fmt: skip
_CSV_HEADER = re.compile(r"[^{\[]*\b(?:_raw|SyslogMessage|RawData|original|message|log)\b[^{]*")
# The start of an array, or of an indented object.
_DOCUMENT = re.compile(r'\s*(?:\[\s*(?:[{"]|$)|\{\s*$)')
_BETWEEN_ITEMS = re.compile(r"[\s,\[\]]*")
# Of one line, row or JSON object. A file may have any size.
_LONGEST_ITEM = 128 * MIB
_TOO_LONG = f"one line or JSON object in it is larger than {_LONGEST_ITEM // MIB} MiB"


class ExportError(OperatorError):
    """A file cannot be read, or holds no audit event."""


def read_exported_events(paths: Iterable[Path]) -> Iterator[AuditEvent | None]:
    """Yield the events in these files, and None for each line or row that is not one.

    :raises ExportError: for a file that cannot be read or has no event.
    """
    for path in paths:
        has_event = False
        try:
            for event in _read_export_file(path):
                has_event = has_event or bool(event)
                yield event
        except (OSError, EOFError, ValueError, RecursionError, csv.Error, zlib.error) as error:
            reason = getattr(error, "strerror", None) or error
            raise ExportError(
                f"{path}: cannot be read: {reason}; give a readable export of audit events, as "
                "JSON or CSV (strongbox help audit)"
            ) from None
        if not has_event:
            raise ExportError(
                f"{path}: no audit events found: export them as JSON or CSV with their original "
                f"text ({ORIGINAL_FIELDS})"
            )


def _read_export_file(path: Path) -> Iterator[AuditEvent | None]:
    with ExitStack() as stack:
        file: Any = stack.enter_context(path.open("rb"))
        if file.peek(2).startswith(b"\x1f\x8b"):
            file = stack.enter_context(gzip.open(file))
        _, encoding = webencodings.decode(file.peek(2)[:2], "utf-8")
        text = io.TextIOWrapper(file, encoding.name, errors="replace", newline="")
        start = text.readline(MIB).removeprefix("\ufeff")
        while start.isspace():
            start = text.readline(MIB)
        lines = _read_lines(start, text)
        if _DOCUMENT.match(start):
            for item in _read_json_items(start, text):
                yield from _events_or_none_placeholder(_find_events_in_json_value(item))
        elif _CSV_HEADER.fullmatch(start) and not start.startswith("<"):
            csv.field_size_limit(_LONGEST_ITEM)
            for row in csv.DictReader(lines, delimiter=max(",;\t", key=start.count)):
                yield next(_find_events_in_json_value(row), None)
        else:
            for line in filter(str.strip, lines):
                yield from _events_or_none_placeholder(_events_in_text(line))


def _read_lines(start: str, text: TextIO) -> Iterator[str]:
    """Yield the lines of a text with their ends. *start* has been read from it already."""
    line = start
    if not start.endswith(("\n", "\r")):
        line += text.readline(_LONGEST_ITEM)
    while line:
        if len(line) > _LONGEST_ITEM:
            raise ValueError(_TOO_LONG)
        yield line
        line = text.readline(_LONGEST_ITEM + 1)


def _read_json_items(start: str, text: TextIO) -> Iterator[Any]:
    """Yield the items of JSON arrays, and objects that follow each other as jq prints them."""
    decoder = json.JSONDecoder()
    buffer, position, open_arrays = start, 0, 0
    while True:
        between = _BETWEEN_ITEMS.match(buffer, position)
        assert between is not None
        open_arrays += between[0].count("[") - between[0].count("]")
        try:
            item, position = decoder.raw_decode(buffer, between.end())
        except json.JSONDecodeError as error:
            buffer, position = buffer[between.end() :], 0
            if len(buffer) >= _LONGEST_ITEM:
                raise ValueError(f"{_TOO_LONG}, or invalid") from None
            # Doubling the buffer keeps the time in proportion to a long item.
            if more := text.read(min(max(MIB, len(buffer)), _LONGEST_ITEM - len(buffer))):
                buffer += more
            elif buffer or open_arrays:
                raise ValueError(f"its JSON is incomplete or invalid ({error.msg})") from None
            else:
                return
        else:
            yield item


def _events_or_none_placeholder(events: Iterable[AuditEvent]) -> list[AuditEvent | None]:
    found: list[AuditEvent | None] = [*events]
    return found or [None]


def _events_in_text(text: str) -> Iterator[AuditEvent]:
    """Find the events in JSON that may follow a prefix, such as a syslog header."""
    text = text.strip()
    if "class_uid" not in text:
        return
    for start in (0, text.find("{")):
        try:
            value, end = json.JSONDecoder().raw_decode(text, max(start, 0))
        except ValueError:
            continue
        if not isinstance(value, dict | list):  # a prefix that begins with a number
            continue
        if isinstance(value, dict) and is_event(value) and value.keys() <= _WRITTEN:
            written = text[start:end].encode(errors="replace")
            # A receiver that parses and prints an event can change spaces, escapes and the order
            # of keys. Java and Python differ only in the case of escapes.
            again = _reserialize_event(value)
            yield AuditEvent(written, value) if written.lower() == again.text.lower() else again
        else:
            yield from _find_events_in_json_value(value)
        return


def _find_events_in_json_value(value: Any) -> Iterator[AuditEvent]:
    if isinstance(value, str):
        yield from _events_in_text(value)
    elif isinstance(value, list):
        for item in value:
            yield from _find_events_in_json_value(item)
    elif is_event(value):
        # An event's message can quote a forged event, but that cannot contain the same hash.
        same = (it for it in _events_in_fields(value) if it.fields["unmapped"] == value["unmapped"])
        yield next(same, None) or _reserialize_event(value)
    elif isinstance(value, dict):
        yield from _events_in_fields(value)


def _events_in_fields(fields: Mapping[str, Any]) -> list[AuditEvent]:
    """Return the audit events embedded in a SIEM record, from the first field that has any. Fields
    for the original text are tried first.
    """
    keys = sorted(fields, key=lambda key: key not in _ORIGINAL)
    if "class_uid" in fields and not is_event(fields):
        # If the event was parsed into columns, skip its own fields: a local user may have written
        # its message.
        keys = [key for key in keys if key not in _WRITTEN]
    return next(filter(None, ([*_find_events_in_json_value(fields[key])] for key in keys)), [])


def _reserialize_event(parsed: Fields) -> AuditEvent:
    """Serialize a parsed event as its writer does, to recover the text that was hashed."""
    fields = {key: value for key, value in parsed.items() if key in _WRITTEN}
    # Earlier releases did not sort the keys of host events.
    is_sorted = "cursor" not in fields["unmapped"] or "log_name" in fields["metadata"]
    text = json.dumps(fields, separators=(",", ":"), ensure_ascii=False, sort_keys=is_sorted)
    return AuditEvent(text.encode(errors="replace"), fields, is_original=False)
