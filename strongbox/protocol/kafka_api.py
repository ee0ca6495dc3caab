"""The Kafka admin client: every request that strongbox sends, and its response. Runs on hosts too.

It is far cheaper than Kafka's own tools, which start a Java process each. Each request is a
`KafkaApi`, with the fields of Kafka's message specifications (https://kafka.apache.org/protocol) in
a version that Kafka 3.9 and 4 have in common. It does no I/O itself: a `Transport` sends the
frames, which have no length prefix.

A parser raises `ProtocolError` if the response is malformed, or rejects the whole request.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple, TypeVar

from strongbox.protocol.codec import ProtocolError, ResponseReader, encode_value, parse_schema
from strongbox.protocol.operator_attribution import current_operator_deploy_tag

TOPIC, BROKER, BROKER_LOGGER = 2, 4, 8  # kinds of Kafka's config resources
UNKNOWN_TOPIC = 3  # an error code
# Config sources: the topic's own, dynamic for one broker, and the default.
OF_TOPIC, OF_BROKER, BY_DEFAULT = 1, 2, 5
DYNAMIC = {OF_BROKER, 3}
_OF_CONTROLLERS = "__cluster_metadata"
BROKERS, CONTROLLERS = 1, 2  # endpoint types of DescribeCluster
MIN_ISR = "min.insync.replicas"
MAX_QUORUM_LAG_MS = 2000  # a controller that has not fetched for this long looks for another leader
ALLOW = 3
CLIENT_ID = "strongbox"
_MECHANISMS = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
_ANY = 1
_SET, _DELETE = 0, 1
# Fields of many responses: the throttle time, and the error code with its message.
DELAY, ERROR = "delay_ms:int32", "error:int16 said:string?"
# Kafka's names of the errors that administrative requests commonly get.
_ERRORS = {
    -1: "UNKNOWN_SERVER_ERROR", 3: "UNKNOWN_TOPIC_OR_PARTITION", 5: "LEADER_NOT_AVAILABLE",
    6: "NOT_LEADER_OR_FOLLOWER", 7: "REQUEST_TIMED_OUT", 8: "BROKER_NOT_AVAILABLE",
    17: "INVALID_TOPIC_EXCEPTION", 29: "TOPIC_AUTHORIZATION_FAILED",
    30: "GROUP_AUTHORIZATION_FAILED", 31: "CLUSTER_AUTHORIZATION_FAILED",
    33: "UNSUPPORTED_SASL_MECHANISM", 34: "ILLEGAL_SASL_STATE", 35: "UNSUPPORTED_VERSION",
    36: "TOPIC_ALREADY_EXISTS", 37: "INVALID_PARTITIONS", 38: "INVALID_REPLICATION_FACTOR",
    39: "INVALID_REPLICA_ASSIGNMENT", 40: "INVALID_CONFIG", 41: "NOT_CONTROLLER",
    42: "INVALID_REQUEST", 44: "POLICY_VIOLATION", 54: "SECURITY_DISABLED",
    56: "KAFKA_STORAGE_ERROR", 57: "LOG_DIR_NOT_FOUND", 58: "SASL_AUTHENTICATION_FAILED",
    60: "REASSIGNMENT_IN_PROGRESS", 73: "TOPIC_DELETION_DISABLED",
    89: "THROTTLING_QUOTA_EXCEEDED", 91: "RESOURCE_NOT_FOUND", 93: "UNACCEPTABLE_CREDENTIAL",
    95: "INVALID_UPDATE_VERSION", 96: "FEATURE_UPDATE_FAILED", 126: "DUPLICATE_VOTER",
    127: "VOTER_NOT_FOUND",
}  # fmt: skip
Transport = Callable[[bytes], bytes]  # sends a request frame and returns the response
# Limits per request: items, and metadata records that the controller writes for them. It accepts
# 10,000 records: one for each topic, and one for each of its partitions and properties.
MAX_REQUEST_ITEMS, MAX_REQUEST_RECORDS = 200, 9_000
_RequestItem = TypeVar("_RequestItem")


def request_client_id() -> str:
    """Return the client ID of requests: ``strongbox:OPERATOR:DEPLOY`` during a run."""
    return (
        f"{CLIENT_ID}:{current_operator_deploy_tag()}"
        if current_operator_deploy_tag()
        else CLIENT_ID
    )


@dataclass(frozen=True)
class KafkaApi:
    """One version of a Kafka API, with its request and response schemas (see `codec.parse_schema`).

    :param request_schema: the schema of the request.
    :param response_schema: the schema of the response.
    :param flexible: this version uses Kafka's flexible encoding.
    """

    key: int
    version: int
    request_schema: str
    response_schema: str
    flexible: bool = False

    def __call__(self, ask: Transport, *fields: Any) -> Any:
        """Send a request with these fields, and return the parsed response."""
        return self.parse_response(ask(self.encode_request(*fields)))

    def encode_request(self, *fields: Any) -> bytes:
        """Encode a request frame.

        :param fields: in the schema's order, as are the fields of nested structures.
        """
        head = struct.pack(">hhi", self.key, self.version, 1) + encode_value(
            "string", request_client_id()
        )
        body = encode_value(parse_schema(self.request_schema), fields, self.flexible)
        return head + (b"\0" if self.flexible else b"") + body

    def parse_response(self, answer: bytes) -> Any:
        """Return the fields of a response by name; raise `ProtocolError` if it has a
        top-level error.
        """
        reader = ResponseReader(answer, self.flexible)
        reader.read_value(parse_schema("request:int32"))
        response = reader.read_value(parse_schema(self.response_schema))
        reader.expect_end()
        if problem := response_error(response):
            raise problem
        return response


def response_error(found: Mapping[str, Any], of: str = "") -> ProtocolError | None:
    """Return the `ProtocolError` for the error code in a response, or None if there is no error.

    :param found: the fields of a response, or of one of its items.
    """
    code, message = found.get("error"), found.get("said")
    return ProtocolError(format_kafka_error(code, message, of), code) if code else None


def format_kafka_error(code: int, said: str | None = None, of: str = "") -> str:
    """Describe an error code by its name and by Kafka's message, which many responses lack."""
    meaning = ": ".join(filter(None, [_ERRORS.get(code), said]))
    meaning = meaning or "see the error codes at https://kafka.apache.org/protocol"
    return f"Kafka answers with error {code}{of} ({meaning})"


def split_into_requests(
    items: Iterable[_RequestItem],
    lines: Callable[[_RequestItem], int] = lambda _: 1,
    most: int = MAX_REQUEST_ITEMS,
) -> Iterator[list[_RequestItem]]:
    """Split items into batches that each fit into one admin request.

    Kafka responds only after it has applied a whole request, and rejects one that is too large.

    :param lines: returns how many metadata records an item needs, out of `MAX_REQUEST_RECORDS`.
    """
    batch: list[_RequestItem] = []
    remaining = MAX_REQUEST_RECORDS
    for item in items:
        if len(batch) == most or (batch and lines(item) > remaining):
            yield batch
            batch, remaining = [], MAX_REQUEST_RECORDS
        batch.append(item)
        remaining -= lines(item)
    if batch:
        yield batch


_VERSIONS = KafkaApi(
    18, 3, "name:string version:string", f"apis:[key:int16 least:int16 most:int16] {DELAY}",
    flexible=True,
)  # fmt: skip
_UNSUPPORTED = 35
METADATA = "metadata.version"


@dataclass(frozen=True)
class ApiVersions:
    """The APIs and feature levels that a server reports in its ApiVersions response.

    :param apis: the keys of the APIs that it supports.
    :param newest: the highest level that it supports of each feature.
    :param now: the cluster's finalized level of each feature, without those at 0.
    """

    apis: frozenset[int] = frozenset()
    newest: Mapping[str, int] = field(default_factory=dict)
    now: Mapping[str, int] = field(default_factory=dict)


def fetch_api_versions(ask: Transport) -> ApiVersions:
    """Fetch a server's supported APIs and feature levels. The result is empty before Kafka 2.4."""
    answer = ask(_VERSIONS.encode_request(CLIENT_ID, "1"))
    error = int.from_bytes(answer[4:6], "big")
    if error == _UNSUPPORTED:  # the rest of the response has the format of version 0
        return ApiVersions()
    if error:
        message = format_kafka_error(error, of=" to an ApiVersions request")
        raise ProtocolError(f"{message}: see its server.log", error)
    # The header of this response has no tagged fields, whatever its version.
    reader = ResponseReader(answer[6:], flexible=True)
    apis = reader.read_value(parse_schema(_VERSIONS.response_schema))["apis"]
    reader.expect_end()

    def features(tag: int, one: str, other: str) -> dict[str, int]:
        tag_reader = ResponseReader(reader.tags.get(tag, b"\1"), flexible=True)
        levels = tag_reader.read_value(
            parse_schema(f"of:[name:string {one}:int16 {other}:int16]")["of"]
        )
        return {item["name"]: item["most"] for item in levels}

    newest, now = features(0, "least", "most"), features(2, "most", "least")
    return ApiVersions(frozenset(item["key"] for item in apis), newest, now)


@dataclass(frozen=True)
class ConfigEntry:
    """One entry of a broker's or topic's configuration, as DescribeConfigs reports it.

    ``value`` is None if the broker withholds it, as it does passwords. If synonyms were requested,
    ``of_broker`` is the name and value that a topic would inherit from the queried broker, and
    ``by_default`` is Kafka's default.
    """

    name: str
    value: str | None
    source: int
    of_broker: tuple[str, str | None] | None = None
    by_default: str | None = None


_DESCRIBE_CONFIGS = KafkaApi(
    32, 1, "resources:[kind:int8 name:string settings:[string]?] synonyms:bool",
    f"{DELAY} resources:[{ERROR} kind:int8 name:string settings:["
    "name:string value:string? read_only:bool source:int8 sensitive:bool "
    "synonyms:[name:string value:string? source:int8]]]",
)  # fmt: skip


def describe_configs_request(
    kind: int, *names: str, setting: str | None = None, synonyms: bool = False
) -> bytes:
    """Build a DescribeConfigs request for brokers, topics or a broker's loggers.

    :param setting: request only this setting, and not all.
    :param synonyms: also request the values that each setting overrides.
    """
    keys = None if setting is None else [setting]
    return _DESCRIBE_CONFIGS.encode_request([(kind, name, keys) for name in names], synonyms)


def parse_configs_by_resource(answer: bytes) -> dict[str, list[ConfigEntry] | ProtocolError]:
    """Parse a DescribeConfigs response into the entries, or the error, of each broker or topic."""
    return {
        resource["name"]: response_error(resource)
        or [_parse_config_entry(item) for item in resource["settings"]]
        for resource in _DESCRIBE_CONFIGS.parse_response(answer)["resources"]
    }


def _parse_config_entry(entry: Mapping[str, Any]) -> ConfigEntry:
    others = (synonym for synonym in entry["synonyms"] if synonym["source"] != OF_TOPIC)
    of_broker = next(((synonym["name"], synonym["value"]) for synonym in others), None)
    default = next(
        (synonym["value"] for synonym in entry["synonyms"] if synonym["source"] == BY_DEFAULT), None
    )
    return ConfigEntry(entry["name"], entry["value"], entry["source"], of_broker, default)


def parse_config_entries(answer: bytes) -> list[ConfigEntry]:
    """Parse a DescribeConfigs response into one list of the entries of all its resources.

    :raises ProtocolError: also if one resource could not be described.
    """
    settings = []
    for entries in parse_configs_by_resource(answer).values():
        if isinstance(entries, ProtocolError):
            raise entries
        settings += entries
    return settings


def fetch_configs(
    ask: Transport, kind: int, name: str, setting: str | None = None, synonyms: bool = False
) -> list[ConfigEntry]:
    """Fetch the configuration of one broker or topic; see `describe_configs_request`."""
    request = describe_configs_request(kind, name, setting=setting, synonyms=synonyms)
    return parse_config_entries(ask(request))


def fetch_topic_configs(
    ask: Transport,
    topics: Iterable[str],
    *,
    setting: str | None = None,
    synonyms: bool = False,
    skipped_errors: Container[int] | None = (UNKNOWN_TOPIC,),
    per_request: int = MAX_REQUEST_ITEMS,
) -> dict[str, list[ConfigEntry]]:
    """Fetch the configuration of topics, in batches; see `describe_configs_request`.

    :param skipped_errors: the error codes for which a topic is omitted, by default that of a topic
        that was just deleted; None for all. Any other error is raised.
    """
    by_topic = {}
    for batch in split_into_requests(topics, most=per_request):
        request = describe_configs_request(TOPIC, *batch, setting=setting, synonyms=synonyms)
        for topic, entries in parse_configs_by_resource(ask(request)).items():
            if not isinstance(entries, ProtocolError):
                by_topic[topic] = entries
            elif skipped_errors is not None and entries.code not in skipped_errors:
                raise entries
    return by_topic


ALTER_CONFIGS = KafkaApi(
    44, 0,
    "resources:[kind:int8 name:string settings:[name:string change:int8 value:string?]] dry:bool",
    f"{DELAY} items:[{ERROR} kind:int8 name:string]",
)  # fmt: skip


def alter_configs_request(
    kind: int, changes: Mapping[str, Mapping[str, str | None]], dry: bool = False
) -> bytes:
    """Build an IncrementalAlterConfigs request for brokers or topics; ``""`` names all brokers.

    :param changes: the new values by resource name. None resets a setting to its default.
    """
    resources = [
        (
            kind,
            name,
            [(key, _DELETE if new is None else _SET, new) for key, new in settings.items()],
        )
        for name, settings in changes.items()
    ]
    return ALTER_CONFIGS.encode_request(resources, dry)


@dataclass(frozen=True)
class PartitionState:
    """A partition's leader, replicas and ISR. ``leader`` is -1 while the partition is offline."""

    topic: str
    number: int
    leader: int
    replicas: list[int]
    isr: list[int]


@dataclass(frozen=True)
class ClusterMetadata:
    """A broker's view of its cluster, from a Metadata response.

    ``brokers`` has the advertised address of each live broker. ``controller`` is the active
    controller's ID, or -1 if there is none. ``operations`` has the bit field of the client's
    authorized operations on each topic, if that was requested.
    """

    brokers: Mapping[int, str]
    controller: int
    partitions: list[PartitionState]
    operations: Mapping[str, int] = field(default_factory=dict)
    racks: Mapping[int, str] = field(default_factory=dict)


_METADATA = KafkaApi(
    3, 8, "topics:[name:string]? make_topics:bool of_cluster:bool of_topics:bool",
    f"{DELAY} brokers:[id:int32 host:string port:int32 rack:string?] cluster:string? "
    "controller:int32 topics:[error:int16 name:string internal:bool partitions:["
    "error:int16 number:int32 leader:int32 epoch:int32 replicas:[int32] isr:[int32] "
    "offline:[int32]] operations:int32] operations:int32",
)  # fmt: skip


def metadata_request(topics: Sequence[str] | None = None) -> bytes:
    """Build a Metadata request for all topics, or for some and the client's authorized operations
    on them.

    It never creates a topic.
    """
    if topics is None:
        return _METADATA.encode_request(None, False, False, False)
    return _METADATA.encode_request([(name,) for name in topics], False, False, True)


def parse_metadata(answer: bytes) -> ClusterMetadata:
    """Parse a Metadata response.

    :raises ProtocolError: also if a topic could not be described.
    """
    response = _METADATA.parse_response(answer)
    partitions, operations = [], {}
    for topic in response["topics"]:
        name, error = topic["name"], response_error(topic, f" for topic {topic['name']}")
        if error and error.code != UNKNOWN_TOPIC:  # an unknown topic is being deleted
            raise error
        if topic["operations"] >= 0 and not error:
            operations[name] = topic["operations"]
        # A partition's error means that it is offline, which its leader of -1 shows too.
        partitions += [
            PartitionState(name, item["number"], item["leader"], item["replicas"], item["isr"])
            for item in topic["partitions"]
        ]
    brokers = {item["id"]: f"{item['host']}:{item['port']}" for item in response["brokers"]}
    racks = {item["id"]: item["rack"] for item in response["brokers"] if item["rack"]}
    return ClusterMetadata(brokers, response["controller"], partitions, operations, racks)


_DESCRIBE_GROUPS = KafkaApi(
    15, 2, "groups:[string]",
    f"{DELAY} groups:[error:int16 name:string state:string kind:string protocol:string members:["
    "id:string client:string address:string metadata:bytes assignment:bytes]]",
)  # fmt: skip


def fetch_group_clients(ask: Transport, group: str) -> list[str]:
    """Fetch the client ID and address of each member of a group, from its coordinator."""
    (described,) = _DESCRIBE_GROUPS(ask, [group])["groups"]
    if error := response_error(described, f" for group {group}"):
        raise error
    return [f"{it['client']} at {it['address'].lstrip('/')}" for it in described["members"]]


# From these versions on, Kafka rejects requests that exceed `controller_mutation_rate`. With older
# ones it carries them out, and then throttles the connection to make up for it.
CREATE_TOPICS = KafkaApi(
    19, 6,
    "topics:[name:string partitions:int32 replicas:int16 placed:[number:int32 brokers:[int32]] "
    "settings:[name:string value:string?]] timeout_ms:int32 dry:bool",
    f"{DELAY} items:[name:string {ERROR} partitions:int32 replicas:int16 settings:["
    "name:string value:string? read_only:bool source:int8 sensitive:bool]?]",
    flexible=True,
)  # fmt: skip
CREATE_PARTITIONS = KafkaApi(
    37, 3, "topics:[name:string count:int32 placed:[brokers:[int32]]?] timeout_ms:int32 dry:bool",
    f"{DELAY} items:[name:string {ERROR}]", flexible=True,
)  # fmt: skip
DELETE_TOPICS = KafkaApi(
    20, 5, "names:[string] timeout_ms:int32", f"{DELAY} items:[name:string {ERROR}]", flexible=True
)
# The versions that Kafka 2.4 supports, for the takeover of a cluster.
CREATE_TOPICS_5 = replace(CREATE_TOPICS, version=5)
DELETE_TOPICS_4 = KafkaApi(
    20, 4, "names:[string] timeout_ms:int32", f"{DELAY} items:[name:string error:int16]",
    flexible=True,
)  # fmt: skip
_PARTITIONS_BY_TOPIC = "topics:[name:string partitions:[int32]]?"
ALTER_REASSIGNMENTS = KafkaApi(
    45, 0, "timeout_ms:int32 topics:[name:string partitions:[number:int32 replicas:[int32]?]]",
    f"{DELAY} {ERROR} topics:[name:string partitions:[number:int32 {ERROR}]]", flexible=True,
)  # fmt: skip
LIST_REASSIGNMENTS = KafkaApi(
    46, 0, f"timeout_ms:int32 {_PARTITIONS_BY_TOPIC}",
    f"{DELAY} {ERROR} topics:[name:string partitions:["
    "number:int32 replicas:[int32] adding:[int32] removing:[int32]]]",
    flexible=True,
)  # fmt: skip
ELECT_LEADERS = KafkaApi(
    43, 1, f"kind:int8 {_PARTITIONS_BY_TOPIC} timeout_ms:int32",
    f"{DELAY} error:int16 topics:[name:string partitions:[number:int32 {ERROR}]]",
)  # fmt: skip
ALTER_REPLICA_LOG_DIRS = KafkaApi(
    34, 1, "disks:[path:string topics:[name:string partitions:[int32]]]",
    f"{DELAY} topics:[name:string partitions:[number:int32 error:int16]]",
)  # fmt: skip
_DESCRIBE_LOG_DIRS = KafkaApi(
    35, 4, "topics:[name:string partitions:[int32]]?",
    f"{DELAY} error:int16 folders:[error:int16 path:string topics:[name:string partitions:["
    "number:int32 size:int64 lag:int64 future:bool]] total:int64 usable:int64]",
    flexible=True,
)  # fmt: skip
# The version for releases before 3.3. It does not report disk sizes.
_DESCRIBE_LOG_DIRS_1 = KafkaApi(
    35, 1, "topics:[name:string partitions:[int32]]?",
    f"{DELAY} folders:[error:int16 path:string topics:[name:string partitions:["
    "number:int32 size:int64 lag:int64 future:bool]]]",
)  # fmt: skip


@dataclass(frozen=True)
class LogDir:
    """A broker's log directory: its disk's total and free bytes, and the size of each partition.

    ``partitions`` is keyed by topic and partition number, and is empty for an unreadable directory.

    :param incoming_bytes: bytes of future replicas, which are being copied here from another log
        directory.
    """

    path: str
    total: int
    free: int
    partitions: Mapping[tuple[str, int], int]
    incoming_bytes: int = 0


def describe_log_dirs_request(old: bool = False) -> bytes:
    """Build a DescribeLogDirs request for all partitions of a broker.

    :param old: use the version for releases before 3.3, which does not report disk sizes.
    """
    return (_DESCRIBE_LOG_DIRS_1 if old else _DESCRIBE_LOG_DIRS).encode_request(None)


def parse_log_dirs(answer: bytes, old: bool = False) -> list[LogDir]:
    api = _DESCRIBE_LOG_DIRS_1 if old else _DESCRIBE_LOG_DIRS
    log_dirs = []
    for log_dir in api.parse_response(answer)["folders"]:
        parts = [
            (topic["name"], part) for topic in log_dir["topics"] for part in topic["partitions"]
        ]
        sizes = {(name, part["number"]): part["size"] for name, part in parts if not part["future"]}
        incoming = sum(part["size"] + 1 for _, part in parts if part["future"])
        total, free = max(0, log_dir.get("total", 0)), max(0, log_dir.get("usable", 0))
        log_dirs.append(LogDir(log_dir["path"], total, free, sizes, incoming))
    return log_dirs


def parse_topics_on_disk(answer: bytes, old: bool = False) -> set[str]:
    """Return the topics that have partitions in a DescribeLogDirs response."""
    return {topic for folder in parse_log_dirs(answer, old) for topic, _ in folder.partitions}


@dataclass(frozen=True)
class QuorumReplica:
    """A voter or observer of the KRaft metadata log, and when it was last caught up (-1 if
    unknown).

    ``directory`` changes with the node's disk, so one node may be listed twice for a while.
    """

    id: int
    directory: str
    caught_up_ms: int


@dataclass(frozen=True)
class ObservedQuorum:
    """The state of the KRaft quorum: its leader, voters and observers.

    ``min_isr`` is the cluster-wide `MIN_ISR`; None if it is not set or was not requested. ``level``
    is the current ``metadata.version`` and ``newest`` the highest possible one; 0 if not requested.
    ``gone`` are controllers that are still registered but have left.
    """

    leader: int
    voters: list[QuorumReplica]
    observers: list[QuorumReplica]
    min_isr: int | None = None
    level: int = 0
    newest: int = 0
    gone: Sequence[int] = ()

    def is_caught_up(self, replica: QuorumReplica) -> bool:
        """Return whether a replica of the KRaft metadata log lags less than `MAX_QUORUM_LAG_MS`
        behind the active controller.
        """
        now = max((item.caught_up_ms for item in self.voters if item.id == self.leader), default=-1)
        return replica.caught_up_ms >= 0 and now - replica.caught_up_ms < MAX_QUORUM_LAG_MS

    def is_node_caught_up(self, node: int, votes: bool) -> bool:
        """Return whether a node's copy of the KRaft metadata log lags less than `MAX_QUORUM_LAG_MS`
        behind the active controller.

        :param votes: look for the node among the voters (for a controller) instead of the
            observers.
        """
        replicas = self.voters if votes else self.observers
        return any(item.id == node and self.is_caught_up(item) for item in replicas)


_REPLICA = "id:int32 directory:uuid end:int64 fetched_ms:int64 caught_up_ms:int64"
_LISTENERS = "listeners:[name:string host:string port:uint16]"
_DESCRIBE_QUORUM = KafkaApi(
    55, 2, "topics:[name:string partitions:[number:int32]]",
    f"{ERROR} topics:[name:string partitions:[number:int32 {ERROR} leader:int32 epoch:int32 "
    f"committed:int64 voters:[{_REPLICA}] observers:[{_REPLICA}]]] nodes:[id:int32 {_LISTENERS}]",
    flexible=True,
)  # fmt: skip


def describe_quorum_request() -> bytes:
    """Build a DescribeQuorum request for the metadata log, for the active controller or a
    broker.
    """
    return _DESCRIBE_QUORUM.encode_request([(_OF_CONTROLLERS, [(0,)])])


def parse_quorum(answer: bytes) -> ObservedQuorum:
    """Parse a DescribeQuorum response.

    :raises ProtocolError: also if it comes from a controller that is not the active one.
    """
    topics = _DESCRIBE_QUORUM.parse_response(answer)["topics"]
    partitions = [item for topic in topics for item in topic["partitions"]]
    if len(partitions) != 1:
        raise ProtocolError(
            "the response does not describe the metadata quorum (the KRaft controllers may be down)"
        )
    if problem := response_error(partitions[0]):
        raise problem
    voters, observers = (
        [
            QuorumReplica(item["id"], item["directory"], item["caught_up_ms"])
            for item in partitions[0][kind]
        ]
        for kind in ("voters", "observers")
    )
    return ObservedQuorum(partitions[0]["leader"], voters, observers)


# Add a caught-up controller to the voters, and remove one.
ADD_VOTER = KafkaApi(
    80, 0, f"cluster:string? timeout_ms:int32 id:int32 directory:uuid {_LISTENERS}",
    f"{DELAY} {ERROR}", flexible=True,
)  # fmt: skip
REMOVE_VOTER = KafkaApi(
    81, 0, "cluster:string? id:int32 directory:uuid", f"{DELAY} {ERROR}", flexible=True
)
UPDATE_FEATURES = KafkaApi(
    57, 2, "timeout_ms:int32 features:[name:string level:int16 how:int8] only_tries:bool",
    f"{DELAY} {ERROR}", flexible=True,
)  # fmt: skip
UNREGISTER_CONTROLLER = KafkaApi(94, 0, "id:int32", f"{DELAY} {ERROR}", flexible=True)
UNREGISTER_MIN_LEVEL = 33  # the metadata.version, of Kafka 4.4, that introduced it
DESCRIBE_CLUSTER = KafkaApi(
    60, 1, "operations:bool of:int8",
    f"{DELAY} {ERROR} of:int8 cluster:string controller:int32 "
    "brokers:[id:int32 host:string port:int32 rack:string?] operations:int32",
    flexible=True,
)  # fmt: skip
DESCRIBE_CLUSTER_WITH_FENCED = KafkaApi(
    60, 2, "operations:bool of:int8 fenced:bool",
    f"{DELAY} {ERROR} of:int8 cluster:string controller:int32 "
    "brokers:[id:int32 host:string port:int32 rack:string? fenced:bool] operations:int32",
    flexible=True,
)  # fmt: skip
UNREGISTER_BROKER = KafkaApi(64, 0, "id:int32", f"{DELAY} {ERROR}", flexible=True)


class Acl(NamedTuple):
    """One Kafka ACL, in Kafka's own terms.

    For example ``TOPIC``, ``orders``, ``LITERAL``, ``User:billing``, ``*`` and ``READ``. ``allows``
    is False for a DENY ACL.
    """

    kind: str
    name: str
    pattern: str
    principal: str
    host: str
    operation: str
    allows: bool


# Indexed by Kafka's codes. The first stands for any code that a later release adds.
KINDS = ("UNKNOWN", "ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN",
         "USER")  # fmt: skip
PATTERNS = ("UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED")
OPERATIONS = ("UNKNOWN", "ANY", "ALL", "READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE",
              "CLUSTER_ACTION", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE",
              "CREATE_TOKENS", "DESCRIBE_TOKENS", "TWO_PHASE_COMMIT")  # fmt: skip
_DESCRIBE_ACLS = KafkaApi(
    29, 1,
    "kind:int8 name:string? pattern:int8 principal:string? host:string? operation:int8 allows:int8",
    f"{DELAY} {ERROR} resources:[kind:int8 name:string pattern:int8 "
    "acls:[principal:string host:string operation:int8 allows:int8]]",
)  # fmt: skip
_ACL_FIELDS = (
    "kind:int8 name:string pattern:int8 principal:string host:string operation:int8 allows:int8"
)
CREATE_ACLS = KafkaApi(30, 1, f"acls:[{_ACL_FIELDS}]", f"{DELAY} items:[{ERROR}]")
DELETE_ACLS = KafkaApi(
    31, 1, f"acls:[{_ACL_FIELDS}]", f"{DELAY} items:[{ERROR} matches:[{ERROR} {_ACL_FIELDS}]]"
)


def describe_acls_request() -> bytes:
    return _DESCRIBE_ACLS.encode_request(_ANY, None, _ANY, None, None, _ANY, _ANY)


def parse_acls_response(answer: bytes) -> list[Acl]:
    def word(words: Sequence[str], number: int) -> str:
        return words[number if number < len(words) else 0]

    return [
        Acl(
            word(KINDS, of["kind"]),
            of["name"],
            word(PATTERNS, of["pattern"]),
            item["principal"],
            item["host"],
            word(OPERATIONS, item["operation"]),
            item["allows"] == ALLOW,
        )
        for of in _DESCRIBE_ACLS.parse_response(answer)["resources"]
        for item in of["acls"]
    ]


_QUOTA_ENTITY = "entity:[kind:string name:string?]"
DESCRIBE_QUOTAS = KafkaApi(
    48, 0, "of:[kind:string match:int8 name:string?] strict:bool",
    f"{DELAY} {ERROR} quotas:[{_QUOTA_ENTITY} values:[name:string value:float64]]?",
)  # fmt: skip
ALTER_QUOTAS = KafkaApi(
    49, 0, f"quotas:[{_QUOTA_ENTITY} values:[name:string value:float64 gone:bool]] dry:bool",
    f"{DELAY} items:[{ERROR} {_QUOTA_ENTITY}]",
)  # fmt: skip
HEARTBEAT = KafkaApi(12, 0, "group:string generation:int32 member:string", "result:int16")
HANDSHAKE = KafkaApi(17, 1, "mechanism:string", "result:int16 mechanisms:[string]")
AUTHENTICATE = KafkaApi(36, 1, "login:bytes", f"{ERROR} login:bytes lasts_ms:int64")
ScramUserKey = tuple[str, str]  # a user name and a SCRAM mechanism


@dataclass(frozen=True)
class ScramCredential:
    """A salted SCRAM password. It is as secret as the password, as it is enough to log in."""

    iterations: int
    salt: bytes = field(repr=False)
    password: bytes = field(repr=False)


_DESCRIBE_USERS = KafkaApi(
    50, 0, "users:[name:string]?",
    f"{DELAY} {ERROR} users:[name:string {ERROR} slots:[mechanism:int8 iterations:int32]]",
    flexible=True,
)  # fmt: skip
_ALTER_USERS = KafkaApi(
    51, 0,
    "gone:[name:string mechanism:int8] "
    "new:[name:string mechanism:int8 iterations:int32 salt:bytes password:bytes]",
    f"{DELAY} users:[name:string {ERROR}]", flexible=True,
)  # fmt: skip


def fetch_scram_users(ask: Transport) -> set[ScramUserKey]:
    """Fetch the user name and mechanism of every SCRAM credential."""
    return {
        (user["name"], _MECHANISMS.get(item["mechanism"], str(item["mechanism"])))
        for user in _DESCRIBE_USERS(ask, None)["users"]
        for item in user["slots"]
    }


def alter_scram_users(
    ask: Transport, gone: Sequence[ScramUserKey], new: Mapping[ScramUserKey, ScramCredential]
) -> None:
    """Delete and set SCRAM credentials.

    :raises ProtocolError: if a user could not be changed.
    """
    numbers = {name: number for number, name in _MECHANISMS.items()}
    response = _ALTER_USERS(
        ask,
        [(name, numbers[mechanism]) for name, mechanism in gone],
        [
            (name, numbers[mechanism], item.iterations, item.salt, item.password)
            for (name, mechanism), item in new.items()
        ],
    )
    for user in response["users"]:
        if problem := response_error(user, f" for user {user['name']}"):
            raise problem
