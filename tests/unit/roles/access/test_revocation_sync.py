"""ACLs that a run has prefetched, against the revocation list."""

import pytest

from strongbox.engine.fact_cache import prefetch_calls
from strongbox.engine.host_calls import host_call
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access import revocation_list
from strongbox.roles.access.host.reconcile import prefetch_access
from strongbox.roles.access.revocation_sync import RevocationContext, compare_revocations
from tests.support.hosts.call_replies import answer
from tests.support.roles.kafka.operations import NAMES, Run


@pytest.mark.parametrize(("is_blocked", "commands"), [(True, 1), (False, 2)])
def test_acls_are_read_again_only_if_they_differ_from_the_list(tmp_path, is_blocked, commands):
    revocation_list.update(tmp_path, tmp_path, add=["billing"])
    context, connection = (
        RevocationContext(tmp_path, tmp_path, frozenset(), ()),
        ServerConnection(("a:1",)),
    )
    listed = context.load_revocation_list()
    acls = sorted(listed.deny_acls) if is_blocked else []
    with Run(
        {NAMES[0]: dict.fromkeys((".list_access", ".prefetch_access"), answer({"acls": acls}))}
    ) as run:
        prefetch_calls(NAMES[0], host_call(prefetch_access, connection))
        missing, unlisted = compare_revocations(NAMES[0], connection, context, listed)
        assert (missing, unlisted) == ([] if is_blocked else ["billing"], [])
        assert len(run.asked(NAMES[0])) == commands
