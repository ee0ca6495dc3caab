"""Lists the Kafka command-line tools that `kafka-cli` can run."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace


@dataclass(frozen=True)
class CliTool:
    """A Kafka command-line tool that the `kafka-cli` wrapper runs: its Java class, and the options
    that the wrapper adds.

    ``servers`` is the option for the bootstrap servers and ``config`` that for the client
    configuration file; neither is added if the user passes it. ``after`` is for a tool that expects
    both after its own arguments.
    """

    name: str
    summary: str
    main: str
    servers: str = ""
    config: str = ""
    after: bool = False


_SERVERS, _CONFIG, _KAFKA = "--bootstrap-server", "--command-config", "org.apache.kafka.tools"

#: The tools of Kafka 3.9.
TOOLS = [
    CliTool("topics", "create, describe, alter and delete topics",
         f"{_KAFKA}.TopicCommand", _SERVERS, _CONFIG),
    CliTool("configs", "settings of topics, brokers, users and clients at run time",
         "kafka.admin.ConfigCommand", _SERVERS, _CONFIG),
    CliTool("acls", "who may do what", "kafka.admin.AclCommand", _SERVERS, _CONFIG),
    CliTool("consumer-groups", "list groups, show their lag, reset offsets",
         f"{_KAFKA}.consumer.group.ConsumerGroupCommand", _SERVERS, _CONFIG),
    CliTool("streams-application-reset", "make a Kafka Streams application process its input again",
         f"{_KAFKA}.StreamsResetter", _SERVERS, "--config-file"),
    CliTool("console-producer", "send lines of standard input to a topic",
         "kafka.tools.ConsoleProducer", _SERVERS, "--producer.config"),
    CliTool("console-consumer", "print a topic's records",
         f"{_KAFKA}.consumer.ConsoleConsumer", _SERVERS, "--consumer.config"),
    CliTool("get-offsets", "first and last offsets of partitions",
         f"{_KAFKA}.GetOffsetShell", _SERVERS, _CONFIG),
    CliTool("delete-records", "delete records up to an offset",
         f"{_KAFKA}.DeleteRecordsCommand", _SERVERS, _CONFIG),
    CliTool("reassign-partitions", "move replicas between brokers, change replication factors",
         f"{_KAFKA}.reassign.ReassignPartitionsCommand", _SERVERS, _CONFIG),
    CliTool("leader-election", "make the preferred replicas leaders again",
         f"{_KAFKA}.LeaderElectionCommand", _SERVERS, "--admin.config"),
    CliTool("log-dirs", "size of each replica on each broker",
         f"{_KAFKA}.LogDirsCommand", _SERVERS, _CONFIG),
    CliTool("transactions", "list, describe and abort transactions",
         f"{_KAFKA}.TransactionsCommand", _SERVERS, _CONFIG),
    CliTool("broker-api-versions", "which brokers answer, and what they understand",
         "kafka.admin.BrokerApiVersionsCommand", _SERVERS, _CONFIG),
    CliTool("cluster", "the cluster's id: kafka-cli cluster cluster-id",
         f"{_KAFKA}.ClusterTool", _SERVERS, "--config", after=True),
    CliTool("producer-perf-test", "load of one producer",
         f"{_KAFKA}.ProducerPerformance", config="--producer.config"),
    CliTool("consumer-perf-test", "load of one consumer",
         f"{_KAFKA}.ConsumerPerformance", _SERVERS, "--consumer.config"),
    CliTool("dump-log", "look into segment files of this broker",
         "kafka.tools.DumpLogSegments"),
    CliTool("zookeeper-shell", "look into ZooKeeper, in the brokers' folder",
         "org.apache.zookeeper.ZooKeeperMain", "-server"),
    CliTool("zookeeper-security-migration", "set ACLs on all of Kafka's nodes in ZooKeeper",
         "kafka.admin.ZkSecurityMigrator", "--zookeeper.connect"),
]  # fmt: skip

_NEW_IN_4 = [
    CliTool("groups", "list groups of all types: consumer, share and Streams",
         f"{_KAFKA}.GroupsCommand", _SERVERS, _CONFIG),
    CliTool("share-groups", "list share groups, show their lag, reset offsets",
         f"{_KAFKA}.consumer.group.ShareGroupCommand", _SERVERS, _CONFIG),
    CliTool("streams-groups", "list Streams groups, show their lag, reset offsets",
         f"{_KAFKA}.streams.StreamsGroupCommand", _SERVERS, _CONFIG),
    CliTool("console-share-consumer", "print a topic's records, as a member of a share group",
         f"{_KAFKA}.consumer.ConsoleShareConsumer", _SERVERS, _CONFIG),
]  # fmt: skip

#: The tools of Kafka 4, which has them all in one package and with the same options.
TOOLS_4 = [
    replace(
        tool,
        main=re.sub(r"^kafka\.(admin|tools)", _KAFKA, tool.main),
        config=_CONFIG if tool.config else "",
    )
    for tool in TOOLS
    if "zookeeper" not in tool.name
] + _NEW_IN_4

#: Additional tools in KRaft mode, for either release.
KRAFT_TOOLS = [
    CliTool("metadata-quorum", "which controllers there are, who leads, and who is behind",
         f"{_KAFKA}.MetadataQuorumCommand", _SERVERS, _CONFIG),
    CliTool("features", "what the cluster's metadata allows, and its upgrade",
         f"{_KAFKA}.FeatureCommand", _SERVERS, _CONFIG),
]  # fmt: skip


def explain_missing_tools(offered: Iterable[CliTool]) -> dict[str, list[str]]:
    """Return the names of the tools that only other clusters have, by what they need."""
    names = {tool.name for tool in offered}
    missing: dict[str, list[str]] = {}
    for reason, tools in {
        "needs ZooKeeper, and this broker uses KRaft": TOOLS,
        "needs KRaft, and this broker uses ZooKeeper": KRAFT_TOOLS,
        "needs Kafka 4, and this broker has 3.9, whose groups are all shown by "
        "kafka-cli consumer-groups": _NEW_IN_4,
    }.items():
        if absent := [tool.name for tool in tools if tool.name not in names]:
            missing[reason] = absent
    return missing
