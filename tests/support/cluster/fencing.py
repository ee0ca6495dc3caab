"""Fences a running broker during a test, and revokes clients meanwhile."""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.cluster.kraft_quorum import cut_off_from_quorum
from tests.support.cluster.lab_cluster import INVENTORY, Cluster
from tests.support.cluster.outage import fully_replicated
from tests.support.cluster.run_results import failure_output
from tests.support.execution.speed import until
from tests.support.verification.verify_runs import answers, verify

OUTDATED = "has not confirmed the DENY ACLs, as it still has the previous state"


@contextmanager
def fenced(cluster: Cluster, broker_id: int) -> Iterator[None]:
    """Cut a broker other than kafka2 off from the quorum, and wait for its return afterwards."""

    def is_registered() -> bool:
        return f"(id: {broker_id} " in cluster.kafka("broker-api-versions", host="kafka2")

    try:
        with cut_off_from_quorum(cluster, f"kafka{broker_id}"):
            until(lambda: not is_registered(), "a fenced broker")
            yield
    finally:
        cluster.ssh(f"kafka{broker_id}", "systemctl start kafka")  # if the test has stopped it
        until(is_registered, "the broker's return")
        until(lambda: fully_replicated(cluster), "full ISRs")


def issue_bundle_to_revoke(cluster: Cluster, folder: Path) -> tuple[str, ...]:
    """Issue a bundle to a new name, and return the command that revokes it, ending in the name."""
    identity = ("-i", INVENTORY, f"stolen-{uuid.uuid4().hex[:8]}")
    issue = ("-m", "strongbox", "clients", "issue", *identity, "--out", str(folder))
    cluster.python(*issue).check_returncode()
    return ("-m", "strongbox", "revoke", *identity)


def assert_revocations_wait_for_first_broker(cluster: Cluster, folder: Path) -> None:
    """Revoke two clients while kafka1 is fenced: one of them again, after a failed --lift."""
    again, revoke = (issue_bundle_to_revoke(cluster, folder) for _ in range(2))

    def is_denied() -> bool:
        acls = cluster.kafka("acls", "--list", "--principal", f"User:{again[-1]}")
        return "permissionType=DENY" in acls

    cluster.python(*again).check_returncode()
    with fenced(cluster, 1):
        assert "kafka1 has not confirmed the removal" in failure_output(
            cluster.python(*again, "--lift")
        )
        restored = cluster.python(*again)  # only kafka1 still had the DENY ACLs
        assert restored.returncode == 0, restored.stderr
        assert "was denied already" not in restored.stdout
        assert f"kafka1 {OUTDATED}" in failure_output(cluster.python(*revoke))
        assert ("access.revoked", "kafka1") in answers(verify(cluster)[0], "finding")
    confirmed = cluster.python(*revoke)
    assert confirmed.returncode == 0, confirmed.stderr
    assert "was denied already" in confirmed.stdout
    assert is_denied()
    for command in (again, revoke):
        cluster.python(*command, "--lift").check_returncode()
    assert not is_denied()
