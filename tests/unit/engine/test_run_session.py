"""The error for a host whose SSH connection is lost at the start of a run."""

from types import SimpleNamespace

import pytest

from strongbox.engine import run_options, run_session


def test_host_that_loses_its_ssh_connection_is_named_in_the_error():
    def lose(_):
        raise EOFError

    with pytest.raises(
        run_options.SessionError, match=r"^kafka2: its SSH connection was lost \(clo"
    ):
        run_session._run_on_all_hosts(lose, [SimpleNamespace(name="kafka2")])
