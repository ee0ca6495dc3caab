"""Determines the current and the next phase in the takeover of an existing cluster. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from strongbox.engine.file_plan import TakeoverPhase
from strongbox.operator_io.text import abbreviate
from strongbox.protocol.kafka_api import MIN_ISR, OF_TOPIC, ConfigEntry

Phase = TakeoverPhase

#: The properties that show which phase a broker is configured for.
PROPERTIES = (
    "listener.security.protocol.map",
    "inter.broker.listener.name",
    "controller.quorum.bootstrap.servers",
    "zookeeper.connect",
    "zookeeper.ssl.client.enable",
)
PROTOCOLS, BETWEEN_BROKERS, SERVERS, ZOOKEEPER, ZOOKEEPER_TLS = PROPERTIES
_WEAKER = {MIN_ISR: "1", "unclean.leader.election.enable": "true"}


def broker_adoption_phase(
    properties: Mapping[str, str], new_controllers: Collection[str] = ()
) -> Phase:
    """Infer from a new broker's server.properties how far the takeover of an existing cluster has
    got.

    The properties do not change until the new controllers join the quorum (`SHARED`), so all
    earlier stages are reported as `JOINED`.

    :param new_controllers: the host names of the new controllers.
    """
    protocols = [item.partition(":") for item in properties.get(PROTOCOLS, "").split(",")]
    plain = {name for name, _, protocol in protocols if protocol == "PLAINTEXT"}
    if not plain:
        zookeeper = ZOOKEEPER in properties and ZOOKEEPER_TLS not in properties
        return Phase.CLOSED if zookeeper else Phase.OWN
    if properties.get(BETWEEN_BROKERS) not in plain:
        return Phase.ALONE
    controller_hosts = {
        server.rpartition(":")[0] for server in properties.get(SERVERS, "").split(",")
    }
    return Phase.SHARED if controller_hosts.intersection(new_controllers) else Phase.JOINED


@dataclass(frozen=True)
class AdoptionStatus:
    """The observed progress of the takeover of an existing cluster.

    :param serves: all new brokers have joined the cluster.
    :param new_brokers: the IDs of the new brokers; any other is an old one.
    :param lead: the brokers that lead partitions.
    :param have: the brokers that hold replicas.
    :param tried: the last connectivity test between the brokers failed.
    :param unfinished: the last run did not finish.
    :param configured: the phase that the new brokers are configured for.
    :param old: ``host:port``, where known, of the old brokers that still run, by ID.
    :param plaintext: the reasons why the plaintext ports cannot close yet, one line each.
    :param refused: recent requests that no ACL allows, one line each.
    :param undeclared_access: undeclared ACLs and SCRAM users, which anyone could have created, one
        line each.
    :param quorum: whether the cluster uses KRaft, and whether new controllers are declared.
    :param old_votes: the IDs of the old controllers that are still voters.
    """

    serves: bool
    new_brokers: Collection[int]
    lead: Collection[int] = ()
    have: Collection[int] = ()
    tried: bool = False
    unfinished: bool = False
    configured: Phase = Phase.JOINED
    old: Mapping[int, str] = field(default_factory=dict)
    plaintext: Sequence[str] = ()
    refused: Sequence[str] = ()
    undeclared_access: Sequence[str] = ()
    quorum: tuple[bool, bool] = (False, False)
    old_votes: Collection[int] = ()


def describe_unlisted_disk_topics(there: Iterable[str], shown: Iterable[str]) -> str:
    """Return a message about topics that are on the brokers' disks but not listed; empty if none.

    A takeover would leave such topics behind.

    :param there: the topics on disk.
    :param shown: the topics in the brokers' metadata.
    """
    names = sorted({*there} - {*shown})
    if not names:
        return ""
    return (
        f"{abbreviate(names)}: these topics are on the brokers' disks, but ACLs hide them: allow "
        "User:ANONYMOUS to Describe, DescribeConfigs and AlterConfigs each or, if they were "
        "deleted, stop Kafka on those brokers, remove the topics' folders, and start it again"
    )


def find_durability_warnings(topics: Mapping[str, Sequence[ConfigEntry]]) -> list[str]:
    """Return warnings about topics whose own settings allow the loss of acknowledged records."""
    topics_by_setting: dict[str, list[str]] = {}
    for topic, settings in sorted(topics.items()):
        for item in settings:
            if item.source == OF_TOPIC and _WEAKER.get(item.name) == item.value:
                topics_by_setting.setdefault(f"{item.name}={item.value}", []).append(topic)
    return [
        f"{abbreviate(topics)}: the topic-level {setting} is kept, so the loss of one broker can "
        "lose messages: after run 3, change it in access_topics"
        for setting, topics in topics_by_setting.items()
    ]


def describe_untrusted_scram_users(
    existing: Iterable[str], declared: Collection[str], has_zookeeper: bool
) -> list[str]:
    """Return a line for each SCRAM user that must be removed before the plaintext ports close.

    Anyone could have set its password. With KRaft, the run that closes the ports replaces those of
    declared users. With ZooKeeper it cannot, as they would be sent there in plaintext.
    """
    advice = (
        " (declared, but its password cannot be set before the migration from the old ZooKeeper: "
        "remove it, and the first run after the migration creates it again)"
    )
    return [
        f"user {name}{advice if name in declared else ''}"
        for name in sorted({*existing})
        if has_zookeeper or name not in declared
    ]


def current_adoption_phase(of: AdoptionStatus) -> Phase:
    """Return the takeover's current phase, from the configuration, replica placement and voters."""
    if of.configured >= Phase.ALONE:
        return of.configured
    shared = Phase.SHARED if of.old_votes else Phase.KEPT
    if not of.serves:
        return shared if of.configured is Phase.SHARED else Phase.APART
    new_brokers = {*of.new_brokers}
    if {*of.lead} <= new_brokers:
        if not {*of.have} <= new_brokers:  # old brokers may get new topics until they are gone
            return Phase.LEAD
        return shared if of.configured is Phase.SHARED else Phase.MOVED
    return Phase.FOLLOW if new_brokers & {*of.have} else Phase.JOINED


def next_adoption_phase(of: AdoptionStatus, back: bool, may_close: bool = False) -> Phase | str:
    """Return the takeover phase that this run should reach, or the reason why it cannot proceed.

    A phase that an earlier run did not finish comes first.

    :param may_close: the operator has confirmed the steps that cannot be rolled back.
    """
    new_brokers, current = {*of.new_brokers}, current_adoption_phase(of)
    if back:
        if of.configured >= Phase.SHARED:
            is_irreversible = of.configured > Phase.ALONE or (of.quorum[0] and not of.old_votes)
            return (
                f"rollback is no longer possible: {current.meaning}"
                if is_irreversible
                else Phase.MOVED
            )
        if new_brokers & {*of.lead}:
            return Phase.FOLLOW
        if new_brokers & {*of.have}:
            return Phase.JOINED
        return (
            "nothing is left to roll back, as the old brokers have all partitions: to remove the "
            "new brokers from the cluster, stop them (sudo systemctl disable --now kafka)"
        )
    if current is Phase.APART or (of.tried and current < Phase.LEAD):
        return Phase.JOINED
    if current < Phase.LEAD or (of.unfinished and current < Phase.ALONE):
        return Phase.LEAD
    if current is Phase.LEAD:
        return Phase.MOVED
    if of.configured >= Phase.SHARED and not of.serves:
        return of.configured
    return _next_phase_after_drain(of, current, may_close)


def _next_phase_after_drain(of: AdoptionStatus, now: Phase, may_close: bool) -> Phase | str:
    """Return the next stage of a cluster takeover whose old brokers have no partitions left, or a
    message on what the operator must do first.
    """
    if now is Phase.CLOSED:
        return (
            "only the metadata is left to take over: to migrate it to your own KRaft controllers, "
            "see `strongbox help adopt`"
        )
    if now is Phase.MOVED and of.quorum == (True, False):
        return (
            "the next phase moves the metadata to your own controllers: add hosts for them to the "
            "inventory, as the group controllers"
        )
    if now is Phase.MOVED and of.quorum[0]:
        return Phase.SHARED
    if of.plaintext:
        return "\n    ".join(
            ["applications must stop using the plaintext ports first:", *of.plaintext]
        )
    if now is Phase.SHARED:
        ids = ", ".join(map(str, sorted(of.old_votes)))
        return (
            Phase.KEPT
            if may_close
            else _format_confirmation_request(f"removes the old controllers {ids} from the voters")
        )
    if of.old:
        names = ", ".join(f"{id_} ({at})" if at else str(id_) for id_, at in sorted(of.old.items()))
        slow_stop_note = (
            ". They can no longer reach a controller, so they stop only when systemd kills them, "
            "by default after 90 s; no messages are lost"
        )
        return (
            "stop and disable Kafka on the old hosts, so that it does not start at boot: brokers "
            f"{names} are still running{slow_stop_note if of.quorum[0] else ''}"
        )
    if now < Phase.ALONE:
        return Phase.ALONE
    if of.refused:
        problem = (
            "the next run enforces ACLs, and these are missing: declare them in access_acls, and "
            "run `strongbox run access`"
        )
        return "\n    ".join([problem, *of.refused])
    if of.undeclared_access:
        problem = (
            "these ACLs and SCRAM users are not declared, and anyone could have created them: "
            "declare them, or remove the ACLs with `strongbox run access`, and each user on a "
            "broker with `sudo kafka-cli configs --alter --entity-type users --entity-name NAME "
            "--delete-config SCRAM-SHA-512`, or SCRAM-SHA-256"
        )
        return "\n    ".join([problem, *of.undeclared_access])
    return Phase.CLOSED if may_close else _format_confirmation_request("closes the plaintext ports")


def _format_confirmation_request(does: str) -> str:
    return (
        f"the next run {does}, which cannot be rolled back: to confirm, add --data "
        "adopt_finalise=CLUSTER, with the value of common_cluster"
    )
