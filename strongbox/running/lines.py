"""What a run says, as text; `strongbox.running.output` knows when to say it."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from strongbox.running.folding import folded, in_order

# Of the files that change for the same reason; --diff shows them all.
_SHOWN = 3
# A command that fails has its reason at the end of what it printed, or says it first.
_LAST_WORDS = 10
_INDENT = "    "
_CAUSE = 300
# How the name of a barrier begins; deploys of earlier releases use the second.
_BARRIERS = ("wait for all hosts: ", "barrier: ")
# The last line of systemctl, when a unit does not start.
_WHERE_TO_LOOK = 'See "systemctl status '
LOST = "its SSH connection was lost"
_SPACE = "disk space is freed (df -h and df -i show the full file system)"
# What a host says of itself, and what has to come before the next run.
_ONCE = {
    "No space left on device": _SPACE,
    # An upload to a full disk: SFTP has no word for that.
    "size mismatch in put!": _SPACE,
    "OSError('Failure',)": _SPACE,
    "Read-only file system": "the file system is writable again (dmesg shows the cause)",
    "Error reading SSH protocol banner": "its SSH server answers within seconds (try ssh)",
    "No host key for": "its key is in known_hosts (get it with ssh-keyscan, and verify it)",
    LOST: "SSH reaches it again",
}


def is_step(name: str) -> bool:
    """Barriers only make hosts wait for one another."""
    return not name.startswith(_BARRIERS)


def called(names: Collection[str], everyone: Collection[str]) -> str:
    if len(names) > 1 and {*names} == {*everyone}:
        return f"all {len(names)} hosts"
    return " ".join(folded(names))


def step(
    name: str,
    changed: Collection[str],
    reasons: Mapping[str, Sequence[str]],
    everyone: Collection[str] = (),
) -> str:
    """One line: the step, its hosts, and what it changes there.

    :param reasons: what it says about that, by host; some only have to say something.
    """
    hosts = in_order({*changed, *reasons})
    where = "" if len(hosts) == 1 and hosts[0] in name.split() else called(hosts, everyone)
    said = "; ".join(_reasons(reason for host in hosts for reason in reasons.get(host, ())))
    return f"{name}{f' [{where}]' if where else ''}{f': {said}' if said else ''}"


def _reasons(said: Iterable[str]) -> list[str]:
    """``FILE: REASON`` once for all files that have it in common, and those once for all that
    they have in common."""
    subjects: dict[str, list[str]] = {}
    for line in dict.fromkeys(said):
        subject, colon, reason = line.rpartition(": ")
        subjects.setdefault(f"{colon}{reason}", []).append(subject)
    found, before = [], [""]
    for reason, items in subjects.items():
        found.append(reason.removeprefix(": ") if items == before else f"{_few(items)}{reason}")
        before = items
    return found


def _few(items: Sequence[str]) -> str:
    left = len(items) - _SHOWN
    return ", ".join([*items[:_SHOWN], f"{left} more"] if left > 0 else items)


def _alike(said: Mapping[str, Sequence[str]]) -> dict[tuple[str, ...], list[str]]:
    """Hosts by what they say."""
    hosts: dict[tuple[str, ...], list[str]] = {}
    for name in in_order(said):
        hosts.setdefault(tuple(said[name]), []).append(name)
    return hosts


def shared(said: Mapping[str, Sequence[str]], everyone: Collection[str]) -> Iterator[str]:
    """What hosts say, once for all that say the same."""
    found = _alike(said)
    for text, names in found.items():
        if len(found) > 1:
            yield f"[{called(names, everyone)}]"
        yield from text


def announced(text: str) -> str:
    """What was said of it before it was ``done``."""
    return text.replace(": done: ", ": ", 1)


def failures(name: str, said: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Hosts on which a step failed, each with the last words of the command that did."""
    for words, hosts in _alike(said).items():
        who = " ".join(folded(hosts))
        yield f"{who} failed: {name}" if is_step(name) else f"{who} did not continue:"
        first, last = words[:1], words[1:]
        if left := len(last[:-_LAST_WORDS]):
            first = (*first, f"({left} more lines: -v shows them)")
        yield from (f"{_INDENT}{line}" for line in (*first, *last[-_LAST_WORDS:]))


def brief(text: str) -> str:
    """Without what a fact was asked with, which can be a whole program, and without the random
    names of uploads, by which the same error would be another one on each host."""
    text = re.sub(r"(/tmp/\w+-)[0-9a-f]{16,}", r"\1…", text)
    return re.sub(r"(could not (?:load|process) fact: \S+).*", r"\1", text, flags=re.DOTALL)


def ended(said: Mapping[str, Sequence[str]], what: str, changing: bool) -> str:
    """How to go on after hosts have failed.

    :param said: their errors, as far as they had any.
    """
    causes = {name: _cause(said[name]).removeprefix(f"{name}: ") for name in in_order(said)}
    shown = [*dict.fromkeys(causes.values())][:_SHOWN]
    hosts: dict[str, list[str]] = {}
    for name, why in causes.items():
        hosts.setdefault(why if why in shown else "", []).append(name)
    found = [
        f"{', '.join(folded(names))} {what}{f' ({why})' if why else ''}"
        for why, names in hosts.items()
    ]
    who = ", ".join(found) or f"a host {what}"
    then = "the run ended there" if changing else "nothing was changed"
    told = "\n".join(causes.values())
    once = sorted({item for why, item in _ONCE.items() if why in told}) or ["that is fixed"]
    return f"{who}, so {then}. Once {' and '.join(once)}, run the same command again"


def _cause(words: Sequence[str]) -> str:
    """The line that says why, which is the last one but for what the system says by itself."""
    known = [line for line in words if any(why in line for why in _ONCE)]
    own = [line for line in reversed(words) if not line.startswith(_WHERE_TO_LOOK)]
    return textwrap.shorten([*known, *own, ""][0], _CAUSE, placeholder=" …")


def outcome(changed: int, steps: int, hosts: int, verb: str, seconds: float | None = None) -> str:
    """:param verb: what the steps did or would do: ``changed``, ``would change``."""
    of = f"{counted(steps, 'step')} on {counted(hosts, 'host')}"
    took = "" if seconds is None else f", {duration(seconds)}"
    if not changed:
        return f"nothing {verb}: {of}{took}"
    return f"{changed} of {of} {verb} something{took}"


def waiting(hosts: Collection[str], condition: str, seconds: float) -> str:
    who = " ".join(folded(hosts))
    return f"{f'{who}: ' if who else ''}waiting for {condition} ({duration(seconds)})"


def position(step: int, steps: int, hosts_left: int) -> str:
    """How far a run is. A single host that is left is named by the words that follow."""
    return f"step {step} of {steps}" + (f", {hosts_left} hosts left" if hosts_left > 1 else "")


def counted(number: int, thing: str) -> str:
    return f"{number} {thing}{'' if number == 1 else 's'}"


def duration(seconds: float) -> str:
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes} min {rest} s" if minutes else f"{rest} s"


def wrapped(line: str, width: int) -> str:
    """Folded between words, never within a path, and what is folded indented."""
    return textwrap.fill(
        line, width, subsequent_indent=_INDENT, break_long_words=False, break_on_hyphens=False
    )
