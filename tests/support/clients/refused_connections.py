"""Connection attempts that a listener should refuse, for several test files."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from lab.state import PROJECT
from strongbox.pki import certificate_profiles
from tests.support.cluster.lab_cluster import Cluster

PROTOCOLS = {2182: "zookeeper", 2888: "quorum", 3888: "quorum", 9093: "kafka", 9094: "kafka",
             9096: "kafka", 9100: "https"}  # fmt: skip


def probe(cluster: Cluster, attempts: list[dict[str, Any]], source: str) -> list[str]:
    """Make the attempts from the network namespace, and so the address, of the host *source*."""
    script = str(Path(__file__).with_name("port_probe.py"))
    result = subprocess.run(
        ["nsenter", f"--net=/proc/{cluster.pid(source)}/ns/net", sys.executable, script],
        input=json.dumps(attempts), capture_output=True, text=True, check=True, cwd=PROJECT,
    )  # fmt: skip
    return list(json.loads(result.stdout))


def exporter_name(host: str) -> str:
    return certificate_profiles.get_exporter_name(f"{host}.lab.test")


def attempt(cluster: Cluster, host: str, port: int, **how: Any) -> dict[str, Any]:
    name = exporter_name(host) if port == 9100 else f"{host}.lab.test"
    return {
        "address": cluster.address(host), "port": port, "name": name,
        "protocol": PROTOCOLS[port],
    } | how  # fmt: skip
