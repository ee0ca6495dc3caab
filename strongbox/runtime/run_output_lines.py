"""Formats the lines that a run prints. `strongbox.runtime.run_reporter` decides when to
print them.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Collection, Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from typing import TYPE_CHECKING

from strongbox.operator_io.text import count_with_noun
from strongbox.runtime.host_list_abbreviation import collapse_host_ranges, sort_naturally

if TYPE_CHECKING:
    from strongbox.engine.changes import ChangeCounts

#: Begins each line below a step's name.
STEP_INDENT = "  "
# How many lines a step has without --diff, apart from destructive changes.
_MAX_CHANGES = 50
# How many different causes of a failure are named.
_MAX_LISTED = 3
# A failed command gives its reason in its first line or in its last lines. A failed start quotes
# three logs.
_TAIL_LINES = 40
_INDENT = "    "
_MAX_CAUSE_LENGTH = 300
_BARRIER_PREFIX = "wait for all hosts: "
# The last line of systemctl, when a unit does not start.
_SYSTEMCTL_HINT = 'See "systemctl status '
CONNECTION_LOST = "its SSH connection was lost"
_SPACE = "disk space is freed (df -h and df -i show the full file system)"
# Known error texts, each with the condition that must hold before the next run.
_RETRY_CONDITIONS = {
    "No space left on device": _SPACE,
    # An upload to a full disk: SFTP has no error code for that.
    "size mismatch in put!": _SPACE,
    "OSError('Failure',)": _SPACE,
    "Read-only file system": "the file system is writable again (dmesg shows the cause)",
    "Error reading SSH protocol banner": "its SSH server answers within seconds (try ssh)",
    "No host key for": "its key is in known_hosts (get it with ssh-keyscan, and verify it)",
    CONNECTION_LOST: "SSH reaches it again",
}


def is_non_barrier_step(name: str) -> bool:
    """Return whether the operation `name` is a real step, not a barrier at which hosts
    only wait.
    """
    return not name.startswith(_BARRIER_PREFIX)


def format_host_list(names: Collection[str], everyone: Collection[str]) -> str:
    """Return the host names with ranges collapsed, or "all N hosts" if they are `everyone`."""
    if len(names) > 1 and {*names} == {*everyone}:
        return f"all {len(names)} hosts"
    return " ".join(collapse_host_ranges(names))


def format_step(
    name: str,
    changed: Collection[str],
    reasons: Mapping[str, Sequence[str]],
    everyone: Collection[str] = (),
    width: int = 0,
) -> str:
    """Return the lines of `list_step_lines` as one text, wrapped at *width* unless that is 0."""
    lines = list_step_lines(name, changed, reasons, everyone)
    return "\n".join(wrap_line(line, width) if width else line for line in lines)


def list_step_lines(
    name: str,
    changed: Collection[str],
    reasons: Mapping[str, Sequence[str]],
    everyone: Collection[str],
    destructive: Collection[str] = (),
) -> list[str]:
    """Return a line with a pyinfra operation's name and hosts, and then a line for each change.

    A long list is cut, except for its destructive changes.

    :param reasons: the operation's messages by host, including hosts on which it changes nothing.
    :param destructive: those of the messages that belong to destructive changes.
    """
    hosts = sort_naturally({*changed, *reasons})
    where = (
        "" if len(hosts) == 1 and hosts[0] in name.split() else format_host_list(hosts, everyone)
    )
    by_host = {host: [*dict.fromkeys(filter(None, reasons.get(host, ())))] for host in hosts}
    merged = _merge_lines(by_host)
    # To say that one line is left out would take a line too.
    most = len(merged) if len(merged) == _MAX_CHANGES + 1 else _MAX_CHANGES
    shown = [
        _prefix_with_hosts(line, its_hosts, len(hosts), everyone)
        for at, (line, its_hosts) in enumerate(merged)
        if at < most or line in destructive
    ]
    if omitted := len(merged) - len(shown):
        shown.append(f"and {count_with_noun(omitted, 'more line')}, which --diff prints")
    return [f"{name} [{where}]" if where else name, *(f"{STEP_INDENT}{it}" for it in shown)]


def format_merged_output(
    lines_by_host: Mapping[str, Sequence[str]], everyone: Collection[str]
) -> Iterator[str]:
    """Yield each line of the hosts once. One that not all of them have begins with its hosts."""
    for line, hosts in _merge_lines(lines_by_host):
        yield _prefix_with_hosts(line, hosts, len(lines_by_host), everyone)


def _prefix_with_hosts(
    line: str, hosts: Collection[str], hosts_of_step: int, everyone: Collection[str]
) -> str:
    if len(hosts) == hosts_of_step:
        return line
    return f"[{format_host_list(hosts, everyone)}] {line}"


def _merge_lines(by_host: Mapping[str, Sequence[str]]) -> list[tuple[str, list[str]]]:
    """Return all lines, each with the hosts that have it. Every host's lines keep their order."""
    variants: dict[tuple[str, ...], list[str]] = {}
    for host, lines in by_host.items():
        variants.setdefault(tuple(lines), []).append(host)
    merged: list[tuple[str, list[str]]] = []
    for variant, hosts in variants.items():
        before, merged = merged, []
        matcher = SequenceMatcher(None, [line for line, _ in before], variant, autojunk=False)
        for kind, start, end, first, last in matcher.get_opcodes():
            if kind == "equal":
                merged += ((line, [*others, *hosts]) for line, others in before[start:end])
            else:
                merged += [*before[start:end], *((line, hosts) for line in variant[first:last])]
    return merged


def _group_hosts_by_output(
    lines_by_host: Mapping[str, Sequence[str]],
) -> dict[tuple[str, ...], list[str]]:
    """Return the host names, grouped by their identical output lines."""
    hosts: dict[tuple[str, ...], list[str]] = {}
    for name in sort_naturally(lines_by_host):
        hosts.setdefault(tuple(lines_by_host[name]), []).append(name)
    return hosts


def format_grouped_output(
    lines_by_host: Mapping[str, Sequence[str]], everyone: Collection[str]
) -> Iterator[str]:
    """Yield the hosts' output lines, once for each group of hosts with identical output."""
    groups = _group_hosts_by_output(lines_by_host)
    for text, names in groups.items():
        if text and len(groups) > 1:
            yield f"[{format_host_list(names, everyone)}]"
        yield from text


def strip_done_marker(text: str) -> str:
    """Turn a message ``SUBJECT: done: CHANGE`` into ``SUBJECT: CHANGE``, the text that announced
    the change.
    """
    return text.replace(": done: ", ": ", 1)


def format_step_failures(name: str, lines_by_host: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield lines that name the hosts on which a step failed, each with the failed command's
    output.

    Long output is cut to its first line and its last lines.
    """
    for output, hosts in _group_hosts_by_output(lines_by_host).items():
        host_list = " ".join(collapse_host_ranges(hosts))
        yield (
            f"{host_list} failed: {name}"
            if is_non_barrier_step(name)
            else f"{host_list} did not continue:"
        )
        first, last = output[:1], output[1:]
        if omitted := len(last[:-_TAIL_LINES]):
            first = (*first, f"({omitted} more lines: -v shows them)")
        yield from (f"{_INDENT}{line}" for line in (*first, *last[-_TAIL_LINES:]))


def shorten_error(text: str) -> str:
    """Remove fact arguments and the random names of uploaded files from an error message.

    The arguments can be a whole program, and the random names would make the same error look
    different on each host.
    """
    text = re.sub(r"(/tmp/\w+-)[0-9a-f]{16,}", r"\1…", text)
    return re.sub(r"(could not (?:load|process) fact: \S+).*", r"\1", text, flags=re.DOTALL)


def format_abort_message(
    lines_by_host: Mapping[str, Sequence[str]], what: str, changing: bool
) -> str:
    """Return the final message of a failed run: which hosts failed, why, and how to continue.

    :param lines_by_host: each failed host's error lines, if it had any.
    :param what: what happened to the hosts, such as "failed".
    :param changing: whether the run had begun to apply changes.
    """
    causes = {
        name: _pick_most_telling_error_line(lines_by_host[name]).removeprefix(f"{name}: ")
        for name in sort_naturally(lines_by_host)
    }
    listed_causes = [*dict.fromkeys(causes.values())][:_MAX_LISTED]
    hosts: dict[str, list[str]] = {}
    for name, cause in causes.items():
        hosts.setdefault(cause if cause in listed_causes else "", []).append(name)
    clauses = [
        f"{', '.join(collapse_host_ranges(names))} {what}{f' ({cause})' if cause else ''}"
        for cause, names in hosts.items()
    ]
    summary = ", ".join(clauses) or f"a host {what}"
    consequence = "the run ended there" if changing else "nothing was changed"
    all_causes = "\n".join(causes.values())
    conditions = sorted(
        {item for cause, item in _RETRY_CONDITIONS.items() if cause in all_causes}
    ) or ["that is fixed"]
    return (
        f"{summary}, so {consequence}. Once {' and '.join(conditions)}, run the same command again"
    )


def _pick_most_telling_error_line(words: Sequence[str]) -> str:
    """Return the error line that best explains a failure, shortened.

    That is the first line with a known error text, or else the last line other than systemctl's
    hint.
    """
    recognised = [line for line in words if any(why in line for why in _RETRY_CONDITIONS)]
    newest_first = [line for line in reversed(words) if not line.startswith(_SYSTEMCTL_HINT)]
    return textwrap.shorten(
        [*recognised, *newest_first, ""][0], _MAX_CAUSE_LENGTH, placeholder=" …"
    )


def format_run_summary(
    changed: int,
    steps: int,
    hosts: int,
    verb: str,
    seconds: float | None = None,
    counts: ChangeCounts | None = None,
) -> str:
    """Return the summary line of a run: how many steps changed something on how many hosts, with
    how many changes, restarts and destructive changes.

    :param verb: ``changed``, or ``would change`` for a plan.
    """
    scope = f"{count_with_noun(steps, 'step')} on {count_with_noun(hosts, 'host')}"
    took = "" if seconds is None else f", {format_duration(seconds)}"
    if not changed:
        return f"nothing {verb}: {scope}{took}"
    totals = (
        f": {count_with_noun(counts.changes, 'change')}, "
        f"{count_with_noun(counts.restarts, 'restart')}, {counts.destructive} destructive"
        if counts
        else ""
    )
    return f"{changed} of {scope} {verb} something{totals}{took}"


def format_waiting_message(hosts: Collection[str], condition: str, seconds: float) -> str:
    host_list = " ".join(collapse_host_ranges(hosts))
    prefix = f"{host_list}: " if host_list else ""
    return f"{prefix}waiting for {condition} ({format_duration(seconds)})"


def format_step_progress(step: int, steps: int, hosts_left: int) -> str:
    """Return the run's progress, such as "step 3 of 40, 5 hosts left".

    A single remaining host is not counted, because the text that follows names it.
    """
    return f"step {step} of {steps}" + (f", {hosts_left} hosts left" if hosts_left > 1 else "")


def format_duration(seconds: float) -> str:
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes} min {rest} s" if minutes else f"{rest} s"


def wrap_line(line: str, width: int) -> str:
    """Wrap `line` at `width` with a hanging indent, breaking only at spaces so that paths stay
    whole.
    """
    return textwrap.fill(
        line, width, subsequent_indent=_INDENT, break_long_words=False, break_on_hyphens=False
    )
