"""Revocations and quotas are not confirmed while a broker that clients reach lacks them."""

from __future__ import annotations

from pathlib import Path

from tests.fake.conftest import ended
from tests.support.cluster.fencing import (
    OUTDATED,
    assert_revocations_wait_for_first_broker,
    fenced,
    issue_bundle_to_revoke,
)
from tests.support.cluster.kraft_quorum import isolated
from tests.support.cluster.lab_cluster import ACCESS, Cluster, lab_with
from tests.support.cluster.run_results import failure_output
from tests.support.execution.thorough import takes_long

pytestmark = takes_long


def test_revoke_and_verify_fail_until_the_fenced_first_broker_has_the_deny_acls(
    cluster: Cluster, tmp_path: Path
) -> None:
    assert_revocations_wait_for_first_broker(cluster, tmp_path)


def test_revoke_fails_while_the_last_broker_is_isolated_unless_it_is_skipped(
    cluster: Cluster, tmp_path: Path
) -> None:
    revoke = issue_bundle_to_revoke(cluster, tmp_path)
    with fenced(cluster, 3), isolated(cluster, "kafka3"):
        assert f"kafka3 {OUTDATED}" in failure_output(cluster.python(*revoke))
        assert "was denied already" in ended(cluster.python(*revoke, "--skip-hosts", "kafka3"), 0)
    assert "was denied already" in ended(cluster.python(*revoke), 0)
    cluster.python(*revoke, "--lift").check_returncode()


def test_quota_change_fails_until_the_isolated_first_broker_is_stopped(
    cluster: Cluster, tmp_path: Path
) -> None:
    revoke = issue_bundle_to_revoke(cluster, tmp_path)
    inventory = lab_with(tmp_path, access_quotas={revoke[-1]: {"consumer_byte_rate": 100_000}})
    access = ("-m", "pyinfra", str(inventory), ACCESS, "-y")
    outdated = "kafka1 has not confirmed the topics, ACLs and quotas"
    with fenced(cluster, 1), isolated(cluster, "kafka1"):
        output = failure_output(cluster.python(*access))
        assert outdated in output
        drift = cluster.python("-m", "strongbox", "drift", str(inventory), ACCESS)
        assert drift.returncode == 2, drift.stdout + drift.stderr
        skipping = ended(cluster.python(*access, "--data", "skip_hosts=kafka1"), 0)
        assert "nothing changed" in skipping and "confirmed" not in skipping
        ended(cluster.python(*revoke, "--skip-hosts", "kafka1"), 0)
        cluster.ssh("kafka1", output.partition("stop it (")[2].partition(")")[0])
        ended(cluster.python(*access), 0)
        assert "was denied already" in ended(cluster.python(*revoke), 0)
    cluster.python(*revoke, "--lift").check_returncode()
    cluster.kafka("configs", "--alter", "--entity-type", "users", "--entity-name", revoke[-1],
                  "--delete-config", "consumer_byte_rate")  # fmt: skip
