"""A run does only what was approved: by an answer on a terminal, or by a plan's token."""

import ast
import re
import signal
import sys
from functools import partial

import pytest

from tests.fake.conftest import PROJECT, _environment, ended, fork_on_terminal, forked_run
from tests.support.execution.terminal import converse

# It deletes the names in x_planned and, in the execution, also those in x_late.
STEP = """
from pathlib import Path
from pyinfra import host, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation
from strongbox.engine.operations import report_change
from strongbox.operator_io._change import Change

@operation()
def delete():
    late = host.data.x_late.split() if state.is_executing else []
    for name in [*host.data.x_planned.split(), *late]:
        report_change(Change(f"delete {name}", is_destructive=True))
    yield FunctionCommand(Path(host.data.x_done).touch, (), {})
"""
DEPLOY = """
from strongbox.engine.run_session import connect_and_lock_hosts
connect_and_lock_hosts()
if host.name == "@fake/kafka1":
    delete(name="Delete")
"""
EARLY = "\nyes\ny\n"


@pytest.fixture
def done(inventory, tmp_path):
    """The file that the deploy creates when it makes its change."""
    inventory.everywhere(x_planned="a", x_late="", x_done=str(tmp_path / "done"))
    (tmp_path / "deploy.py").write_text(STEP + DEPLOY)
    return tmp_path / "done"


@pytest.fixture
def run(inventory, pyinfra, tmp_path, done):
    return lambda *words, **more: pyinfra(inventory, str(tmp_path / "deploy.py"), *words, **more)


@pytest.fixture
def on_terminal(inventory, ready, tmp_path, done):
    def run(*answers, options=()):
        words = ["pyinfra", inventory.write(tmp_path), tmp_path / "deploy.py", *options]
        return converse(words, answers, EARLY, partial(fork_on_terminal, ready))

    return run


def read_token(result):
    ended(result, 0)
    return re.fullmatch(r"to allow .* --data common_approve=(\w{20})\n", result.stdout)[1]


def approve(token):
    return "--data", f"common_approve={token}"


@pytest.mark.parametrize("options", [(), ("-v",)])
def test_early_input_does_not_confirm_a_plan(on_terminal, inventory, done, options):
    inventory.everywhere(x_planned="")
    code, shown = on_terminal(("Press [Ee]nter", "no"), options=options)
    assert (code, done.exists()) == (1, False), shown


@pytest.mark.parametrize("options", [(), ("-v",)])
def test_destructive_plan_is_repeated_and_not_confirmed_by_enter(on_terminal, done, options):
    prompt = r"attention:.*@fake/kafka1: delete a \(destructive\).*Type yes"
    code, shown = on_terminal((prompt, ""), options=options)
    assert (code, done.exists()) == (1, False)
    assert "nothing was changed: the answer was '', and only y or yes confirms" in shown


def test_single_role_has_the_same_prompt(tmp_path, done):
    (tmp_path / "role.py").write_text(
        "from strongbox.entry_points import session\n"
        f"{STEP}\nsession._read_run_options()\ndelete(name='Delete')\n"
    )
    data = [f"--data={it}" for it in ("x_planned=a", "x_late=b", f"x_done={done}")]
    command = [sys.executable, "-m", "pyinfra", "@fake/a", "role.py", *data]
    answers = [(r"delete a \(destructive\).*Type yes", "yes\nyes"), ("delete b.*Type yes", "no")]
    code, shown = converse(command, answers, EARLY, cwd=tmp_path, env=_environment())
    assert (code, done.exists()) == (1, False), shown


@pytest.mark.parametrize(("answer", "code"), [("", 1), ("y", 0)])
def test_answer_does_not_cover_a_destructive_change_that_the_plan_lacked(
    on_terminal, inventory, done, answer, code
):
    inventory.everywhere(x_late="b")
    ended_with, shown = on_terminal(
        ("Type yes", "yes\nyes"), ("did not show.*delete b.*Type yes", answer)
    )
    assert (ended_with, done.exists()) == (code, code == 0), shown


def test_ctrl_c_at_the_prompt_says_that_nothing_was_changed(on_terminal):
    code, shown = on_terminal(("Type yes", signal.SIGINT))
    assert code == 130 and shown.endswith("\ninterrupted: nothing was changed\n")


@pytest.mark.parametrize(("answer", "ending"), [("n", "False\n"), (signal.SIGINT, "was changed\n")])
def test_question_of_a_command_ignores_early_input(answer, ending):
    code = "from strongbox.cli import main, common\n"
    code += "main.command('ask')(lambda: print(common.ask_to_confirm('Accept?'))); main()"
    shown = converse([sys.executable, "-c", code, "ask"], [("Accept", answer)], "y\n")[1]
    assert shown.endswith(ending)


def test_every_prompt_discards_early_input():
    """Any call that reads an answer is inside `prompting`."""
    readers = {"input", "getpass.getpass", "click.confirm", "click.prompt"}
    unguarded = set()
    for path in (PROJECT / "strongbox").rglob("*.py"):
        if re.search(r"\binput\(|getpass\(|click\.(confirm|prompt)", text := path.read_text()):
            nodes = [*ast.walk(ast.parse(text))]
            blocks = [it for it in nodes if isinstance(it, ast.With)]
            blocks = [it for it in blocks if "prompting(" in ast.unparse(it.items[0])]
            guarded = {inner for block in blocks for inner in ast.walk(block)}
            for call in (it for it in nodes if isinstance(it, ast.Call) and it not in guarded):
                if ast.unparse(call.func) in readers:
                    unguarded.add(path.name)
    assert unguarded == {"confirmation_prompt.py"}  # pyinfra calls it from within `prompting`


@pytest.mark.parametrize("words", [(), ("-y",)])
def test_enter_from_a_pipe_and_y_alone_approve_everything(run, inventory, done, words):
    inventory.everywhere(x_late="b")
    ended(run(*words, answer="\n"), 0, "delete b (destructive)", "2 changes, 0 restarts, 2 destr")
    assert done.exists()


@pytest.mark.parametrize("options", [(), ("-v",), ("--json",)])
def test_token_approves_only_its_own_plan(run, inventory, done, options):
    token = read_token(run("--dry"))
    inventory.everywhere(x_planned="a b")
    for other in (token, "none"):
        refusal = "nothing was changed", "kafka1: delete b (destructive)", "review a new plan"
        ended(run("-y", *approve(other), *options), 1, *refusal)
    assert not done.exists()
    ended(run("-y", *approve(f"{token},{read_token(run('--dry'))}"), *options), 0)
    assert done.exists()


def test_token_is_of_one_cluster_and_not_of_the_order_of_changes(run, inventory):
    inventory.everywhere(x_planned="a b")
    token = read_token(run("--dry"))
    inventory.everywhere(x_planned="b a")
    assert read_token(run("--dry", "-v", *approve("none"))) == token
    inventory.everywhere(common_cluster="other")
    assert read_token(run("--dry")) != token


@pytest.mark.parametrize("planned", ["", "a"])
def test_run_stops_before_a_destructive_change_that_arises_after_its_plan(
    run, inventory, done, planned
):
    inventory.everywhere(x_planned=planned, x_late="b")
    token = read_token(run("--dry")) if planned else "none"
    ended(run("-y", *approve(token)), 1, "that its plan lacked:\n    @fake/kafka1: delete b")
    assert not done.exists()


def test_plan_without_destructive_changes_has_no_token_and_runs_with_any(run, inventory, done):
    inventory.everywhere(x_planned="")
    assert run("--dry").stdout == ""
    ended(run("-y", *approve("a" * 20)), 0)
    assert done.exists()


@pytest.mark.parametrize("token", ["", ",", "all", "true", "a" * 19])
def test_value_that_is_no_token_is_refused(run, done, token):
    ended(run("-y", *approve(token)), 1, "common_approve")
    assert not done.exists()


def test_single_role_refuses_a_token(ready, tmp_path):
    (tmp_path / "role.py").write_text(
        "from strongbox.entry_points import session\n"
        "session.entry_point('Role')(session.begin_role)()\n"
    )
    words = ["pyinfra", "@fake/a", "role.py", "-y", *approve("none")]
    ended(forked_run(ready, tmp_path, words, cwd=tmp_path), 1, "is for a whole cluster's deploys")
