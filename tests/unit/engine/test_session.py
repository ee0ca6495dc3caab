"""What a run says of hosts that it cannot work on, with sessions of the test's own."""

import io
from types import SimpleNamespace

import pytest

from strongbox.engine import connect_and_lock


@pytest.mark.parametrize(
    ("said", "remedy"),
    [
        ("sudo: a password is required", "allow it with 'deploy ALL="),
        (
            "bash: line 1: sudo: command not found",
            "install the package sudo there, and allow it with 'deploy ALL=",
        ),
        (
            "sudo: sorry, you must have a tty to run sudo",
            "allow it with 'Defaults:deploy !requiretty'",
        ),
    ],
)
def test_who_logs_in_may_use_sudo_after_what_the_message_says(said, remedy):
    """~/.ssh/config may tell who that is."""
    transport = SimpleNamespace(get_username=lambda: "deploy")
    channel = SimpleNamespace(
        exec_command=lambda _: None,
        recv_exit_status=lambda: 1,
        makefile_stderr=lambda _: io.BytesIO(said.encode()),
        get_transport=lambda: transport,
    )
    transport.open_session = lambda: channel
    client = SimpleNamespace(get_transport=lambda: transport)
    host = SimpleNamespace(name="kafka2", data={}, connector=SimpleNamespace(client=client))
    with pytest.raises(connect_and_lock.SessionError, match=rf"^kafka2: .*: {remedy}"):
        connect_and_lock._check_sudo(host)


def test_a_host_whose_connection_ends_is_named():
    def lose(_):
        raise EOFError

    with pytest.raises(
        connect_and_lock.SessionError, match=r"^kafka2: its SSH connection was lost \(clo"
    ):
        connect_and_lock._run_on_all_hosts(lose, [SimpleNamespace(name="kafka2")])
