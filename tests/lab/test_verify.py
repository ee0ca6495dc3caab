"""`deploys/verify.py` finds nothing in a cluster as declared, and each deviation by its check."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest

from tests.examples import THOROUGH, takes_long
from tests.lab.conftest import Cluster, Result
from tests.lab.deviations import (
    IN_PROCESSES,
    LIMITS,
    ON_DISK,
    WITHOUT_MIRRORS,
    Deviation,
    restored,
    started_so,
)
from tests.lab.test_secrets import assert_none, secrets
from tests.speed import until

VERIFY = "deploys/verify.py"
Findings = set[tuple[str, str]]


def reports(cluster: Cluster) -> Path:
    return cluster.lab.folder / "evidence/lab"


def verifying(cluster: Cluster, *options: str) -> Result:
    return cluster.pyinfra(*options, deploy=VERIFY)


def verify(cluster: Cluster, *options: str) -> tuple[dict[str, Any], Result]:
    result = verifying(cluster, "--json", *options)
    assert result.stdout, result.stderr[-3000:]
    return json.loads(result.stdout), result


def answers(report: dict[str, Any], outcome: str) -> dict[tuple[str, str], list[str]]:
    """Evidence by check and host."""
    return {
        (claim["id"], item["host"]): item["evidence"]
        for claim in report["claims"]
        for item in claim["answers"]
        if item["outcome"] == outcome
    }


def on_hosts(cluster: Cluster, scripts: Iterable[tuple[str, str]]) -> None:
    """Runs scripts on their hosts, those of different hosts at the same time."""
    given = sorted((item for item in scripts if item[1]), key=lambda item: item[0])
    by_host = groupby(given, key=lambda item: item[0])
    joined = [(host, "\n".join(script for _, script in items)) for host, items in by_host]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda item: cluster.ssh(item[0], f"set -e\n{item[1]}"), joined))


def start(cluster: Cluster, deviations: Sequence[Deviation]) -> None:
    """Restarts the services of hosts that have such deviations, and puts their files back."""
    by_host = {
        host: [item for item in deviations if item.host == host and item.restarts]
        for host in cluster.hosts
    }
    for name, chosen in restarted(cluster, deviations):
        on_hosts(cluster, ((host, started_so(name, by_host[host])) for host in chosen))
        serve(cluster, chosen)
        on_hosts(cluster, ((host, restored(name)) for host in chosen))


def restarted(cluster: Cluster, deviations: Sequence[Deviation]) -> list[tuple[str, list[str]]]:
    """Each unit with its hosts. ZooKeeper comes first: without a quorum no broker starts."""
    hosts = {item.host for item in deviations if item.restarts}
    return [
        (name, sorted(hosts.intersection(of)))
        for name, of in (("zookeeper", cluster.zookeepers), ("kafka", cluster.brokers))
    ]


def serve(cluster: Cluster, hosts: Sequence[str]) -> None:
    """Waits until these hosts' services answer; all run the same."""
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
    """
    :param declared: settings for the verification alone.
    :param everywhere: id of the check that finds what these have to do with every host.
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


def singles(deviations: Sequence[Deviation]) -> list[Any]:
    """All together in a short run: no two may be noticed by the same check of the same host."""
    if THOROUGH:
        return [pytest.param([item], id=item.what) for item in deviations]
    return [pytest.param(deviations, id=f"{len(deviations)} at once")]


# The services' own, which goes on meanwhile, and so do systemd's timers. Of other files the kernel
# notes the time of each change.
_LIVE = "data|logs|metrics|audit|host-audit"
_STATE = (
    "find /etc/strongbox /etc/systemd/system /usr/local /opt/strongbox /srv/strongbox "
    f"-regextype posix-extended -regex '.*/({_LIVE})' -prune -o -type f -printf "
    "'%p %T@ %C@ %i %s %m %u %g\\n'; "
    "find /srv/strongbox -type d -printf '%p %T@ %m %u %g\\n' "
    f"| grep -vE '/({_LIVE})(/| )'; ls -A /root /tmp /var/tmp /run | grep -v ^systemd-private-"
)


def state(cluster: Cluster) -> dict[str, str]:
    return cluster.everywhere(_STATE)


def test_a_cluster_as_declared_has_no_finding(cluster: Cluster) -> None:
    """It changes nothing and shows no secret, with all of pyinfra's verbosity and few commands."""
    canaries = secrets(cluster)
    # kafka-cli unpacks libraries on the host, so it is asked before and after.
    acls = sorted(cluster.kafka("acls", "--list").split())
    before, pids = state(cluster), cluster.pids()
    result = verifying(cluster, "-vvv", "--debug")
    output = result.stdout + result.stderr
    assert result.returncode == 0, output[-3000:]
    after = state(cluster)
    changed = {name: {*after[name].split("\n")} ^ {*before[name].split("\n")} for name in before}
    assert (set().union(*changed.values()), cluster.pids()) == (set(), pids)
    assert sorted(cluster.kafka("acls", "--list").split()) == acls
    assert_none(output, canaries, "pyinfra's output")
    newest = max(reports(cluster).iterdir())
    for file in newest.iterdir():
        assert_none(file.read_text(), canaries, str(file))
    report = json.loads((newest / "report.json").read_text())
    assert answers(report, "finding") == answers(report, "could not tell") == {}
    weaker = {choice.partition(" ")[0] for choice in report["weaker_by_setting"]}
    assert weaker == {
        "evidence_allow_crashes",
        "hardening_kernel_unprotected",
        "volumes_unencrypted",
    }
    for host in cluster.hosts:
        # One more tries sudo.
        assert 2 <= len(re.findall(rf"\[{host}\]\S* +>>> ", output)) <= 9


def said_long_ago(cluster: Cluster, host: str, claim: str, words: str) -> None:
    """Files a report of this moment that says so."""
    folder = reports(cluster)
    if not folder.exists():
        verifying(cluster)
    newest = max(path for path in folder.iterdir() if path.is_dir())
    report = json.loads((newest / "report.json").read_text())
    answers = [{"host": host, "outcome": "holds", "evidence": [words]}]
    report["claims"] = [{"id": claim, "claim": claim, "answers": answers}]
    text = json.dumps(report)

    def now() -> str:
        return f"{datetime.now(UTC):%Y-%m-%dT%H%M%SZ}"

    until(lambda: now() > newest.name, "a second without a report")
    later = folder / now()
    later.mkdir()
    (later / "report.json").write_text(text)
    digest = hashlib.sha256(text.encode()).hexdigest()
    (later / "SHA256SUMS").write_text(f"{digest}  report.json\n")


# Each start of one of Kafka's tools takes seconds.
_TRIED = [item for item in ON_DISK if THOROUGH or not item.undo.startswith("kafka-cli")]


@pytest.mark.parametrize("deviations", singles(_TRIED))
def test_deviations_of_a_running_cluster(cluster: Cluster, deviations: Sequence[Deviation]) -> None:
    said_long_ago(cluster, "kafka1", "host.updates", "missing since 2020-01-01: sample")
    begin, end = WITHOUT_MIRRORS
    cluster.everywhere(begin)
    try:
        check(cluster, deviations, LIMITS, everywhere="settings.accepted")
    finally:
        cluster.everywhere(end)


@takes_long
@pytest.mark.parametrize("deviations", singles(IN_PROCESSES))
def test_deviations_that_only_the_processes_have(
    cluster: Cluster, deviations: Sequence[Deviation]
) -> None:
    check(cluster, deviations)
