"""A run does only what was approved: on a terminal, by a token, or by naming the target."""

import ast
import re
import shlex
import shutil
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
from strongbox.engine.changes import report_change
from strongbox.operator_io.change import Change

@operation()
def delete():
    late = host.data.x_late.split() if state.is_executing else []
    for name in [*host.data.x_planned.split(), *late]:
        report_change(Change(
            f"delete {name}", host.data.get("x_former", ""), is_destructive=True,
            approved_by=(f"x_delete={name}",),
        ))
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


def read_command(result):
    return shlex.split(re.search("To approve them, run: (.*)", result.stderr)[1])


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
    code = "from strongbox.cli import main\nfrom strongbox.operator_io import prompts\n"
    code += "main.command('ask')(lambda: print(prompts.ask_to_confirm('Accept?'))); main()"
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


@pytest.mark.parametrize("words", [(), ("-v",), ("-y",), ("-y", "-v"), ("-y", "--json")])
@pytest.mark.parametrize("answer", ["\n", "yes\n"])
def test_pipe_and_y_stop_before_any_change_and_print_the_command_that_goes_on(
    run, ready, tmp_path, done, words, answer
):
    deploy, earlier = tmp_path / "deploy.py", tmp_path / "earlier"
    harmless = f"python.call(function=Path({str(earlier)!r}).touch)"
    steps = DEPLOY.replace("if host", f"from pyinfra.operations import python\n{harmless}\nif host")
    deploy.write_text(STEP + steps)
    stopped = run(*words, answer=answer)
    ended(stopped, 1, "nothing was changed", "@fake/kafka1: delete a (destructive)")
    assert not done.exists() and not earlier.exists()
    ended(forked_run(ready, tmp_path, read_command(stopped)), 0)
    assert done.exists() and earlier.exists()


def test_y_prints_each_change_once(run, inventory):
    output = ended(run("-y", approve=True), 0, "1 change, 0 restarts, 1 destructive")
    assert output.count("delete a") == 1


def test_printed_command_has_one_token_and_no_password(run):
    secrets = "--ssh-password", "hunter2", "--key-password=hunter2", "--data=ssh_password=hunter2"
    stopped = run("-y", *secrets, "--data", "x_note=a b", *approve("a" * 20))
    assert "hunter2" not in ended(stopped, 1)
    words = read_command(stopped)
    assert "x_note=a b" in words
    assert [it for it in words if "approve" in it] == [f"common_approve={read_token(run('--dry'))}"]


def test_strongbox_run_prints_its_own_form_with_the_inventory(inventory, ready, tmp_path, done):
    (tmp_path / "deploys").mkdir()
    (tmp_path / "deploy.py").rename(tmp_path / "deploys/own.py")
    shutil.copy(PROJECT / "config.py", tmp_path)
    variables = {"STRONGBOX_INVENTORY": inventory.write(tmp_path).name}
    typed = ["strongbox", "run", "own", "--limit", "@fake/kafka1,@fake/zk1"]
    stopped = forked_run(ready, tmp_path, typed, variables, "\n", tmp_path)
    ended(stopped, 1)
    words = read_command(stopped)
    assert words[:-1] == [*typed[:3], "-i", "cluster.py", *typed[3:], "-y", "--common-approve"]
    ended(forked_run(ready, tmp_path, words, cwd=tmp_path), 0)
    assert done.exists()


def test_option_approves_only_its_target_and_only_on_the_command_line(run, inventory, done):
    inventory.everywhere(x_planned="a b", x_delete="a,b")
    for named in ((), ("--data", "x_delete=a"), ("--data", "x_delete=a,bb")):
        ended(run("-y", *named), 1, "need their own approval")
    assert not done.exists()
    ended(run("-y", "--data", "x_delete=a,b"), 0)
    assert done.exists()


def test_token_in_the_inventory_approves_nothing(run, inventory, done):
    inventory.everywhere(common_approve=read_token(run("--dry")))
    ended(run("-y"), 1, "common_approve is ignored", "need their own approval")
    assert not done.exists()


def test_token_lapses_if_the_replaced_value_changes(run, inventory, done):
    inventory.everywhere(x_former="- 7 days")
    token = read_token(run("--dry"))
    inventory.everywhere(x_former="- 30 days")
    ended(run("-y", *approve(token)), 1, "not the approved ones:\n    - 30 days\n")
    assert not done.exists()


def test_dry_run_with_y_shows_the_plan(run):
    assert read_token(run("--dry", "-y")) == read_token(run("--dry"))


@pytest.mark.parametrize("options", [(), ("-v",), ("--json",)])
def test_token_approves_only_its_own_plan(run, inventory, done, options):
    token = read_token(run("--dry"))
    inventory.everywhere(x_planned="a b")
    for other in (token, "none"):
        refusal = "nothing was changed", "kafka1: delete b (destructive)", "To approve them"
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
    run, ready, tmp_path, inventory, done, planned
):
    inventory.everywhere(x_planned=planned, x_late="b")
    stopped = run("-y", *(approve(read_token(run("--dry"))) if planned else ()))
    ended(stopped, 1, "that its plan lacked:\n    @fake/kafka1: delete b")
    assert not done.exists()
    ended(forked_run(ready, tmp_path, read_command(stopped)), 0)
    assert done.exists()


def test_printed_command_keeps_what_an_option_has_approved(run, inventory, done):
    inventory.everywhere(x_late="b")
    refused = run("-y", "--data", "x_delete=a")
    ended(refused, 1, "its plan lacked")
    ended(run("-y", "--data", "x_delete=a", *read_command(refused)[-2:]), 0)
    assert done.exists()


def test_plan_without_destructive_changes_has_no_token_and_runs_with_any(run, inventory, done):
    inventory.everywhere(x_planned="")
    assert run("--dry").stdout == ""
    ended(run("-y", *approve("a" * 20)), 0)
    assert done.exists()


@pytest.mark.parametrize("token", ["", ",", "all", "true", "a" * 19])
def test_value_that_is_no_token_is_refused(run, done, token):
    ended(run("-y", *approve(token)), 1, "common_approve")
    assert not done.exists()


@pytest.mark.parametrize("words", [(), ("-y",), ("-y", "--json")])
def test_single_role_follows_the_same_rule(ready, tmp_path, done, words):
    earlier = tmp_path / "earlier"
    (tmp_path / "role.py").write_text(
        f"{STEP}\nfrom pyinfra.operations import python\n"
        "from strongbox.entry_points import session\n"
        f"python.call(function=Path({str(earlier)!r}).touch)\n"
        "session.entry_point('Role')(lambda: (session._read_run_options(), delete()))()\n"
    )
    data = [f"--data={it}" for it in ("x_planned=a", "x_late=", f"x_done={done}")]
    command = ["pyinfra", "@fake/a", "role.py", *data]
    run = partial(forked_run, ready, tmp_path, cwd=tmp_path, answer="\n")
    stopped = run([*command, *words])
    ended(stopped, 1, "@fake/a: delete a (destructive)")
    assert not done.exists() and not earlier.exists()
    assert read_command(stopped)[-2:] == [*approve(read_token(run([*command, "--dry"])))]
    ended(run(read_command(stopped)), 0)
    assert done.exists()
