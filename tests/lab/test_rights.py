"""Declared topics and ACLs are applied, listed and audited."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from tests.support.cluster.lab_cluster import ACCESS, Cluster, lab_with
from tests.support.cluster.run_results import nothing_lost
from tests.support.execution.speed import until

DECLARED = {
    "access_topics": {"declared": {"partitions": 2}},
    "access_acls": {
        "demo": {"produces": "declared", "consumes": "declared", "groups": "declared"},
    },
}


def test_declared_topics_and_acls_are_applied_for_an_application(
    cluster: Cluster, tmp_path: Path
) -> None:
    inventory = lab_with(tmp_path, **DECLARED)
    run = ("-m", "pyinfra", str(inventory), ACCESS, "-y")
    made = cluster.python(*run)
    output = made.stdout + made.stderr
    assert made.returncode == 0, output[-3000:]
    assert "+ topic declared: partitions=2" in output
    assert "+ demo: Read group declared" in output
    sent = ("--topic", "declared", "--partitions", "2", "--messages", "3")
    nothing_lost(json.loads(cluster.run(*cluster.load(*sent, admin=False)).stdout))
    check = str(cluster.lab.clients / "demo/check.py")
    checked = cluster.within(sys.executable, check, "--topic", "declared", "--group", "declared")
    assert checked.returncode == 0, checked.stdout + checked.stderr
    assert checked.stdout.count("ok    kafka") == len(cluster.brokers)
    drift = cluster.python("-m", "strongbox", "drift", str(inventory), ACCESS)
    assert drift.returncode == 0, drift.stdout + drift.stderr

    listed = cluster.python("-m", "strongbox", "access", "-i", str(inventory), "--json")
    assert listed.returncode == 0, listed.stderr
    (demo,) = [item for item in json.loads(listed.stdout)["access"] if item["name"] == "demo"]
    assert "Read group declared" in demo["rights"]
    assert [way["listener"] for way in demo["ways_in"]] == ["CLIENT"]
    assert demo["problem"] == ""

    gone = cluster.pyinfra("-y", "--data", "access_delete_topics=declared", deploy=ACCESS)
    assert gone.returncode == 0, gone.stdout + gone.stderr
    assert "- topic declared, with all its messages" in gone.stdout + gone.stderr

    def done() -> set[tuple[str, str]]:
        """Return the principal and operation of each audit event."""
        result = cluster.python(
            "-m", "strongbox", "audit", "-i", str(inventory), "--what", "declared", "--json"
        )
        assert result.returncode == 0, result.stderr
        records = map(json.loads, result.stdout.splitlines())
        return {(item["actor"]["user"]["name"], item["api"]["operation"]) for item in records}

    by_hand = {("broker@cluster", "CreateTopics"), ("broker@cluster", "DeleteTopics")}
    until(lambda: by_hand | {("demo", "Produce"), ("demo", "Fetch")} <= done(), "every record")
    whole = cluster.python("-m", "strongbox", "audit", "check", "-i", str(inventory))
    assert whole.returncode == 0, whole.stdout + whole.stderr
    assert whole.stdout.count(" kafka: ") == len(cluster.brokers)
