"""Decides whether each host is a member of the cluster. Pure.

Every deploy and ``status`` act on `classify_hosts`:

| Class             | site           | unlock         | Routine renewal | status               |
|-------------------|----------------|----------------|-----------------|----------------------|
| MEMBER            | deploys        | unlocks        | renews          |                      |
| DRAINED           | brings it back | does not start | leaves it out   | next step of removal |
| UNDECLARED        | warns, fails   |                | fails           | leads with it        |
| AWAITS_REVOCATION | revokes        |                |                 | advises site         |
| REVOKED_ELSEWHERE | refuses        | refuses        | fails for it    | advises git pull     |
| REDECLARED        | admits it      | refuses (1)    | fails for it    | leads with it        |
| UNKNOWN           | warns, fails   |                | fails           | leads with it        |
| FOREIGN           | refuses        |                |                 | leads with it        |

(1) Unless the run has ``custody_stale_confirm``: its volumes must be open before site can admit it.

The other deploys refuse both kinds of revoked host: `runtime.membership_steps` has the exceptions.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from strongbox.operator_io.text import abbreviate
from strongbox.roles.kafka.host.partition_state import BrokerMembers

_SITE = "strongbox run site"


class Membership(Enum):
    MEMBER = auto()
    #: Being removed: in the inventory, but its broker is disabled and has no replicas.
    DRAINED = auto()
    #: Has left the inventory, but its broker still runs or has replicas.
    UNDECLARED = auto()
    #: Has left the inventory and the cluster. Its certificates are still valid.
    AWAITS_REVOCATION = auto()
    #: In this inventory, but hosts enforce a revocation of it that this folder lacks.
    REVOKED_ELSEWHERE = auto()
    #: In the inventory, although this folder has revoked it, and no run has admitted it since.
    REDECLARED = auto()
    #: A broker of the cluster that is neither in the inventory nor in the trust anchor.
    UNKNOWN = auto()
    #: Not in the inventory, and in a trust anchor that may be another cluster's.
    FOREIGN = auto()


@dataclass(frozen=True)
class InventoryHost:
    """:param former_hostname: that of the host whose volumes it has taken over, if any."""

    name: str
    hostname: str
    broker_id: int | None = None
    former_hostname: str = ""


@dataclass(frozen=True)
class Evidence:
    """What is known about the hosts. They are identified by their ``common_hostname``.

    :param certified: the hosts whose certificates the trust anchor lists as valid, each with
        whether it was a broker.
    :param revoked_in_anchor: the hosts that this folder has ever revoked as removed.
    :param revoked_on_hosts: the hosts that were revoked as removed according to other hosts only.
    :param brokers: Kafka's metadata; None if it is unknown.
    :param disabled: the hosts whose broker has served, and is now stopped and disabled.
    :param anchored_id: the Kafka cluster ID in the trust anchor, if it has one.
    :param cluster_ids: the cluster IDs with which the inventory's brokers have stored their data.
    :param unused: the hosts whose broker has no data or keystores, and is not enabled or running.
    """

    inventory: Sequence[InventoryHost]
    certified: Mapping[str, bool] = field(default_factory=dict)
    revoked_in_anchor: Collection[str] = ()
    revoked_on_hosts: Collection[str] = ()
    brokers: BrokerMembers | None = None
    disabled: Collection[str] = ()
    anchored_id: str = ""
    cluster_ids: Collection[str] = ()
    unused: Collection[str] = ()


@dataclass(frozen=True)
class Standing:
    """The class of one host.

    :param hostname: empty for an undeclared broker that is down, of which Kafka has only the ID.
    :param name: its name in the inventory, if it has one.
    :param broker_id: set for a broker that Kafka has, and the inventory lacks.
    :param may_have_replicas: it seems drained, but Kafka's metadata is unknown.
    """

    membership: Membership
    hostname: str
    name: str = ""
    broker_id: int | None = None
    is_live: bool = False
    has_replicas: bool = False
    may_have_replicas: bool = False


def classify_hosts(evidence: Evidence) -> list[Standing]:
    """Return the class of each host that the inventory, Kafka or the trust anchor has."""
    declared = {declared_host.hostname for declared_host in evidence.inventory}
    absent = {
        name: is_broker for name, is_broker in evidence.certified.items() if name not in declared
    }
    undeclared = _classify_undeclared_brokers(evidence, absent)
    standings = []
    for host in evidence.inventory:
        membership = _classify_declared(evidence, host)
        is_unsure = membership is Membership.DRAINED and evidence.brokers is None
        standings.append(
            Standing(membership, host.hostname, host.name, may_have_replicas=is_unsure)
        )
    is_foreign = _is_anchor_foreign(evidence)
    has_down_broker = any(not standing.is_live for standing in undeclared)
    for hostname in sorted(absent.keys() - {standing.hostname for standing in undeclared}):
        membership = Membership.AWAITS_REVOCATION
        if is_foreign:
            membership = Membership.FOREIGN
        elif absent[hostname] and has_down_broker:  # it may be that broker
            membership = Membership.UNDECLARED
        standings.append(Standing(membership, hostname))
    return standings + undeclared


def _is_anchor_foreign(evidence: Evidence) -> bool:
    """Return whether nothing shows that the trust anchor is that of the inventory's cluster."""
    if evidence.anchored_id and evidence.cluster_ids:
        return {*evidence.cluster_ids} != {evidence.anchored_id}
    # The hosts are new or locked, or the anchor has no ID yet. A name alone proves nothing: it
    # must be that of a broker in use, or of the host whose volumes a new one has taken over.
    listed = {name for name, is_broker in evidence.certified.items() if is_broker}
    candidates = [it for it in evidence.inventory if it.broker_id is not None or not listed]
    in_use = {host.hostname for host in candidates}.difference(evidence.unused)
    taken_over = {
        host.former_hostname for host in evidence.inventory if host.former_hostname != host.hostname
    }
    return (in_use | taken_over).isdisjoint(listed or evidence.certified)


def _classify_declared(evidence: Evidence, host: InventoryHost) -> Membership:
    if host.hostname in evidence.revoked_on_hosts:
        return Membership.REVOKED_ELSEWHERE
    # Earlier releases listed no host, so an empty list does not show that none was admitted.
    is_admitted = host.hostname in evidence.certified or not evidence.certified
    if host.hostname in evidence.revoked_in_anchor and not is_admitted:
        return Membership.REDECLARED
    has_replicas = evidence.brokers and host.broker_id in evidence.brokers.with_replicas
    if host.hostname in evidence.disabled and not has_replicas:
        return Membership.DRAINED
    return Membership.MEMBER


def _classify_undeclared_brokers(evidence: Evidence, absent: Mapping[str, bool]) -> list[Standing]:
    """:param absent: as `Evidence.certified`, for the hosts that the inventory lacks."""
    if not (brokers := evidence.brokers):
        return []
    declared_ids = {host.broker_id for host in evidence.inventory}
    standings = []
    for broker_id in sorted({*brokers.addresses, *brokers.with_replicas}):
        hostname = brokers.addresses.get(broker_id, "").rpartition(":")[0]
        if broker_id in declared_ids and hostname not in absent:
            continue
        is_certified = hostname in absent if hostname else any(absent.values())
        standings.append(
            Standing(
                Membership.UNDECLARED if is_certified else Membership.UNKNOWN,
                hostname,
                broker_id=broker_id,
                is_live=broker_id in brokers.addresses,
                has_replicas=broker_id in brokers.with_replicas,
            )
        )
    return standings


def select(standings: Iterable[Standing], *classes: Membership) -> list[Standing]:
    return [standing for standing in standings if standing.membership in classes]


def select_undeclared_brokers(standings: Iterable[Standing]) -> list[Standing]:
    """Return one entry for each broker that Kafka has, and the inventory lacks."""
    return [standing for standing in standings if standing.broker_id is not None]


def explain_undeclared_broker(broker: Standing, declared_brokers: int) -> tuple[str, str]:
    """Return the problem and its fix."""
    where = f" at {broker.hostname}" if broker.hostname else ""
    state = "holds replicas" if broker.has_replicas else "is running"
    if not broker.is_live:
        state = f"is down and {state}"
    problem = f"broker {broker.broker_id}{where} {state}, but is not in the inventory"
    fix = "put it back into the inventory"
    if broker.membership is Membership.UNKNOWN:
        fix = "run `git pull` or, if this folder is the newest, add it to the inventory"
    if declared_brokers == 1:
        return problem, f"{fix}; shrinking a cluster to one broker is not supported"
    return (
        problem,
        f"{fix}; to remove it, then follow 'Remove a broker' in `strongbox help scaling`",
    )


def explain_foreign_hosts(hosts: Sequence[Standing]) -> tuple[str, str]:
    """Return the problem and its fix."""
    names = abbreviate([host.hostname for host in hosts])
    return (
        f"the trust anchor lists {names}, but this inventory's brokers do not have that cluster's "
        "ID, so another cluster may have the same name",
        "give this cluster its own common_cluster or, if those hosts are gone for good, run for "
        "each: strongbox revoke -i INVENTORY --host HOST --force",
    )


def explain_declared_host(host: Standing) -> tuple[str, str]:
    """Return the problem and its fix, for a host of the inventory that is not a member."""
    if host.may_have_replicas:
        return (
            "its broker is disabled, and Kafka could not be asked whether it holds replicas",
            "once the other brokers serve, run `strongbox run unlock`, which starts it only if it "
            "holds any",
        )
    if host.membership is Membership.DRAINED:
        return (
            "is being removed: its broker is disabled, and holds no replicas",
            "save its audit log and erase its disks ('Remove a broker' in `strongbox help "
            f"scaling`), remove it from the inventory, and only then run {_SITE}, which would "
            "otherwise bring it back",
        )
    if host.membership is Membership.REVOKED_ELSEWHERE:
        return (
            "was removed and revoked, but this folder still declares it",
            "run `git pull`, or get the newest copy; if nobody revoked it, see 'A revoked host' "
            "in `strongbox help revocation`",
        )
    return (
        "was removed and revoked, but the inventory declares it",
        "remove it from the inventory; to admit it again, see 'A revoked host' in `strongbox help "
        "revocation`",
    )
