"""The check that the replicas of each partition are spread over racks."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from strongbox.compliance.check_types import (
    CheckResult,
    InspectionError,
    PassEvidence,
    define_check,
)
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.roles.kafka.facts import ClusterReport
from strongbox.roles.kafka.operations import Brokers, fetch_cluster_partition_state
from strongbox.roles.kafka.replica_placement_analysis import find_rack_violations


@dataclass(frozen=True)
class CheckInput:
    """:param name: the broker that is asked. One broker knows all partitions."""

    name: str
    brokers: Brokers

    @property
    def declared_racks(self) -> dict[int, str]:
        return {
            broker.settings.broker_id: broker.settings.broker_rack
            for broker in self.brokers.values()
        }


def evaluate_rack_placement(report: ClusterReport, declared: Mapping[int, str]) -> CheckResult:
    """Check that every broker has a rack and that replicas are spread over the reported racks.

    :param declared: the declared rack of each broker, used for those that are down.
    """
    if report.partitions is None:
        raise InspectionError(f"no broker could report the partitions: {report.problem}")
    racks, findings = {**declared, **report.racks}, []
    labels = sorted({*racks.values()} - {""})
    if without := sorted(broker for broker, rack in racks.items() if not rack):
        findings.append(
            f"the brokers with these IDs run without a rack: {abbreviate(without)}: set "
            "kafka_rack for them, and run `strongbox run site`"
        )
    if lost := sorted(
        {broker for partition in report.partitions for broker in partition.replicas} - racks.keys()
    ):
        findings.append(
            "the brokers with these IDs hold replicas, but are neither running nor in the "
            f"inventory: {abbreviate(lost)}: put them back into the inventory, then start them or "
            "run `strongbox run move-partitions --move-off HOST`"
        )
    sharing = find_rack_violations(report.partitions, racks)
    if len(labels) == 1 and not (sharing or without):
        findings.append(f"all brokers are in the rack {labels[0]}: run them in at least two racks")
    if sharing:
        first = "" if len(labels) > 1 else "run the brokers in at least two racks, then "
        findings.append(
            f"replicas share a rack in {count_with_noun(len(sharing), 'partition')} "
            f"({abbreviate(sharing)}): {first}run `strongbox run move-partitions`"
        )
    count = len(report.partitions)
    text = (
        f"{count_with_noun(count, 'partition')} on {count_with_noun(len(report.racks), 'broker')}"
    )
    where = f"in the racks {abbreviate(labels)}" if labels else "without racks"
    return CheckResult(findings, PassEvidence(len(report.racks), f"{text}, {where}"))


@define_check(
    "kafka.racks",
    "Every broker has a rack, and the replicas of each partition are in as many racks as possible",
    "CM-6",
    where=lambda check_input: any(check_input.declared_racks.values()),
)
def check_racks(it: CheckInput) -> CheckResult:
    report = fetch_cluster_partition_state(it.name, it.brokers)
    return evaluate_rack_placement(report, it.declared_racks)
