"""Running verify.py and reading its report, for several test files."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import groupby
from typing import Any

from tests.support.cluster.lab_cluster import Cluster, Result
from tests.support.verification.deviations import Deviation, restored, started_so

VERIFY = "deploys/verify.py"
# Undeclared ACLs of the tests' clients: those of demo, and those that `lab.load.prepare` creates.
_PREPARED_ACL = re.compile(r"- demo: .*|- \S+: (Describe, Read, Write topic|Read group) \S+")


def read_newest(cluster: Cluster, file: str = "report.json") -> str:
    """Return a file of the newest report."""
    return (cluster.lab.list_reports()[-1] / file).read_text()


def verifying(cluster: Cluster, *options: str) -> Result:
    return cluster.pyinfra(*options, deploy=VERIFY)


def verify(cluster: Cluster, *options: str) -> tuple[dict[str, Any], Result]:
    result = verifying(cluster, "--json", *options)
    assert result.stdout, result.stderr[-3000:]
    return json.loads(result.stdout), result


def answers(report: dict[str, Any], outcome: str) -> dict[tuple[str, str], list[str]]:
    """Return the evidence of the results with that outcome, by check and host.

    A finding that has only the ACLs of the tests' own clients is left out.
    """
    return {
        (claim["id"], item["host"]): item["evidence"]
        for claim in report["claims"]
        for item in claim["answers"]
        if item["outcome"] == outcome and not _has_only_prepared_acls(claim["id"], item)
    }


def _has_only_prepared_acls(check: str, answer: dict[str, Any]) -> bool:
    is_finding = (check, answer["outcome"]) == ("access.declared", "finding")
    return is_finding and all(map(_PREPARED_ACL.fullmatch, answer["evidence"]))


def assert_passed(report: dict[str, Any], result: Result) -> None:
    """Assert that a verification has found nothing, apart from what `answers` leaves out."""
    assert answers(report, "finding") == answers(report, "could not tell") == {}
    assert_exit_code(report, result)


def assert_exit_code(report: dict[str, Any], result: Result) -> None:
    """Assert the exit code of a complete report. The findings that `answers` leaves out count."""
    has_finding = any(claim["outcome"] == "finding" for claim in report["claims"])
    assert result.returncode == (2 if has_finding else 0), result.stderr[-4000:]


def assert_verified(cluster: Cluster, *options: str) -> dict[str, Any]:
    """Assert that every enabled check passes, and return the report."""
    report, result = verify(cluster, *options)
    assert_passed(report, result)
    return report


def on_hosts(cluster: Cluster, scripts: Iterable[tuple[str, str]]) -> None:
    """Run scripts on their hosts, with the hosts in parallel."""
    given = sorted((item for item in scripts if item[1]), key=lambda item: item[0])
    by_host = groupby(given, key=lambda item: item[0])
    joined = [(host, "\n".join(script for _, script in items)) for host, items in by_host]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda item: cluster.ssh(item[0], f"set -e\n{item[1]}"), joined))


def start(cluster: Cluster, deviations: Sequence[Deviation]) -> None:
    """Restart the services with the deviations that need it, and restore their files."""
    by_host = {
        host: [item for item in deviations if item.host == host and item.restarts]
        for host in cluster.hosts
    }
    for name, chosen in restarted(cluster, deviations):
        on_hosts(cluster, ((host, started_so(name, by_host[host])) for host in chosen))
        serve(cluster, chosen)
        on_hosts(cluster, ((host, restored(name)) for host in chosen))


def restarted(cluster: Cluster, deviations: Sequence[Deviation]) -> list[tuple[str, list[str]]]:
    """Return the hosts of each unit. ZooKeeper is first, as brokers need its quorum."""
    hosts = {item.host for item in deviations if item.restarts}
    return [
        (name, sorted(hosts.intersection(of)))
        for name, of in (("zookeeper", cluster.zookeepers), ("kafka", cluster.brokers))
    ]


def serve(cluster: Cluster, hosts: Sequence[str]) -> None:
    """Wait until the service answers on these hosts, which all run the same one."""
    if not hosts:
        return
    if hosts[0] in cluster.zookeepers:
        port, key, question, answer = 2182, "zookeeper/tls/server.pem", "echo srvr", "^Mode"
    else:
        port, key, question, answer = 9093, "kafka/tls/internal.pem", "echo Q", "^SSL handshake"
    key = f"/srv/strongbox/{key}"
    wait = " ".join((
        "end=$(($(date +%s) + 1800)); until", f"{{ {question}; sleep 1; }} | timeout 20 openssl",
        f"s_client -connect $(uname -n):{port} -cert {key} -key {key} 2>/dev/null",
        f"| grep -q '{answer}'; do [ $(date +%s) -lt $end ]; done",
    ))  # fmt: skip
    on_hosts(cluster, ((host, wait) for host in hosts))


@contextmanager
def deviating(cluster: Cluster, deviations: Sequence[Deviation]) -> Iterator[None]:
    try:
        start(cluster, deviations)
        on_hosts(cluster, ((item.host, item.do) for item in deviations))
        yield
    finally:
        on_hosts(cluster, ((item.host, item.undo) for item in reversed(deviations)))
        for name, chosen in restarted(cluster, deviations):
            on_hosts(cluster, ((host, f"systemctl restart {name}") for host in chosen))
            serve(cluster, chosen)


def check(
    cluster: Cluster,
    deviations: Sequence[Deviation],
    declared: Mapping[str, object] | None = None,
    everywhere: str = "",
) -> None:
    """Assert that a verification reports exactly these deviations.

    :param declared: settings for the verification only.
    :param everywhere: the ID of a check that reports those settings for every host.
    """
    expected = {item for one in deviations for item in one.findings(cluster.brokers)}
    expected |= {(everywhere, host) for host in cluster.hosts if everywhere}
    settings = [f"{name}={json.dumps(value)}" for name, value in (declared or {}).items()]
    with deviating(cluster, deviations):
        report, result = verify(cluster, *(word for item in settings for word in ("--data", item)))
    found = answers(report, "finding")
    assert answers(report, "could not tell") == {}
    assert set(found) == expected, {key: found.get(key) for key in set(found) ^ expected}
    assert result.returncode == report["exit_code"] == 2
