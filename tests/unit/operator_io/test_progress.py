"""A silent program shows a progress line on its terminal, which disturbs no other output."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from lab.state import PROJECT
from tests.support.execution.terminal import PROGRESS, Watched

# `block` waits for the test, and holds Python's global lock meanwhile, as key derivation does.
COMMAND = """
import ctypes, getpass, os, subprocess, sys, time
import click
from strongbox.cli import main
from strongbox.operator_io import progress, prompts
from strongbox.operator_io.secret_source import run_secret_command

GATE = os.environ["GATE"]
def block():
    ctypes.PyDLL(None).open(GATE.encode(), os.O_RDONLY)

@main.command()
def work():
    {code}

main(["work"])
"""
LONG_ENOUGH_S = 2  # for a line to appear where none should


@pytest.fixture
def gate(tmp_path):
    os.mkfifo(tmp_path / "gate")
    return tmp_path / "gate"


@pytest.fixture
def options(gate):
    variables = {"GATE": str(gate), "PYINFRA_PROGRESS": "on", "PYTHONUNBUFFERED": ""}
    return {"cwd": PROJECT, "env": os.environ | variables}


def command(code):
    return [sys.executable, "-c", COMMAND.format(code=code)]


@pytest.mark.parametrize(
    ("code", "text"),
    [
        ("block(); click.echo('done', err=True)", "working"),
        ("block(); click.echo(b'done')", "working"),
        (
            "run_secret_command(('cat', GATE), 'passphrase'); print('done')",
            "waiting for the passphrase command",
        ),
        ("progress.show_progress('a\\x1b[2J\\n'); block(); print('done')", "a\\x1b[2J\\n"),
    ],
)
def test_line_is_erased_before_any_output(gate, options, code, text):
    with Watched(command(code), **options) as run:
        run.wait_for_progress(text)
        gate.write_text("")
        assert run.finish() == (0, "done\n")


def test_line_moves_while_a_command_blocks(gate, options):
    options["env"]["PYTHONUNBUFFERED"] = "1"
    with Watched(command("block(); print('done')"), **options) as run:
        run.wait_for_progress("working", times=2)
        gate.write_text("")
        assert run.finish() == (0, "done\n")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_line_ends_with_its_command(options, number):
    with Watched(command("time.sleep(600)"), **options) as run:
        run.wait_for_progress("working")
        run.process.send_signal(number)
        assert "working" not in run.finish()[1]


@pytest.mark.parametrize(
    "question",
    [
        "prompts.ask('Name')",
        "input('Name: ')",
        "run_secret_command(('sh', '-c', 'printf Name: >&2; read name'), 'token')",
        "subprocess.run(['sh', '-c', 'stty raw; printf Name:; cat $GATE; stty -raw'])",
    ],
)
def test_line_waits_for_a_prompt_or_pager_and_then_returns(gate, options, question):
    with Watched(command(f"{question}; block()"), **options) as run:
        run.wait_for("Name:")
        with pytest.raises(subprocess.TimeoutExpired):
            run.process.wait(LONG_ENOUGH_S)
        run.type("ann")
        if "stty" in question:
            gate.write_text("")
        run.wait_for("ann")
        assert not PROGRESS.search(run.shown.partition("Name:")[2].partition("ann")[0])
        run.shown = ""
        run.wait_for_progress("working")


def test_line_stays_out_of_standard_output_and_ends_once_a_pipe_has_output(gate, options):
    def start(words, terminal, **options):
        return subprocess.Popen(words, stdout=subprocess.PIPE, stderr=terminal, **options)

    code = "block(); click.echo('{}'); click.echo('sent', err=True); "
    with Watched(command(f"{code}time.sleep({LONG_ENOUGH_S})"), start, **options) as run:
        run.wait_for_progress("working")
        gate.write_text("")
        assert run.finish() == (0, "sent\n")
        assert run.shown.endswith("sent\r\n")
        assert run.process.communicate()[0] == b"{}\n"


def test_no_line_without_a_terminal_or_if_it_is_turned_off(options):
    words = command("print(progress.is_progress_shown())")
    result = subprocess.run(words, capture_output=True, check=True, **options)
    assert (result.stdout, result.stderr) == (b"False\n", b"")
    options["env"]["PYINFRA_PROGRESS"] = "off"
    with Watched(words, **options) as run:
        assert run.finish() == (0, "False\n")


def test_display_gets_no_secret_and_the_command_outlives_it(gate, options):
    options["env"]["STRONGBOX_CA_PASSPHRASE"] = "top secret"
    code = "print(progress._PROGRESS.display); block(); print('done')"
    with Watched(command(code), **options) as run:
        run.wait_for_progress("working")
        display = int(PROGRESS.sub("", run.shown).replace("\033[K", ""))
        assert b"top secret" not in Path(f"/proc/{display}/environ").read_bytes()
        os.kill(display, signal.SIGKILL)
        gate.write_text("")
        code, shown = run.finish()
        assert code == 0 and shown.endswith("done\n")


def test_make_shows_the_line_between_the_lines_of_a_silent_program(gate, options):
    script = "echo one; cat $GATE; echo two >&2; exit 3"
    with Watched([sys.executable, "-m", "lab.progress", "sh", "-c", script], **options) as run:
        run.wait_for("one")
        run.wait_for_progress("working")
        gate.write_text("")
        assert run.finish() == (3, "one\ntwo\n")


def test_make_runs_the_program_itself_without_a_terminal(options):
    words = [sys.executable, "-S", "-m", "lab.progress", "sh", "-c", "echo a; echo b >&2; exit 3"]
    result = subprocess.run(words, capture_output=True, check=False, **options)
    assert (result.returncode, result.stdout, result.stderr) == (3, b"a\n", b"b\n")
