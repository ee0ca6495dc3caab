"""`deploys/verify.py` finds nothing in a cluster as declared, and each deviation by its check."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

import pytest

from tests.support.cluster.lab_cluster import Cluster
from tests.support.cluster.topologies import KRAFT, ZOOKEEPER, on
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.leaks.secret_search import assert_none, secrets
from tests.support.verification.deviations import (
    IN_PROCESSES,
    LIMITS,
    ON_DISK,
    PLAINTEXT_IN_CARDS,
    WITHOUT_MIRRORS,
    Deviation,
)
from tests.support.verification.verify_runs import (
    assert_passed,
    check,
    verifying,
)

# Folders that the services and systemd's timers keep writing to. For all other files, ctime shows
# any change.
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


@on(KRAFT, ZOOKEEPER)
def test_verification_of_an_unmodified_cluster_has_no_finding(cluster: Cluster) -> None:
    """It also changes nothing, runs few commands, and prints no secret even when verbose."""
    canaries = secrets(cluster)
    # kafka-cli unpacks libraries on the host, so it runs outside the two snapshots.
    acls = sorted(cluster.kafka("acls", "--list").split())
    before, pids = state(cluster), cluster.pids()
    result = verifying(cluster, "-vvv", "--debug")
    output = result.stdout + result.stderr
    after = state(cluster)
    changed = {name: {*after[name].split("\n")} ^ {*before[name].split("\n")} for name in before}
    assert (set().union(*changed.values()), cluster.pids()) == (set(), pids)
    assert sorted(cluster.kafka("acls", "--list").split()) == acls
    assert_none(output, canaries, "pyinfra's output")
    newest = cluster.lab.list_reports()[-1]
    for file in newest.iterdir():
        assert_none(file.read_text(), canaries, str(file))
    report = json.loads((newest / "report.json").read_text())
    assert_passed(report, result)
    weaker = {choice.partition(" ")[0] for choice in report["weaker_by_setting"]}
    of_one_broker = {
        "kafka_allow_acks_from_one_replica",
        "kafka_allow_unsafe_restart",
        "kafka_default_replication_factor",
    }
    assert weaker == {
        *(of_one_broker if len(cluster.brokers) == 1 else ()),
        "evidence_allow_crashes",
        "hardening_kernel_unprotected",
        "volumes_unencrypted",
    }
    for host in cluster.hosts:
        # The number of pages depends on the size of the audit logs.
        commands = re.findall(rf"\[{host}\]\S* +>>> (?!.*read_log_page)(.*)", output)
        assert 2 <= len(commands) <= 11
        assert sum("inspect_host" in command for command in commands) == 1


def store_report_with_baseline(cluster: Cluster, host: str, claim: str, words: str) -> None:
    """Store a new report in which a check has that baseline."""
    if not cluster.lab.list_reports():
        verifying(cluster)
    newest = cluster.lab.list_reports()[-1]
    folder = newest.parent
    report = json.loads((newest / "report.json").read_text())
    report["carried"]["baselines"].setdefault(claim, {})[host] = [words]
    report["carried"]["source"] = newest.name
    text = json.dumps(report)

    def now() -> str:
        return f"{datetime.now(UTC):%Y-%m-%dT%H%M%SZ}"

    until(lambda: now() > newest.name, "a second without a report")
    later = folder / now()
    later.mkdir()
    (later / "report.json").write_text(text)
    digest = hashlib.sha256(text.encode()).hexdigest()
    (later / "SHA256SUMS").write_text(f"{digest}  report.json\n")


def at_once(deviations: Sequence[Deviation]) -> Any:
    """Return one case for all of them, so no two may have the same check and host."""
    return pytest.param(deviations, id=f"{len(deviations)} at once")


def on_disk(with_zookeeper: bool) -> pytest.MarkDecorator:
    quick = [it for it in ON_DISK if it.needs_zookeeper == with_zookeeper and not it.is_slow]
    return pytest.mark.parametrize("deviations", [at_once(quick)])


def check_on_disk(cluster: Cluster, deviations: Sequence[Deviation]) -> None:
    store_report_with_baseline(
        cluster, "kafka1", "host.updates", "missing since 2020-01-01: sample"
    )
    store_report_with_baseline(
        cluster, "kafka2", "logs.kept", ""
    )  # forgets the loss of an earlier deviation
    begin, end = WITHOUT_MIRRORS
    cluster.everywhere(begin)
    try:
        check(cluster, deviations, LIMITS, everywhere="settings.accepted")
    finally:
        cluster.everywhere(end)


@on_disk(with_zookeeper=False)
def test_each_deviation_on_a_running_cluster_is_reported_by_its_check(
    cluster: Cluster, deviations: Sequence[Deviation]
) -> None:
    check_on_disk(cluster, deviations)


@on(ZOOKEEPER)
@on_disk(with_zookeeper=True)
def test_each_deviation_of_zookeeper_is_reported_by_its_check(
    cluster: Cluster, deviations: Sequence[Deviation]
) -> None:
    check_on_disk(cluster, deviations)


@takes_long
def test_each_deviation_that_kafkas_tools_make_is_reported_by_its_check(cluster: Cluster) -> None:
    check(cluster, [it for it in ON_DISK if it.is_slow and not it.needs_zookeeper])


@takes_long
def test_declared_topic_that_holds_and_accepts_plaintext_is_reported(cluster: Cluster) -> None:
    topics = {"cards": {"keys": ["age:lab"], "writers": ["payments"], "readers": []}}
    check(cluster, [PLAINTEXT_IN_CARDS], {"messages_topics": topics})


@takes_long
def test_deviations_in_a_running_broker_are_reported_although_its_files_are_correct(
    cluster: Cluster,
) -> None:
    check(cluster, [it for it in IN_PROCESSES if not it.needs_zookeeper])
