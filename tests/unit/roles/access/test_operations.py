"""ACL queries to hosts."""

from types import SimpleNamespace

import pytest

from strongbox.engine.call_format import NoResponseError
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access.operations import query_access_listing


def test_lost_ssh_connection_during_an_acl_query_raises_no_response_error():
    def lose(*_, **__):
        raise EOFError

    with pytest.raises(NoResponseError, match="is no longer reachable"):
        query_access_listing(
            SimpleNamespace(name="a", run_shell_command=lose), ServerConnection(())
        )
