"""Runs a command on a pseudo-terminal, and answers its prompts."""

import os
import pty
import re
import select
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from tests.support.execution.speed import HANGS_S, until

#: A drawing of the progress line, with its text as the group.
PROGRESS = re.compile(r"\[\d+:\d\d\] ([^\033]*)\033\[K\033\[\d+D")
#: After this much silence, output that ends as a prompt does is taken for one.
_UNANSWERED_S = 30


def remove_progress(text):
    """Return what stays on the screen. A line that was not erased in time is kept."""
    return re.sub(rf"(?:{PROGRESS.pattern})+\033\[K", "", text)


def _answer(process, terminal, answer):
    if isinstance(answer, signal.Signals):
        # Python handles no signal between printing a prompt and starting to read.
        until(lambda: ") S " in Path(f"/proc/{process.pid}/stat").read_text(), "the prompt")
        process.send_signal(answer)
    else:
        os.write(terminal, f"{answer}\n".encode())


def _read(terminal, text):
    """Return more output, or fail if the command waits for an answer that the test lacks.

    :param text: the output since the last answer.
    """
    limit = _UNANSWERED_S if text.endswith(": ") else HANGS_S
    assert select.select([terminal], [], [], limit)[0], f"silent after: {text}"
    return os.read(terminal, 1 << 16)


def _start(words, terminal, **options):
    return subprocess.Popen(words, stdin=terminal, stdout=terminal, stderr=terminal, **options)


def converse(words, answers, typed_ahead="", start=_start, **options):
    """Run the command, and return its exit code and the terminal's output.

    :param answers: for each prompt in order, a pattern that matches it and the text to type, or a
        signal to send.
    :param typed_ahead: what is typed before the command starts.
    :param start: takes the words, the terminal and the options, and returns the process.
    """
    ours, theirs = pty.openpty()
    os.write(ours, typed_ahead.encode())
    shown, seen, pending = b"", 0, [*answers]
    text = ""
    process = start(words, theirs, **options)
    os.close(theirs)
    try:
        with suppress(OSError):  # the command has closed the terminal
            while more := _read(ours, text):
                shown += more
                text = shown[seen:].decode(errors="replace")
                if pending and re.search(rf"(?s){pending[0][0]}.*(: |execute\.\.\.)$", text):
                    _answer(process, ours, pending.pop(0)[1])
                    seen, text = len(shown), ""
        code = process.wait(HANGS_S)
    finally:
        process.send_signal(signal.SIGKILL)
        os.close(ours)
        process.wait()
    output = remove_progress(shown.decode()).replace("\r\n", "\n")
    assert not pending, output
    return code, output


class Watched:
    """A command on a pseudo-terminal, for a test that reacts to what it shows."""

    def __init__(self, words, start=_start, **options):
        self.terminal, theirs = pty.openpty()
        self.process = start(words, theirs, **options)
        os.close(theirs)
        self.shown = ""

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.send_signal(signal.SIGKILL)
        os.close(self.terminal)
        self.process.wait()

    def _read(self):
        assert select.select([self.terminal], [], [], HANGS_S)[0], f"silent after: {self.shown!r}"
        with suppress(OSError):  # the command has closed the terminal
            self.shown += os.read(self.terminal, 1 << 16).decode()
            return True
        return False

    def wait_for(self, text):
        while text not in self.shown:
            assert self._read(), f"no {text!r} in: {self.shown!r}"

    def wait_for_progress(self, text, times=1):
        """Return once the progress line has shown the text, with that many different times."""
        while PROGRESS.findall(self.shown).count(text) < times:
            assert self._read(), f"no progress line {text!r} in: {self.shown!r}"

    def type(self, line):
        os.write(self.terminal, f"{line}\n".encode())

    def finish(self):
        """Return the exit code, and what stays on the screen."""
        while self._read():
            pass
        return self.process.wait(HANGS_S), remove_progress(self.shown).replace("\r\n", "\n")
