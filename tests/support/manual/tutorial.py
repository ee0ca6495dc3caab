"""Runs the commands of docs/tutorial.md in one shell, and compares their output with the page's.

Each ``sh`` block is an example, and a ``text`` block after it has its output, standard error
included. Without one, it must print nothing. Blank lines, the widths of spaces and `_PROGRESS` are
ignored. The wildcards are `_VARYING`, and ``…``: any text within a line or, alone, any lines.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from lab.state import PROJECT
from tests.support.execution.speed import until

PAGE = PROJECT / "docs/tutorial.md"
_VARYING = {
    "DATE": r"\b\d{4}-\d\d-\d\d(T\d{6}Z| \d\d:\d\d(:\d\d)?)?\b",
    "DURATION": r"\b(\d+ min( \d+ s)?|\d+(\.\d)? s)\b",
    "FINGERPRINT": r"\b[0-9a-f]{8,}\b",
    "SIZE": r"\b[1-9]\d* (bytes|packets)\b",
}
# Deploys and the lab print this at any point if the host is slow.
_PROGRESS = re.compile(r"(?m)^(\w+: |\[.* s\] )?waiting for .*")


@dataclass(frozen=True)
class Example:
    commands: str
    output: str = ""

    def assert_printed(self, output: str) -> None:
        assert matches(self.output, output), (
            f"{self.commands}\nThe page has:\n{self.output}\nThe output was:\n{output}"
        )


def parse(page: str) -> dict[str, list[Example]]:
    """Return the examples of each section, by its heading."""
    sections: dict[str, list[Example]] = {}
    examples: list[Example] = []
    for heading, kind, block in re.findall(r"(?ms)^#+ ([^\n]+)|^ *```(\w*)\n(.*?)^ *```$", page):
        if heading:
            examples = sections.setdefault(heading, [])
        elif kind == "sh":
            examples.append(Example(block))
        else:
            is_output = kind == "text" and examples and not examples[-1].output
            assert is_output, f"this block is neither commands nor their output:\n{block}"
            examples[-1] = replace(examples[-1], output=block)
    return {heading: examples for heading, examples in sections.items() if examples}


def _normalize(text: str) -> list[str]:
    text = _PROGRESS.sub("", text)
    for name, pattern in _VARYING.items():
        text = re.sub(pattern, name, text)
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def matches(printed: str, output: str) -> bool:
    """Return whether the output is the one that the page prints."""
    pattern = "".join(
        r"(?:.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + r"\n"
        for line in _normalize(printed)
    )
    return bool(re.fullmatch(pattern, "".join(f"{line}\n" for line in _normalize(output))))


@dataclass
class Shell:
    """One Bash process, so that variables and background jobs last from one example to the next."""

    process: subprocess.Popen[str]
    scratch: Path

    def run(self, example: Example, status: int = 0) -> str:
        """Assert the example's output and its last command's exit code. Return the output."""
        folder = Path(tempfile.mkdtemp(dir=self.scratch))
        commands, output, code = folder / "commands", folder / "output", folder / "code"
        commands.write_text(example.commands)
        script = f". '{commands}' </dev/null >'{output}' 2>&1; echo $? >'{code}'"
        print(script, file=self.process.stdin, flush=True)

        def has_ended() -> bool:
            assert self.process.poll() is None, f"the shell has exited in:\n{example.commands}"
            return code.exists() and code.read_text().endswith("\n")

        try:
            until(has_ended, f"the end of:\n{example.commands}", every_s=0.02)
        finally:
            text = output.read_text(errors="replace")
            print(example.commands, text, sep="")
        example.assert_printed(text)
        assert int(code.read_text()) == status, example.commands
        return text


@contextmanager
def open_shell(folder: Path, variables: Mapping[str, str]) -> Iterator[Shell]:
    """Start a shell in the folder. It ends with the block, and so do its background jobs."""
    with tempfile.TemporaryDirectory() as scratch, subprocess.Popen(
        ["bash"], cwd=folder, env=variables, stdin=subprocess.PIPE, text=True, process_group=0
    ) as process:  # fmt: skip
        try:
            yield Shell(process, Path(scratch))
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
