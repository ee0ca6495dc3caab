"""The check that the replicas of each partition are spread over racks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from strongbox.compliance.check_types import (
    Check,
    CheckResult,
    InspectionError,
    PassEvidence,
    RoleCheck,
)
from strongbox.engine.host_role import HostRole
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.roles.kafka.facts import ClusterReport
from strongbox.roles.kafka.operations import fetch_cluster_partition_state
from strongbox.roles.kafka.replica_placement_analysis import find_rack_violations

RACKS = Check(
    "kafka.racks",
    "Every broker has a rack, and the replicas of each partition are in as many racks as possible",
    ("CM-6",),
)


def evaluate_rack_placement(told: ClusterReport, declared: Mapping[int, str]) -> CheckResult:
    """Check that every broker has a rack and that replicas are spread over the reported racks.

    :param declared: the declared rack of each broker, used for those that are down.
    """
    if told.partitions is None:
        raise InspectionError(f"no broker could report the partitions: {told.problem}")
    racks, findings = {**declared, **told.racks}, []
    labels = sorted({*racks.values()} - {""})
    if without := sorted(broker for broker, rack in racks.items() if not rack):
        findings.append(
            f"the brokers with these IDs run without a rack: {abbreviate(without)}: set kafka_rack "
            "for them, and run deploys/site.py"
        )
    if lost := sorted({broker for it in told.partitions for broker in it.replicas} - racks.keys()):
        findings.append(
            "the brokers with these IDs hold replicas, but are neither running nor in the "
            f"inventory: {abbreviate(lost)}: put them back into the inventory, then start them or "
            "run deploys/move_partitions.py --data move_off=HOST"
        )
    sharing = find_rack_violations(told.partitions, racks)
    if len(labels) == 1 and not (sharing or without):
        findings.append(f"all brokers are in the rack {labels[0]}: run them in at least two racks")
    if sharing:
        first = "" if len(labels) > 1 else "run the brokers in at least two racks, then "
        findings.append(
            f"replicas share a rack in {count_with_noun(len(sharing), 'partition')} "
            f"({abbreviate(sharing)}): {first}run deploys/move_partitions.py"
        )
    count = len(told.partitions)
    text = f"{count_with_noun(count, 'partition')} on {count_with_noun(len(told.racks), 'broker')}"
    where = f"in the racks {abbreviate(labels)}" if labels else "without racks"
    return CheckResult(findings, PassEvidence(len(told.racks), f"{text}, {where}"))


class RackCheckRole(HostRole):
    """Adds the rack placement check to the first broker, if any broker has a rack."""

    checks = (RACKS,)

    @property
    def role_checks(self) -> Iterator[RoleCheck]:
        # One broker knows all partitions.
        if not self.here.is_first_broker:
            return
        name, brokers = self.here.name, self.here.brokers
        declared = {it.settings.broker_id: it.settings.broker_rack for it in brokers.values()}
        if any(declared.values()):
            yield RoleCheck(
                RACKS,
                lambda: evaluate_rack_placement(
                    fetch_cluster_partition_state(name, brokers), declared
                ),
            )
