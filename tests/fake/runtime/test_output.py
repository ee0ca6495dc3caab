"""What a run prints: changes, failures and refusals, and nothing else."""

import json
import os
import pty
import re
import socket
import threading
from functools import partial

import paramiko
import pytest

from tests.fake.conftest import PROJECT, forked_run
from tests.support.execution.terminal import remove_progress
from tests.support.recorded.output import Lost, _read

# pyinfra prints this before it reads config.py, which installs strongbox's output hooks.
FIRST = "--> Loading config...\n"
DEPLOY = """
from pyinfra import host, state
from pyinfra.api.operation import operation
from pyinfra.facts.server import Command
from pyinfra.operations import server
from strongbox.engine.operations import barrier
from strongbox.engine.current_host import host_error
from strongbox.engine.changes import show_diff
from strongbox.engine.run_session import connect_and_lock_hosts

@operation()
def configure(broken):
    host.log("/etc/x: content")
    if state.config.DIFF:
        show_diff("/etc/x", ["old"], ["new"])
    if broken and state.is_executing:
        cause = "not restarted, as 3 partitions cannot spare it: strongbox run unlock"
        raise host_error(cause)
    yield "true"

connect_and_lock_hosts()
server.shell(name="Idle", commands=[])
barrier(name="wait for all hosts: all idle", label="all idle")
if "kafka" in host.name:
    configure(name="Configure", broken=host.data.get("x_refuse"))
server.shell(name="Start", commands=["start it"])
barrier(name="wait for all hosts: all started", label="all started")
server.shell(name="After", commands=["true"])
"""
CHANGES = """\
Configure [@fake/kafka1 @fake/kafka2 @fake/kafka3]
  /etc/x: content
Start [all 6 hosts]
After [all 6 hosts]
"""


@pytest.fixture
def write(tmp_path):
    """Return a function that writes a deploy file and returns its path."""

    def write(text):
        (tmp_path / "deploy.py").write_text(text)
        return str(tmp_path / "deploy.py")

    return write


@pytest.fixture
def deploy(write):
    return write(DEPLOY)


TOTALS = "15 changes, 0 restarts, 0 destructive"
PLAN = f"{CHANGES}3 of 4 steps on 6 hosts would change something: {TOTALS}\n"


def stderr_after_header(result, deploy):
    """Check the header lines that every run prints, and return the rest of stderr."""
    assert result.stdout == ""
    first, _, rest = result.stderr.removeprefix(FIRST).partition("\n")
    # Match any version: it changes if the code is edited while the tests run.
    assert re.fullmatch(rf"{re.escape(deploy)} on 6 hosts, by strongbox \d{{4}}\.\S+", first), first
    return rest


def test_run_without_changes_prints_only_a_summary(inventory, pyinfra, tmp_path):
    idle = tmp_path / "idle.py"
    idle.write_text(DEPLOY.partition("barrier(")[0])
    result = pyinfra(inventory, str(idle), "-y")
    assert result.returncode == 0
    assert stderr_after_header(result, str(idle)).startswith("nothing changed: 1 step on 6 hosts, ")


def test_no_confirmation_prompt_when_nothing_would_change(inventory, pyinfra, write):
    idle = write(DEPLOY.partition("barrier(")[0])
    result = pyinfra(inventory, idle, answer="")
    assert result.returncode == 0
    assert stderr_after_header(result, idle).startswith("nothing changed: 1 step on 6 hosts, ")


def test_each_change_is_a_line_below_its_step(inventory, pyinfra, deploy):
    result = pyinfra(inventory, deploy, "-y")
    assert result.returncode == 0
    changes, last = stderr_after_header(result, deploy).rsplit("\n", 2)[:2]
    assert f"{changes}\n" == CHANGES
    assert last.startswith(f"3 of 4 steps on 6 hosts changed something: {TOTALS}, ")


def test_dry_run_lists_the_steps_that_would_change_something(inventory, pyinfra, deploy):
    result = pyinfra(inventory, deploy, "--dry")
    assert result.returncode == 0
    assert stderr_after_header(result, deploy) == PLAN
    differences = stderr_after_header(pyinfra(inventory, deploy, "--dry", "--diff"), deploy)
    assert "\n  /etc/x: content\n  --- /etc/x (now)\n  +++ /etc/x (wanted)\n" in differences
    assert "\n  -old\n  +new\n\nStart [all 6 hosts]\n\n" in differences
    assert stderr_after_header(pyinfra(inventory, deploy, "--dry", "-y"), deploy) == PLAN


@pytest.mark.parametrize(
    ("answer", "code", "last"),
    [
        ("\n", 0, f"changed something: {TOTALS}, "),
        ("Yes\n", 0, f"changed something: {TOTALS}, "),
        ("no\n", 1, "nothing was changed: the answer was 'no', and only Enter, y or yes confirms"),
        ("", 1, "nothing was changed: use -y to apply without confirmation"),
    ],
)
def test_changes_are_shown_before_the_confirmation_prompt(
    inventory, pyinfra, deploy, answer, code, last
):
    result = pyinfra(inventory, deploy, answer=answer)
    assert result.returncode == code
    before, question, after = stderr_after_header(result, deploy).partition(
        "Press Enter to apply these changes"
    )
    assert before == PLAN
    assert question
    assert last in after.splitlines()[-1]


@pytest.mark.parametrize(("answer", "code"), [("y\n", 0), ("yes, but\n", 1)])
def test_pyinfras_own_prompt_takes_the_same_answers(inventory, pyinfra, deploy, answer, code):
    result = pyinfra(inventory, deploy, "-v", answer=answer)
    assert result.returncode == code
    assert ("Starting operation: Start" in result.stderr) is (code == 0)


BUSY = """
from pyinfra import host
from pyinfra.api.operation import operation
from strongbox.engine.changes import report_change
from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.operator_io.change import Change

@operation()
def users():
    for number in range(100):
        report_change(f"add user{number}")
    if host.name == "@fake/kafka2":
        report_change(Change("remove ann", is_destructive=True))
    yield "true"

connect_and_lock_hosts()
warn_of_destructive_change("Kafka deletes records")
users(name="Users")
"""


@pytest.mark.parametrize("options", [["--dry"], ["-y"], [], ["--diff"]])
def test_long_step_hides_no_destructive_change_and_every_run_counts_alike(
    inventory, pyinfra, write, options
):
    path = write(BUSY)
    result = pyinfra(inventory, path, *options, answer="y\n", approve=True)
    *lines, last = result.stderr.splitlines()
    assert "something: 602 changes, 0 restarts, 2 destructive" in last
    assert "  [@fake/kafka2] remove ann (destructive)" in lines
    is_cut = "  and 50 more lines, which --diff prints" in lines
    assert is_cut is ("--diff" not in options) is ("  add user99" not in lines)


WORK = """
from pyinfra import host
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation
from strongbox.engine.run_session import connect_and_lock_hosts

def work(state, host):
    host.log("main: done: make a key")
    host.log("main: half of it is copied")

@operation()
def keys():
    host.log("main: make a key")
    yield FunctionCommand(work, (), {})

connect_and_lock_hosts()
if host.name == "@fake/zk1":
    keys(name="Volumes: keys")
"""


def test_progress_messages_of_an_operation_are_shown(inventory, pyinfra, write):
    """A "done:" message for a step that was already announced is left out."""
    path = write(WORK)
    result = pyinfra(inventory, path, "-y")
    assert result.returncode == 0
    assert stderr_after_header(result, path).splitlines()[:-1] == [
        "@fake/zk1: main: half of it is copied",
        "Volumes: keys [@fake/zk1]",
        "  main: make a key",
    ]


ENDED_STEPS = """
from pyinfra import logger, state
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.state import BaseStateCallback
from pyinfra.operations import server
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_session import connect_and_lock_hosts

class Recorder(BaseStateCallback):
    @staticmethod
    def operation_end(state, operation):
        logger.warning("the change is recorded")
        raise PyinfraError("recording failed")

connect_and_lock_hosts()
once_per_run("recorder", lambda: state.add_callback_handler(Recorder()))
server.shell(name="Start", commands=["start it"])
"""


@pytest.mark.parametrize("fails_everywhere", [False, True])
def test_step_that_aborts_the_run_is_recorded_if_it_changed_a_host(
    inventory, pyinfra, write, fails_everywhere
):
    data = inventory.all if fails_everywhere else inventory.data("kafka2")
    data["fake_responses"] = {"start it": {"success": False}}
    result = pyinfra(inventory, write(ENDED_STEPS), "-y")
    assert result.returncode == 1
    assert ("the change is recorded" in result.stderr) != fails_everywhere
    assert "recording failed" not in result.stderr


def test_failed_callback_does_not_end_a_step_twice(inventory, pyinfra, write):
    result = pyinfra(inventory, write(ENDED_STEPS), "-y")
    assert result.stderr.count("Start [all 6 hosts]") == 1
    assert result.stderr.endswith("stopped: recording failed\n")


def test_output_ends_with_the_failed_host_and_its_error(inventory, pyinfra, deploy):
    inventory.data("kafka2")["fake_responses"] = {
        "start it": {
            "success": False,
            "stdout": "starting",
            "stderr": "E: no way to http://bob:kettle@proxy",
        }
    }
    result = pyinfra(inventory, deploy, "-y")
    assert result.returncode == 1
    assert stderr_after_header(result, deploy).splitlines()[2:] == [
        "Start [@fake/kafka1 @fake/kafka3 @fake/zk1 @fake/zk2 @fake/zk3]",
        "@fake/kafka2 failed: Start",
        "    starting",
        "    E: no way to http://********@proxy",
        "stopped: @fake/kafka2 failed (E: no way to http://********@proxy), so the run ended "
        "there. Once that is fixed, run the same command again",
    ]


UPLOAD = """
from pyinfra import logger
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation
from strongbox.engine.run_session import connect_and_lock_hosts

def put(state, host):  # as pyinfra does over SSH, without the host's name
    if host.name == "@fake/kafka2":
        logger.error("File upload error: cp: error writing '/tmp/x': No space left on device")
    return host.name != "@fake/kafka2"

@operation()
def upload():
    yield FunctionCommand(put, (), {})

connect_and_lock_hosts()
upload(name="Upload")
"""


def test_failed_upload_is_reported_with_its_host(inventory, pyinfra, write):
    path = write(UPLOAD)
    result = pyinfra(inventory, path, "-y")
    assert result.returncode == 1
    why = "File upload error: cp: error writing '/tmp/x': No space left on device"
    assert stderr_after_header(result, path).splitlines()[1:] == [
        "@fake/kafka2 failed: Upload",
        f"    {why}",
        f"stopped: @fake/kafka2 failed ({why}), so the run ended there. Once disk space is freed "
        "(df -h and df -i show the full file system), run the same command again",
    ]


WARNS = """
from pyinfra import host, logger, state
from pyinfra.api.operation import operation
from pyinfra.operations import server
from strongbox.engine.run_session import connect_and_lock_hosts

@operation()
def warn():
    host.log("Kafka is restarted", logger.warning)
    yield "true"

connect_and_lock_hosts()
if host.name == "@fake/kafka2":
    warn(name="Warn")
server.shell(name="Start", commands=["start it"])
"""


def test_warning_followed_by_other_steps_is_repeated_at_the_end(inventory, pyinfra, write):
    path = write(WARNS)
    warning = "@fake/kafka2: Kafka is restarted"
    lines = stderr_after_header(pyinfra(inventory, path, "-y"), path).splitlines()
    assert lines[:-1] == [warning, "Warn [@fake/kafka2]", "Start [all 6 hosts]", warning]
    inventory.data("kafka2")["fake_responses"] = {"start it": {"success": False}}
    *_, again, last = stderr_after_header(pyinfra(inventory, path, "-y"), path).splitlines()
    assert again == warning
    assert last.startswith("stopped: @fake/kafka2 failed")


def test_host_failure_is_reported_on_stderr_when_the_run_continues(inventory, pyinfra, write):
    """This holds with --json too, where stdout only names the failed host."""
    path = write(DEPLOY.rpartition("barrier(")[0])
    inventory.data("kafka2")["fake_responses"] = {
        "start it": {"success": False, "stderr": "E: no space left"}
    }
    result = pyinfra(inventory, path, "-y", "--json", "--fail-percent", "50")
    assert result.returncode == 1
    assert json.loads(result.stdout)["results"]["failed_hosts"] == ["@fake/kafka2"]
    assert result.stderr.endswith("@fake/kafka2 failed: Start\n    E: no space left\n")


WAITS = """
import os
import subprocess
import gevent
from pyinfra import host, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation
from strongbox.engine.current_host import fail_operation
from strongbox.engine.run_session import connect_and_lock_hosts

waiting = vars(state).setdefault("x_waiting", [])  # this file is run for each host

def wait():
    waiting.append(host)
    if len(waiting) == 5:  # every host but the one that fails
        subprocess.Popen(["kill", "-INT", str(os.getpid())])
    gevent.sleep(1800)

@operation()
def start():
    if host.name == "@fake/kafka2":
        yield FunctionCommand(fail_operation, ("no space left",), {})
    yield FunctionCommand(wait, (), {})

connect_and_lock_hosts()
start(name="Start")
"""


def test_interrupted_run_reports_earlier_failures_and_exits_with_130(inventory, pyinfra, write):
    path = write(WAITS)
    result = pyinfra(inventory, path, "-y")
    assert result.returncode == 130
    assert stderr_after_header(result, path).splitlines() == [
        "@fake/kafka2 failed: Start",
        "    no space left",
        "interrupted: run the same command again to finish",
    ]


def test_failure_is_shown_before_the_prompt_to_continue(inventory, pyinfra, write):
    """If the inventory has no strongbox cluster, pyinfra prompts as usual."""
    inventory.groups["others"] = inventory.groups.pop("brokers")
    del inventory.groups["zookeepers"]
    inventory.data("kafka2")["fake_responses"] = {
        "start it": {"success": False, "stderr": "E: no space left"}
    }
    path = write(
        "from pyinfra.operations import server\n"
        "server.shell(name='Start', commands=['start it'])\n"
        "server.shell(name='After', commands=['true'])\n"
    )
    result = pyinfra(inventory, path, answer="\n\n")
    before, question, after = result.stderr.partition("One of more hosts failed, continue?")
    assert "@fake/kafka2 failed: Start\n    E: no space left\n" in before
    assert question
    assert "done: 1 of 2 planned steps, the last being 'After'" in after


def test_failed_fact_stops_the_run_without_a_prompt(inventory, pyinfra, write):
    """There is no prompt to continue without the host, as the later steps need every host."""
    inventory.data("zk1")["fake_responses"] = {"look": {"success": False, "stderr": "E: gone"}}
    path = write(
        DEPLOY.replace(
            "connect_and_lock_hosts()\n",
            "connect_and_lock_hosts()\nhost.get_fact(Command, 'look')\n",
        )
    )
    result = pyinfra(inventory, path, answer="\n")
    assert result.returncode == 1
    assert stderr_after_header(result, path).splitlines() == [
        "@fake/zk1: E: gone",
        "@fake/zk1: Error: could not load fact: server.Command",
        "stopped: @fake/zk1 failed (E: gone), so nothing was changed. Once that is fixed, run the "
        "same command again",
    ]


def test_pyinfra_exec_continues_without_an_unreachable_host(inventory, pyinfra):
    inventory.move("zk1", ssh_hostname="127.0.0.1", ssh_port=1)
    result = pyinfra(inventory, "exec", "--", "uptime", answer="\n")
    assert result.returncode == 1
    assert "[@fake/zk2]    Success" in result.stderr


def test_ssh_connection_timeout_is_reported_with_the_host(inventory, pyinfra, deploy):
    with socket.create_server(("127.0.0.1", 0)) as busy:
        inventory.move(
            "zk1", ssh_hostname="127.0.0.1", ssh_port=busy.getsockname()[1],
            ssh_paramiko_connect_kwargs={"banner_timeout": 1},
        )  # fmt: skip
        result = pyinfra(inventory, deploy, "-y")
    assert result.returncode == 1
    why = "SSH error (Error reading SSH protocol banner)"
    assert result.stderr.removeprefix(FIRST).splitlines() == [
        f"zk1: {why}",
        f"stopped: zk1 cannot be reached ({why}), so nothing was changed. Once its SSH server "
        "answers within seconds (try ssh), run the same command again. To skip hosts that stay "
        "down: --data skip_hosts=zk1",
    ]


def test_lost_ssh_connection_is_reported_in_the_last_line(inventory, pyinfra, tmp_path):
    path, known, key = tmp_path / "deploy.py", tmp_path / "known", paramiko.ECDSAKey.generate()
    path.write_text(
        "from pyinfra import host\n"
        "from pyinfra.operations import server\n"
        "from strongbox.engine.run_session import tune_ssh_connection\n"
        "tune_ssh_connection(host)\n"
        "server.shell(name='Start', commands=['start it'])\n"
    )
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        known.write_text(f"[127.0.0.1]:{port} {key.get_name()} {key.get_base64()}\n")
        inventory.move(
            "zk1", ssh_hostname="127.0.0.1", ssh_port=port, ssh_user="x", ssh_password="x",
            ssh_known_hosts_file=str(known), ssh_allow_agent=False, ssh_look_for_keys=False,
        )  # fmt: skip
        threading.Thread(target=Lost().serve, args=(server, key), daemon=True).start()
        result = pyinfra(inventory, str(path), "-y")
    assert result.returncode == 1
    assert result.stderr.splitlines()[-1] == (
        "stopped: zk1 failed (its SSH connection was lost), so the run ended there. Once SSH "
        "reaches it again, run the same command again"
    )


@pytest.mark.parametrize("option", ["-y", "-yv"])
def test_refusal_is_the_last_line_and_its_command_can_be_pasted(
    inventory, pyinfra, deploy, tmp_path, option
):
    inventory.data("kafka2")["x_refuse"] = True
    result = pyinfra(inventory, deploy, option)
    assert result.returncode == 1
    assert result.stderr.splitlines()[-1] == (
        "stopped: @fake/kafka2: not restarted, as 3 partitions cannot spare it: "
        f"strongbox run unlock -i {tmp_path}/cluster.py"
    )
    for noise in ("Traceback", "pyinfra error", "Operation error", ".py line"):
        assert noise not in result.stderr


def test_refused_setting_in_an_operation_is_not_shown_as_a_bug(inventory, pyinfra, tmp_path):
    (tmp_path / "own.py").write_text(
        "from pyinfra.api import operation\n"
        "from strongbox.engine.settings import SettingsError\n"
        "@operation()\n"
        "def refuse():\n"
        "    raise SettingsError('the file is too large')\n"
        "    yield\n"
        "refuse()\n"
    )
    result = pyinfra(inventory, str(tmp_path / "own.py"), "-y")
    assert result.returncode == 1 and "the file is too large" in result.stderr
    assert "own.py line" not in result.stderr and "pyinfra error" not in result.stderr


def test_error_in_a_users_deploy_is_shown_with_its_cause(inventory, pyinfra, tmp_path):
    for name, text, shown in (
        ("bug.py", "1 / 0\n", "ZeroDivisionError"),
        ("sudo.py", "from pyinfra.operations import server\nserver.shell('x', _sudo=3)\n",
         "sudo.py line 2"),
    ):  # fmt: skip
        (tmp_path / name).write_text(text)
        result = pyinfra(inventory, str(tmp_path / name), "-y")
        assert result.returncode == 1
        assert shown in result.stderr


def test_verbose_option_restores_pyinfras_full_output(inventory, pyinfra, deploy):
    output = pyinfra(inventory, deploy, "-y", "-v").stderr
    for line in (
        "--> Starting operation: Idle",
        "No changes",
        "wait for all hosts: all idle",
        "Grand total",
    ):
        assert line in output


def test_json_option_prints_only_json_on_stdout(inventory, pyinfra, deploy):
    for options in (["--dry"], [], ["-y"]):
        result = pyinfra(inventory, deploy, "--json", *options)
        assert result.returncode == 0
        assert json.loads(result.stdout)["plan"][0]["name"] == "Idle"
        assert result.stderr == FIRST + CHANGES


def test_incompatible_pyinfra_release_falls_back_to_its_own_output(
    inventory, pyinfra, deploy, tmp_path
):
    lacks = "from pyinfra_cli import prints\ndel prints.build_plan_json\n"
    (tmp_path / "config.py").write_text(lacks + (PROJECT / "config.py").read_text())
    result = pyinfra(inventory, deploy, "-y", cwd=tmp_path)
    assert result.returncode == 0
    assert "Grand total" in result.stderr


def unread(inventory, ready, deploy, folder):
    """Return the exit code of a run whose output pipe is closed after the first byte."""
    reader, writer = os.pipe()

    def read():
        os.read(reader, 1)
        os.close(reader)

    listening = threading.Thread(target=read, daemon=True)
    listening.start()
    words = ["pyinfra", str(inventory.write(folder)), deploy, "-y"]
    result = forked_run(ready, folder, words, shown=f"/proc/{os.getpid()}/fd/{writer}")
    os.close(writer)
    listening.join()
    return result.returncode


def test_run_finishes_when_its_output_has_no_reader(inventory, ready, deploy, tmp_path):
    assert unread(inventory, ready, deploy, tmp_path) == 0


def test_run_whose_output_has_no_reader_can_be_interrupted(inventory, ready, tmp_path, write):
    path = write(WAITS)
    assert unread(inventory, ready, path, tmp_path) == 130


@pytest.mark.parametrize("variables", [{}, {"NO_COLOR": "1"}])
def test_terminal_hides_pyinfras_first_line_and_respects_no_color(
    inventory, ready, deploy, tmp_path, variables
):
    """Reads a pseudo-terminal with its escape sequences; the `pyinfra` fixture only uses files."""
    ours, theirs = pty.openpty()
    heard = []
    listening = threading.Thread(
        target=lambda: heard.extend(iter(partial(_read, ours), b"")), daemon=True
    )
    listening.start()
    words = ["pyinfra", str(inventory.write(tmp_path)), deploy, "-y"]
    variables = {"NO_COLOR": "", "PYINFRA_PROGRESS": "on"} | variables
    forked_run(ready, tmp_path, words, variables, shown=os.ttyname(theirs))
    os.close(theirs)
    listening.join()
    os.close(ours)
    text = b"".join(heard).decode()
    assert "Loading config...\r\n\033[1A\r\033[K" in remove_progress(text)
    assert ("\033[1m" in text) is not bool(variables["NO_COLOR"])
