"""The checks with which the recovery of hosts with LUKS ends."""

from tests.support.scenarios.kraft import wait_until_healthy
from tests.support.verification.verify_runs import answers, verify


def reboot_and_unlock(cluster, host):
    cluster.tool("reboot", host)
    cluster.strongbox("run", "unlock", "-y")
    wait_until_healthy(cluster)


def assert_verified_after_reset(cluster):
    """Without a reset, verification reports that the audit logs have lost their newest events."""
    report, _ = verify(cluster)
    assert "audit.chain" in {claim for claim, _ in answers(report, "finding")}
    reset = ("--audit-reset", ",".join(cluster.hosts), "--audit-reset-reason", "restored")
    cluster.strongbox("run", "verify", *reset)
    cluster.assert_verified()
