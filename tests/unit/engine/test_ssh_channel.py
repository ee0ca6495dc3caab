"""Commands over SSH, with noisy login scripts, sudo I/O logging and misbehaving hosts."""

import base64
import io
import os
import re

import gevent
import pytest
from pyinfra.connectors.ssh import SSHConnector

from strongbox.engine import run_session, ssh_channel, ssh_frame, sudo
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host.shell_command import run_shell
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.engine.run_options import SessionError
from strongbox.engine.run_state import get_connection_state
from strongbox.protocol.operator_attribution import set_operator_deploy_tag
from tests.support.engine.host_functions import Colour, Order, Point, echo, fail, repeat
from tests.support.execution.daemon import Daemon
from tests.support.hosts.ssh_host import SshHost

SECRET = "CANARY-0123456789"
ORDER = Order(SECRET.encode(), Colour.RED, (Point(1, 2),), {3: frozenset("a")}, SECRET)
PLAIN = '#!/bin/sh\nshift 2; exec "$@"\n'
LOGINS = {
    "quiet": "",
    "message": "echo 'Authorised use only'; echo 'Activity is recorded' >&2",
    "no line end": r"printf '\xff\033[1mWelcome'",
    "trace": "set -x",
    "one stream": "exec 2>&1",
    "no stderr": "exec 2>/dev/null",
    "logout message": "trap 'echo bye; echo bye >&2' EXIT",
}


@pytest.fixture
def connect(tmp_path, monkeypatch):
    monkeypatch.setattr(sudo, "_passwords", {})
    monkeypatch.setattr(sudo, "_ask_on_terminal", lambda _: pytest.fail("asked on the terminal"))
    servers = []

    def connect(name="kafka1", password=None, **options):
        servers.append(server := SshHost(tmp_path / name, **options))
        if password:
            (server.folder / "password").write_text(password)
        return server

    yield connect
    for server in servers:
        server.close()


def run(server, command, **options):
    succeeded, output = server.host.run_shell_command(command, _sudo=True, **options)
    return succeeded, output.stdout_lines, output.stderr_lines


def begin(*servers):
    run_session._run_on_all_hosts(run_session._check_sudo, [it.host for it in servers])


def is_readable(secret, recording):
    """Whether a secret is in a recording, also in base64 at any alignment."""
    runs = re.findall(rb"[A-Za-z0-9+/]{16,}", recording)
    parts = [it[at:] for it in runs for at in range(4)]
    decoded = [base64.b64decode(it[: len(it) // 4 * 4]) for it in parts]
    return any(secret.encode() in data for data in (recording, *decoded))


@pytest.mark.parametrize("login", LOGINS.values(), ids=LOGINS)
def test_login_script_output_is_not_mistaken_for_command_output(connect, login):
    server = connect(login=login)
    assert run(server, "echo a; printf b; echo c >&2") == (True, ["a", "b"], ["c"])
    assert run(server, "cat; exit 3") == (False, [], [])
    assert run(server, "cat; echo d >&2", _stdin="e") == (True, ["e"], ["d"])
    assert host_call(echo, ORDER).run_on(server.host) == ORDER
    begin(server)
    assert re.fullmatch(r"[a-z]+ [\d.]*", get_connection_state(server.host).os_release)


def test_output_of_a_login_scripts_background_job_does_not_corrupt_a_call(connect):
    server = connect(
        login="for i in $(seq 300); do echo 'tls: tick'; sleep .002; done &", sudo=PLAIN
    )
    assert host_call(repeat, "x", 10**6).run_on(server.host) == "x" * 10**6


@pytest.mark.parametrize("options", [{}, {"_stdin": "unread"}])
def test_step_does_not_wait_for_a_daemon_that_it_starts(connect, tmp_path, options):
    with Daemon(tmp_path) as daemon:
        script = f"{daemon.start}; echo a; printf 'b>0' >&2; exit 3"
        assert run(connect(), script, **options) == (False, ["a"], ["b>0"])
        assert daemon.is_running()


def test_upload_works_with_login_script_output_and_does_not_use_sudo(connect):
    server, data = connect(login=LOGINS["message"]), os.urandom(5 << 20)
    assert server.host.put_file(io.BytesIO(data), "a b")
    assert (server.read("a b"), server.read("commands")) == (data, b"")
    with pytest.raises(OSError, match=r"none/a could not be written: .*none/a"):
        server.host.put_file(io.BytesIO(data), "none/a")


def test_lock_works_with_login_script_output_and_refuses_a_second_run(
    connect, tmp_path, monkeypatch
):
    script = run_session._HOLD_LOCK.replace(run_session.LOCK, str(tmp_path / "lock"))
    monkeypatch.setattr(run_session, "_HOLD_LOCK", script)
    first, second = (connect(name, login=LOGINS["no line end"]) for name in ("a", "b"))
    run_session._acquire_host_lock(first.host)
    holder = get_connection_state(first.host).lock_holder_pid
    with pytest.raises(
        SessionError, match=f"^b: another run .* held here by process {holder}"
    ) as raised:
        run_session._acquire_host_lock(second.host)
    raised.match(r"\(a deploy since \d{4}-\d\d-\d\d [\d:]{8} UTC by ")


@pytest.mark.parametrize(
    "login",
    [
        "readonly TMOUT=0.01; export TMOUT",
        "echo readonly TMOUT=0.01 >profile; export BASH_ENV=$PWD/profile",
    ],
    ids=["exported", "BASH_ENV"],
)
def test_idle_timeout_of_the_login_shell_does_not_end_the_lock(
    connect, tmp_path, monkeypatch, login
):
    script = run_session._HOLD_LOCK.replace(run_session.LOCK, str(tmp_path / "lock"))
    script = script.replace(f"-t {run_session._BEAT_S}", "-t 0.05")
    monkeypatch.setattr(run_session, "_HOLD_LOCK", script)
    host = connect(login=login).host
    run_session._acquire_host_lock(host)
    assert get_connection_state(host).lock.read_line() == b""  # a heartbeat
    assert run_session.resume_host_lock(host) == ""


def test_sudo_recording_has_the_code_but_no_arguments_replies_or_stdin(connect):
    server = connect()
    assert host_call(echo, ORDER).run_on(server.host) == ORDER
    assert run(server, "cat; cat >&2", _stdin=SECRET)[1] == [SECRET]
    with pytest.raises(HostCallError, match=SECRET):
        host_call(fail, SECRET).run_on(server.host)
    assert b"def echo(" in server.read("recording")
    assert not is_readable(SECRET, server.read("recording") + server.read("commands"))
    run(server, f"echo -n x{SECRET} | base64")
    run(server, "true")  # by now, tee has written the previous output
    assert is_readable(SECRET, server.read("recording")), "the search can find a secret"


def test_sudo_log_entry_begins_with_the_operator_and_the_step(connect, monkeypatch):
    monkeypatch.setenv("LOGNAME", "anna")
    server = connect()
    with set_operator_deploy_tag("site.py"):
        assert run(server, "echo $STRONGBOX_RUN", _stdin="a")[1] == ["anna:site.py"]
        run(server, "true restart kafka")
    call, shell = re.findall(
        "(?m)^env STRONGBOX_RUN=anna:site.py .*", server.read("commands").decode()
    )
    assert "run_shell 'echo $STRONGBOX_RUN'" in call[:300]
    assert "true restart kafka" in shell[:100]


def test_pyinfra_env_chdir_and_shell_options_are_honoured(connect):
    options = {"_env": {"A": "b c"}, "_chdir": "/usr", "_shell_executable": "bash"}
    for stdin in (None, "x"):
        result = run(
            connect(f"host-{stdin}"), "echo $A $PWD ${BASH##*/}; exit 4",
            _success_exit_codes=[4], _stdin=stdin, **options,
        )  # fmt: skip
        assert result == (True, ["b c /usr bash"], [])


def test_pyinfra_timeout_argument_ends_a_slow_command(connect):
    with pytest.raises(TimeoutError):
        run(connect(), "sleep 5", _timeout=0.1)


def pass_start_limit_after(prompt, monkeypatch):
    """Let the time for the login pass at once, but only after the prompt has arrived."""
    receive = ssh_frame.FramedCommand._receive

    def receive_late(command):
        if prompt in command._stdout:
            command.seconds_left -= ssh_frame.START_LIMIT_S
        return receive(command)

    monkeypatch.setattr(ssh_frame.FramedCommand, "_receive", receive_late)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (
            {"sudo": "", "login": "ln -s /usr/bin/env; PATH=$PWD"},
            "sudo does not work for deploy .*: install the package sudo there",
        ),
        (
            {"sudo": "#!/bin/sh\necho 'sudo: sorry, you must have a tty to run sudo' >&2; exit 1"},
            "sudo does not work for deploy .*: allow it with 'Defaults:deploy !requiretty'",
        ),
        (
            {"sudo": "#!/bin/sh\necho 'deploy is not in the sudoers file.' >&2; exit 1"},
            "sudo does not work for deploy .*: allow it with 'deploy ALL=",
        ),
        (
            {"login": r"printf 'Your password has \033[2Jexpired.' >&2; exit 1"},
            r"the host did not run the command: Your password has \\x1b\[2Jexpired.; check that",
        ),
        (
            {"sudo": "#!/bin/sh\necho \"env: 'sh': Permission denied\" >&2; exit 126"},
            "sudo does not work for deploy .* as NOEXEC blocks a shell",
        ),
        ({"login": "yes | head -c 9000000"}, "its login prints more than 1 MiB: y y"),
        (
            {"login": "echo Accept?; read a; exit"},
            r"its login .* wait for input \(printed: Accept\?\)",
        ),
    ],
)
def test_sudo_or_login_failure_before_a_command_starts_is_reported_with_the_fix(
    connect, monkeypatch, options, message
):
    if "read a" in options.get("login", ""):
        pass_start_limit_after(b"Accept?", monkeypatch)
    server = connect(**options)
    with pytest.raises(SessionError, match=f"^kafka1: {message}"):
        begin(server)


@pytest.mark.parametrize("login", ["", "set -x", "exec 2>&1"])
def test_sudo_that_allows_only_some_commands_is_quoted_without_the_command(connect, login):
    refusal = "Sorry, user deploy is not allowed to execute '$*' as root on kafka1."
    server = connect(login=login, sudo=f'#!/bin/bash\nshift 2; echo "{refusal}" >&2; exit 1')
    with pytest.raises(SessionError, match=r"not allowed to execute 'env \.\.\.' as root.*ALL="):
        begin(server)


@pytest.mark.parametrize(
    ("python", "message"),
    [
        ("exit 0", "the reply is incomplete"),
        ("yes tls:AAAAAAAA | head -99", "the reply was damaged on its way"),
        ("cat /dev/zero", "the reply is larger than 32 MiB"),
        ("yes", "the reply is larger than 32 MiB"),
        ('/usr/bin/python3 "$@" | sed -u 4q', "the reply is incomplete|Broken"),
        ("kill -9 $(ps -o ppid= $(ps -o ppid= $PPID))", "the reply is incomplete"),
        (
            "kill -9 $(ps -o ppid= $(ps -o ppid= $(ps -o ppid= $(ps -o ppid= $PPID))))",
            "the reply is incomplete: the connection",
        ),
    ],
)
def test_invalid_reply_from_a_host_gives_a_one_line_error(connect, monkeypatch, python, message):
    if python == "yes":  # the real limit takes half a million lines, and /dev/zero reaches it too
        monkeypatch.setattr(ssh_frame, "_MAX_BYTES", 1 << 20)
    server = connect(sudo=PLAIN)
    (server.folder / "python3").write_text(f'#!/bin/sh\n[ "$1" = -c ] && exit\n{python}\n')
    (server.folder / "python3").chmod(0o755)
    with pytest.raises(HostCallError, match=f"^kafka1: ({message})[^\n]*$"):
        host_call(repeat, "x", 10**6).run_on(server.host)


def test_call_times_out_locally_if_the_host_ignores_the_time_limit(connect, monkeypatch):
    monkeypatch.setattr(ssh_channel, "GRACE_S", 0)
    server = connect()
    (server.folder / "timeout").write_text("#!/bin/sh\ncat >/dev/null\n")
    (server.folder / "timeout").chmod(0o755)
    with pytest.raises(HostCallError, match=r"^kafka1: no result within the time limit of 1 s$"):
        host_call(echo, ORDER).within(1).run_on(server.host)


def test_the_output_of_a_failed_command_is_escaped(connect):
    command = r"printf '\033[A'; printf '\033[K' >&2; exit 1"
    assert run(connect(), command) == (False, [r"\x1b[A"], [r"\x1b[K"])


@pytest.fixture
def password(tmp_path):
    file = tmp_path / "secret"
    file.write_text(f"{SECRET}\r\n")
    file.chmod(0o600)
    return {"common_sudo_password_file": str(file)}


@pytest.mark.parametrize("login", ["quiet", "trace", "one stream"])
def test_sudo_password_reaches_only_the_prompt_and_not_the_command(connect, password, login):
    server = connect(password=SECRET, login=LOGINS[login], **password)
    assert run(server, "cat") == (True, [], [])
    assert run(server, "cat", _stdin="a") == (True, ["a"], [])
    (server.folder / "password").unlink()  # sudo no longer asks for a password
    assert run(server, "cat", _stdin="b") == (True, ["b"], [])
    assert server.read("attempts").split() == [SECRET.encode()] * 2
    assert not is_readable(SECRET, server.read("recording") + server.read("commands"))


def test_wrong_sudo_password_is_tried_once_for_all_hosts(connect, password):
    servers = [connect(f"kafka{number}", password="other", **password) for number in (1, 2, 3)]
    with pytest.raises(
        SessionError, match=r"did not accept the password of deploy, and it was not"
    ):
        begin(*servers)
    assert not any(run(server, "true")[0] for server in servers)
    assert b"".join(server.read("attempts") for server in servers).split() == [SECRET.encode()]


def test_sudo_password_is_prompted_for_once_for_all_hosts(connect, monkeypatch):
    prompts = []
    monkeypatch.setattr(sudo, "_ask_on_terminal", lambda user: prompts.append(user) or SECRET)
    begin(*(connect(name, password=SECRET) for name in "abc"), connect("d"))
    assert prompts == ["deploy"]


@pytest.mark.parametrize(
    ("command", "message"),
    [
        (r"printf 'a\nnotes\n'", "the sudo password is empty, or has more than one line"),
        ("false", "sudo password command 'false' failed with exit code 1"),
    ],
)
def test_empty_or_multi_line_sudo_password_is_not_sent(connect, command, message):
    server = connect(password="a", common_sudo_password_command=command)
    with pytest.raises(SessionError, match=f"^kafka1: {message}"):
        begin(server)
    assert server.read("attempts") == b""


def test_wrong_sudo_password_is_tried_once_when_hosts_start_asking_during_a_run(connect, password):
    """This happens when sudo's cached credentials expire."""
    servers = [connect(name, **password) for name in "abc"]
    begin(*servers)
    for server in servers:
        (server.folder / "password").write_text("other")
    gevent.joinall([gevent.spawn(run, server, "true") for server in servers], raise_error=True)
    assert sum(server.read("attempts").count(SECRET.encode()) for server in servers) == 1


@pytest.mark.parametrize("option", ["_get_pty", "_use_sudo_login"])
def test_options_that_would_expose_a_password_or_stdin_are_refused(connect, password, option):
    refusal = (False, [], [f"{option} cannot be used with stdin or a sudo password: leave it out"])
    assert run(connect("a"), "cat", _stdin=SECRET, **{option: True}) == refusal
    begin(server := connect("b", password=SECRET, **password))
    assert run(server, "true", **{option: True}) == refusal


@pytest.mark.parametrize("in_operation", [False, True])
def test_host_call_payload_is_encrypted_in_sudo_recordings_even_outside_a_deploy(
    connect, in_operation
):
    server, call = connect(), host_call(echo, ORDER)
    server.host.connector.__class__ = SSHConnector
    if in_operation:
        assert CallCommand(call).execute(server.host.state, server.host, {"_sudo": True})[0]
    else:
        call.run_on(server.host)
    assert server.read("recording") and not is_readable(SECRET, server.read("recording"))


def test_host_call_gets_the_env_variables_of_its_pyinfra_operation(connect):
    server, command = connect(), CallCommand(host_call(run_shell, "touch $A", ""))
    assert command.execute(server.host.state, server.host, {"_env": {"A": "made"}})[0]
    assert (server.folder / "made").exists()
