"""A plan is printed once. Its result says what was done, what failed, and what differed."""

import os
from functools import partial

import pytest

from tests.fake.conftest import ended, fork_on_terminal
from tests.support.execution.terminal import Watched, converse

# "Users" adds the names in x_planned while pyinfra plans, and those in x_done afterwards.
DEPLOY = """
import ctypes
from pyinfra import host, logger, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation
from strongbox.engine.current_host import host_error
from strongbox.engine.changes import report_change
from strongbox.engine.changes import show_diff
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.operator_io.change import Change

@operation()
def files():
    report_change("write /etc/x")
    logger.info("a note")
    logger.warning("a warning")
    if state.config.DIFF:
        show_diff("/etc/x", ["old"], ["new"])
    if gate := host.data.get("x_gate"):  # holds Python's global lock, as key derivation does
        yield FunctionCommand(lambda: ctypes.PyDLL(None).open(gate.encode(), 0) and None, (), {})
    yield "true"

@operation()
def users():
    names = (host.data.x_done if state.is_executing else host.data.x_planned).split()
    for name in names:
        if name == "error":
            raise host_error("no such user")
        report_change(Change(f"add {name}", depends_on_run=name == "someone"))
    if names:
        yield "true"

connect_and_lock_hosts()
if host.name == "@fake/kafka1":
    files(name="Files")
    users(name="Users")
"""
USERS = "Users [@fake/kafka1]"
DIFFERED = "done, but 1 step differed from the plan"


@pytest.fixture
def deploy(tmp_path):
    (tmp_path / "deploy.py").write_text(DEPLOY)
    return str(tmp_path / "deploy.py")


@pytest.fixture
def approve(inventory, ready, tmp_path, deploy):
    """Return a function that approves the plan, and returns the exit code and the later lines."""

    def approve(planned, done, *options):
        inventory.everywhere(x_planned=planned, x_done=done)
        words = ["pyinfra", inventory.write(tmp_path), deploy, *options]
        start = partial(fork_on_terminal, ready)
        code, shown = converse(words, [("Press Enter", "")], "", start, variables={"NO_COLOR": "1"})
        plan, _, result = shown.partition("to cancel: \n")
        assert "write /etc/x" in plan
        return code, result.splitlines()

    return approve


@pytest.mark.parametrize("options", [(), ("--diff",)])
def test_approved_plan_is_not_printed_again(approve, options):
    code, (*lines, summary) = approve("ann bob", "ann bob", *options)
    assert (code, lines) == (0, ["done as planned"])
    assert summary.startswith("2 of 2 steps on 6 hosts changed something: 3 changes")


@pytest.mark.parametrize(
    ("planned", "done", "lines"),
    [
        ("", "ann", ["not in the plan", "add ann"]),
        ("ann", "", ["not needed"]),
        ("ann", "bob", ["add bob"]),
        ("ann someone", "", ["not needed"]),
        ("ann", "ann bob", ["2 changes in place of 1", "add bob"]),
        ("ann bob", "ann", ["1 change in place of 2", "not needed: add bob"]),
    ],
)
def test_result_has_only_what_differed_from_the_plan(approve, planned, done, lines):
    code, result = approve(planned, done)
    assert (code, result[:-1]) == (0, [USERS, *(f"  {line}" for line in lines), DIFFERED])


@pytest.mark.parametrize(
    ("done", "lines"), [("", []), ("ann bob", [USERS, "  add ann", "  add bob"])]
)
def test_step_that_depends_on_the_run_does_not_differ(approve, done, lines):
    code, result = approve("someone", done)
    assert (code, result[:-1]) == (0, [*lines, "done as planned"])


def test_failed_run_says_how_far_it_got(approve):
    code, lines = approve("ann", "error")
    assert code == 1 and "no such user" in lines[-1]
    assert lines[:-1] == ["done: 1 of 2 planned steps, the last being 'Files'"]


def test_run_that_showed_no_plan_lists_its_changes(inventory, pyinfra, deploy):
    inventory.everywhere(x_planned="ann", x_done="ann")
    output = ended(pyinfra(inventory, deploy, "-y"), 0)
    assert [output.count(text) for text in ("write /etc/x", "add ann", "planned")] == [1, 1, 0]


def test_progress_line_names_the_step_and_moves_while_it_blocks(inventory, ready, tmp_path, deploy):
    os.mkfifo(gate := tmp_path / "gate")
    inventory.everywhere(x_planned="", x_done="", x_gate=str(gate))
    words = ["pyinfra", inventory.write(tmp_path), deploy, "-y"]
    variables = {"PYINFRA_PROGRESS": "on"}
    with Watched(words, partial(fork_on_terminal, ready), variables=variables) as run:
        run.wait_for_progress("step 1 of 2: Files", times=2)
        gate.write_text("")
        code, shown = run.finish()
    assert code == 0 and "step 1 of 2" not in shown, shown
