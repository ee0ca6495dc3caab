"""Reads and checks the results of deploys and of lab/load.py."""

from __future__ import annotations

import json
from typing import Any

from tests.support.cluster.lab_cluster import Cluster, Result


def nothing_lost(report: dict[str, Any]) -> None:
    assert report["sent"] == report["acknowledged"] == report["received"] > 0, report
    assert report["lost"] == report["duplicated"] == report["out_of_order"] == 0, report
    assert report["produce_errors"] == [], report
    assert report["fault"] == "", report


def serves(cluster: Cluster, topic: str = "bulk") -> None:
    result = cluster.run(*cluster.load("--topic", topic, "--messages", "300"))
    nothing_lost(json.loads(result.stdout))


def changed(results: dict[str, Any]) -> dict[str, list[str]]:
    """Return the hosts that each operation changed, from pyinfra's JSON output."""
    return {
        item["name"]: sorted(item["success"])
        for item in results["results"]["operations"]
        if item["success"]
    }


def failure_output(result: Result) -> str:
    """Return the output of a run, which must have failed with exit code 1 and no traceback."""
    output = result.stdout + result.stderr
    assert result.returncode == 1, output[-3000:]
    assert "Traceback" not in output, output[-3000:]
    return output
