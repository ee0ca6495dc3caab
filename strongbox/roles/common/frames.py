"""A few of Kafka's requests, and their answers. Pure, and runs on hosts too.

They are far cheaper than Kafka's own tools, which start a Java process each. Each is an `Api`, with
the fields of Kafka's message specifications (https://kafka.apache.org/protocol) in a version that
Kafka 3.9 and 4 have in common. Lengths in front of frames are not here.

What reads an answer raises a `FrameError` when it cannot be read, or refuses all that was asked.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from strongbox.roles.common.codec import FrameError as FrameError  # where others import it from
from strongbox.roles.common.codec import Reader, packed, table
from strongbox.roles.common.run_name import run_name

TOPIC, BROKER, BROKER_LOGGER = 2, 4, 8  # kinds of Kafka's config resources
UNKNOWN_TOPIC = 3  # an error
# Sources of a setting: of one topic, changed at run time for one broker, and nobody's.
OF_TOPIC, OF_BROKER, BY_DEFAULT = 1, 2, 5
DYNAMIC = {OF_BROKER, 3}
_OF_CONTROLLERS = "__cluster_metadata"
BROKERS, CONTROLLERS = 1, 2  # by whom a cluster is described
MIN_ISR = "min.insync.replicas"
IN_STEP_MS = 2000  # a controller that has not asked for so long looks for another leader
ALLOW = 3
CLIENT_ID = "strongbox"
_MECHANISMS = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
_ANY = 1
_SET, _DELETE = 0, 1
# Fields that many answers have: for how long Kafka takes no more requests, and why it refuses.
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
Ask = Callable[[bytes], bytes]  # sends a frame and returns its answer


def client_id() -> str:
    """Return the client ID of requests: ``strongbox:OPERATOR:DEPLOY`` during a run."""
    return f"{CLIENT_ID}:{run_name()}" if run_name() else CLIENT_ID


@dataclass(frozen=True)
class Api:
    """A request and its answer, in the words of `codec.table`.

    :param flexible: as Kafka calls that version.
    """

    key: int
    version: int
    asks: str
    tells: str
    flexible: bool = False

    def __call__(self, ask: Ask, *fields: Any) -> Any:
        """What `read` finds in the answer."""
        return self.read(ask(self.frame(*fields)))

    def frame(self, *fields: Any) -> bytes:
        """:param fields: in their order, and so are those of structures in them."""
        head = struct.pack(">hhi", self.key, self.version, 1) + packed("string", client_id())
        body = packed(table(self.asks), fields, self.flexible)
        return head + b"\0" * self.flexible + body

    def read(self, answer: bytes) -> Any:
        """Its fields by name."""
        reader = Reader(answer, self.flexible)
        reader.value(table("request:int32"))
        found = reader.value(table(self.tells))
        reader.end()
        if problem := refusal(found):
            raise problem
        return found


def refusal(found: Mapping[str, Any], of: str = "") -> FrameError | None:
    """
    :param found: fields of an answer, or of a part of it.
    """
    code, said = found.get("error"), found.get("said")
    return FrameError(error_text(code, said, of), code) if code else None


def error_text(code: int, said: str | None = None, of: str = "") -> str:
    """Describe an error code by its name and by Kafka's message, which many responses lack."""
    meaning = ": ".join(filter(None, [_ERRORS.get(code), said]))
    meaning = meaning or "see the error codes at https://kafka.apache.org/protocol"
    return f"Kafka answers with error {code}{of} ({meaning})"


_VERSIONS = Api(
    18, 3, "name:string version:string", f"apis:[key:int16 least:int16 most:int16] {DELAY}",
    flexible=True,
)  # fmt: skip
_UNSUPPORTED = 35
METADATA = "metadata.version"


@dataclass(frozen=True)
class Versions:
    """
    :param apis: numbers of the requests that a server knows.
    :param newest: of each feature, the newest version that it can have there.
    :param now: the one that the cluster has, without those that are 0.
    """

    apis: frozenset[int] = frozenset()
    newest: Mapping[str, int] = field(default_factory=dict)
    now: Mapping[str, int] = field(default_factory=dict)


def versions(ask: Ask) -> Versions:
    """Releases before 2.4 do not tell."""
    answer = ask(_VERSIONS.frame(CLIENT_ID, "1"))
    error = int.from_bytes(answer[4:6], "big")
    if error == _UNSUPPORTED:  # and the rest is in the first version's words
        return Versions()
    if error:
        said = error_text(error, of=" to an ApiVersions request")
        raise FrameError(f"{said}: see its server.log", error)
    # What comes before this answer has no tags, whatever its version.
    reader = Reader(answer[6:], flexible=True)
    apis = reader.value(table(_VERSIONS.tells))["apis"]
    reader.end()

    def features(tag: int, one: str, other: str) -> dict[str, int]:
        told = Reader(reader.tags.get(tag, b"\1"), flexible=True)
        of = told.value(table(f"of:[name:string {one}:int16 {other}:int16]")["of"])
        return {item["name"]: item["most"] for item in of}

    newest, now = features(0, "least", "most"), features(2, "most", "least")
    return Versions(frozenset(item["key"] for item in apis), newest, now)


@dataclass(frozen=True)
class Setting:
    """``value`` is None when the broker does not tell it, as it does not with passwords.

    ``of_broker`` is what a topic's would be by the broker that was asked, with the name that it has
    there, and ``by_default`` what it would be if nobody had set any; only when that was asked too.
    """

    name: str
    value: str | None
    source: int
    of_broker: tuple[str, str | None] | None = None
    by_default: str | None = None


_DESCRIBE_CONFIGS = Api(
    32, 1, "resources:[kind:int8 name:string settings:[string]?] synonyms:bool",
    f"{DELAY} resources:[{ERROR} kind:int8 name:string settings:["
    "name:string value:string? read_only:bool source:int8 sensitive:bool "
    "synonyms:[name:string value:string? source:int8]]]",
)  # fmt: skip


def describe_configs(
    kind: int, *names: str, setting: str | None = None, synonyms: bool = False
) -> bytes:
    """Asks for all settings of brokers or topics, the levels of a broker's loggers, or for one
    setting.

    :param synonyms: also for what they would be otherwise.
    """
    wanted = None if setting is None else [setting]
    return _DESCRIBE_CONFIGS.frame([(kind, name, wanted) for name in names], synonyms)


def configs_of(answer: bytes) -> dict[str, list[Setting] | FrameError]:
    """Settings by the name of their broker or topic, or why it could not be described."""
    return {
        of["name"]: refusal(of) or [_setting(item) for item in of["settings"]]
        for of in _DESCRIBE_CONFIGS.read(answer)["resources"]
    }


def _setting(told: Mapping[str, Any]) -> Setting:
    others = (it for it in told["synonyms"] if it["source"] != OF_TOPIC)
    of_broker = next(((it["name"], it["value"]) for it in others), None)
    default = next((it["value"] for it in told["synonyms"] if it["source"] == BY_DEFAULT), None)
    return Setting(told["name"], told["value"], told["source"], of_broker, default)


def configs(answer: bytes) -> list[Setting]:
    """Settings of all that was asked for.

    :raises FrameError: also when one of them could not be described.
    """
    settings = []
    for found in configs_of(answer).values():
        if isinstance(found, FrameError):
            raise found
        settings += found
    return settings


ALTER_CONFIGS = Api(
    44, 0,
    "resources:[kind:int8 name:string settings:[name:string change:int8 value:string?]] dry:bool",
    f"{DELAY} items:[{ERROR} kind:int8 name:string]",
)  # fmt: skip


def alter_configs(
    kind: int, changes: Mapping[str, Mapping[str, str | None]], dry: bool = False
) -> bytes:
    """Changes settings of brokers or topics; of all brokers together under the name ``""``.

    :param changes: what has no value goes back to what it is by default.
    """
    resources = [
        (kind, name, [(key, _DELETE if new is None else _SET, new) for key, new in some.items()])
        for name, some in changes.items()
    ]
    return ALTER_CONFIGS.frame(resources, dry)


@dataclass(frozen=True)
class PartitionState:
    """``leader`` is -1 while the partition is offline."""

    topic: str
    number: int
    leader: int
    replicas: list[int]
    isr: list[int]


@dataclass(frozen=True)
class Metadata:
    """What a broker knows of its cluster: the brokers that live, each with the address to which it
    sends whoever asks, partitions, and the active controller's id, -1 while there is none.

    ``operations`` has the bits of what whoever asks may do with a topic, if it was asked for.
    """

    brokers: Mapping[int, str]
    controller: int
    partitions: list[PartitionState]
    operations: Mapping[str, int] = field(default_factory=dict)
    racks: Mapping[int, str] = field(default_factory=dict)


_METADATA = Api(
    3, 8, "topics:[name:string]? make_topics:bool of_cluster:bool of_topics:bool",
    f"{DELAY} brokers:[id:int32 host:string port:int32 rack:string?] cluster:string? "
    "controller:int32 topics:[error:int16 name:string internal:bool partitions:["
    "error:int16 number:int32 leader:int32 epoch:int32 replicas:[int32] isr:[int32] "
    "offline:[int32]] operations:int32] operations:int32",
)  # fmt: skip


def describe_cluster(topics: Sequence[str] | None = None) -> bytes:
    """Asks for all brokers and partitions, or those of some topics only, and then for what whoever
    asks may do with them. No topic is made by it."""
    if topics is None:
        return _METADATA.frame(None, False, False, False)
    return _METADATA.frame([(name,) for name in topics], False, False, True)


def metadata(answer: bytes) -> Metadata:
    """
    :raises FrameError: also when a topic could not be described.
    """
    found = _METADATA.read(answer)
    partitions, operations = [], {}
    for topic in found["topics"]:
        name, error = topic["name"], refusal(topic, f" for topic {topic['name']}")
        if error and error.code != UNKNOWN_TOPIC:  # which is being deleted
            raise error
        if topic["operations"] >= 0 and not error:
            operations[name] = topic["operations"]
        # A partition's error says that it is offline, which the leader tells too.
        partitions += [
            PartitionState(name, item["number"], item["leader"], item["replicas"], item["isr"])
            for item in topic["partitions"]
        ]
    brokers = {item["id"]: f"{item['host']}:{item['port']}" for item in found["brokers"]}
    racks = {item["id"]: item["rack"] for item in found["brokers"] if item["rack"]}
    return Metadata(brokers, found["controller"], partitions, operations, racks)


# Since these versions Kafka refuses what goes beyond `controller_mutation_rate`. With older ones it
# does it, and then takes nothing for as long as that was too fast.
CREATE_TOPICS = Api(
    19, 6,
    "topics:[name:string partitions:int32 replicas:int16 placed:[number:int32 brokers:[int32]] "
    "settings:[name:string value:string?]] timeout_ms:int32 dry:bool",
    f"{DELAY} items:[name:string {ERROR} partitions:int32 replicas:int16 settings:["
    "name:string value:string? read_only:bool source:int8 sensitive:bool]?]",
    flexible=True,
)  # fmt: skip
_DESCRIBE_LOG_DIRS = Api(
    35, 4, "topics:[name:string partitions:[int32]]?",
    f"{DELAY} error:int16 folders:[error:int16 path:string topics:[name:string partitions:["
    "number:int32 size:int64 lag:int64 future:bool]] total:int64 usable:int64]",
    flexible=True,
)  # fmt: skip
# Releases before 3.3 know this one, which does not tell how large disks are.
_DESCRIBE_LOG_DIRS_1 = Api(
    35, 1, "topics:[name:string partitions:[int32]]?",
    f"{DELAY} folders:[error:int16 path:string topics:[name:string partitions:["
    "number:int32 size:int64 lag:int64 future:bool]]]",
)  # fmt: skip


@dataclass(frozen=True)
class Folder:
    """Where a broker has partitions: bytes of its disk, in all and free, and of each partition by
    topic and number. A folder that cannot be read has none.

    :param comes: bytes of those that are copied there from another folder.
    """

    path: str
    total: int
    free: int
    partitions: Mapping[tuple[str, int], int]
    comes: int = 0


def describe_log_dirs(old: bool = False) -> bytes:
    """Asks which partitions lie on that broker's disks.

    :param old: as releases before 3.3 understand it, which then do not tell how large disks are.
    """
    return (_DESCRIBE_LOG_DIRS_1 if old else _DESCRIBE_LOG_DIRS).frame(None)


def folders(answer: bytes, old: bool = False) -> list[Folder]:
    api = _DESCRIBE_LOG_DIRS_1 if old else _DESCRIBE_LOG_DIRS
    found = []
    for item in api.read(answer)["folders"]:
        parts = [(topic["name"], part) for topic in item["topics"] for part in topic["partitions"]]
        there = {(name, part["number"]): part["size"] for name, part in parts if not part["future"]}
        comes = sum(part["size"] + 1 for _, part in parts if part["future"])
        total, free = max(0, item.get("total", 0)), max(0, item.get("usable", 0))
        found.append(Folder(item["path"], total, free, there, comes))
    return found


def on_disk(answer: bytes, old: bool = False) -> set[str]:
    """Topics that have partitions there."""
    return {topic for folder in folders(answer, old) for topic, _ in folder.partitions}


@dataclass(frozen=True)
class Replica:
    """Who has a copy of the metadata, and when it last had all of it; -1 when that is not known.

    ``directory`` changes with its disk, so one node may be there twice for a while.
    """

    id: int
    directory: str
    caught_up_ms: int


@dataclass(frozen=True)
class SeenQuorum:
    """Controllers that have a vote, the active one among them, and whoever else follows them.

    ``min_isr`` is the `MIN_ISR` that they keep for all brokers, None when they keep none, or were
    not asked. ``level`` is the version of their metadata, and ``newest`` the one that it could
    have; 0 when that was not asked. ``gone`` are controllers that they count and that have left.
    """

    leader: int
    voters: list[Replica]
    observers: list[Replica]
    min_isr: int | None = None
    level: int = 0
    newest: int = 0
    gone: Sequence[int] = ()

    def in_step(self, replica: Replica) -> bool:
        """Whether it had all metadata a moment ago, by the active controller's clock."""
        now = max((item.caught_up_ms for item in self.voters if item.id == self.leader), default=-1)
        return replica.caught_up_ms >= 0 and now - replica.caught_up_ms < IN_STEP_MS

    def follows(self, node: int, votes: bool) -> bool:
        """Whether that node had all metadata a moment ago.

        :param votes: it is a controller; one counts only once it has a vote.
        """
        among = self.voters if votes else self.observers
        return any(item.id == node and self.in_step(item) for item in among)


_REPLICA = "id:int32 directory:uuid end:int64 fetched_ms:int64 caught_up_ms:int64"
_LISTENERS = "listeners:[name:string host:string port:uint16]"
_DESCRIBE_QUORUM = Api(
    55, 2, "topics:[name:string partitions:[number:int32]]",
    f"{ERROR} topics:[name:string partitions:[number:int32 {ERROR} leader:int32 epoch:int32 "
    f"committed:int64 voters:[{_REPLICA}] observers:[{_REPLICA}]]] nodes:[id:int32 {_LISTENERS}]",
    flexible=True,
)  # fmt: skip


def describe_quorum() -> bytes:
    """Asks the active controller, or a broker, who has the metadata."""
    return _DESCRIBE_QUORUM.frame([(_OF_CONTROLLERS, [(0,)])])


def quorum(answer: bytes) -> SeenQuorum:
    """
    :raises FrameError: also by a controller that is not the active one.
    """
    topics = _DESCRIBE_QUORUM.read(answer)["topics"]
    found = [item for topic in topics for item in topic["partitions"]]
    if len(found) != 1:
        raise FrameError(
            "the response does not describe the metadata quorum (the KRaft controllers may be down)"
        )
    if problem := refusal(found[0]):
        raise problem
    voters, observers = (
        [Replica(item["id"], item["directory"], item["caught_up_ms"]) for item in found[0][kind]]
        for kind in ("voters", "observers")
    )
    return SeenQuorum(found[0]["leader"], voters, observers)


# Give and take the vote of one that follows the active controller.
ADD_VOTER = Api(
    80, 0, f"cluster:string? timeout_ms:int32 id:int32 directory:uuid {_LISTENERS}",
    f"{DELAY} {ERROR}", flexible=True,
)  # fmt: skip
REMOVE_VOTER = Api(
    81, 0, "cluster:string? id:int32 directory:uuid", f"{DELAY} {ERROR}", flexible=True
)
UPDATE_FEATURES = Api(
    57, 2, "timeout_ms:int32 features:[name:string level:int16 how:int8] only_tries:bool",
    f"{DELAY} {ERROR}", flexible=True,
)  # fmt: skip
FORGET = Api(94, 0, "id:int32", f"{DELAY} {ERROR}", flexible=True)  # a controller
FORGETS = 33  # since these metadata, of Kafka 4.4
DESCRIBE_CLUSTER = Api(
    60, 1, "operations:bool of:int8",
    f"{DELAY} {ERROR} of:int8 cluster:string controller:int32 "
    "brokers:[id:int32 host:string port:int32 rack:string?] operations:int32",
    flexible=True,
)  # fmt: skip


class Acl(NamedTuple):
    """In Kafka's own words, such as ``TOPIC``, ``orders``, ``LITERAL``, ``User:billing``, ``*`` and
    ``READ``. What is not allowed is denied."""

    kind: str
    name: str
    pattern: str
    principal: str
    host: str
    operation: str
    allows: bool


# By their numbers; the first is for what a later release may have.
KINDS = ("UNKNOWN", "ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN",
         "USER")  # fmt: skip
PATTERNS = ("UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED")
OPERATIONS = ("UNKNOWN", "ANY", "ALL", "READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE",
              "CLUSTER_ACTION", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE",
              "CREATE_TOKENS", "DESCRIBE_TOKENS", "TWO_PHASE_COMMIT")  # fmt: skip
_DESCRIBE_ACLS = Api(
    29, 1,
    "kind:int8 name:string? pattern:int8 principal:string? host:string? operation:int8 allows:int8",
    f"{DELAY} {ERROR} resources:[kind:int8 name:string pattern:int8 "
    "acls:[principal:string host:string operation:int8 allows:int8]]",
)  # fmt: skip


def describe_acls() -> bytes:
    return _DESCRIBE_ACLS.frame(_ANY, None, _ANY, None, None, _ANY, _ANY)


def acls(answer: bytes) -> list[Acl]:
    def word(words: Sequence[str], number: int) -> str:
        return words[number if number < len(words) else 0]

    return [
        Acl(word(KINDS, of["kind"]), of["name"], word(PATTERNS, of["pattern"]), item["principal"],
            item["host"], word(OPERATIONS, item["operation"]), item["allows"] == ALLOW)
        for of in _DESCRIBE_ACLS.read(answer)["resources"]
        for item in of["acls"]
    ]  # fmt: skip


HEARTBEAT = Api(12, 0, "group:string generation:int32 member:string", "result:int16")
HANDSHAKE = Api(17, 1, "mechanism:string", "result:int16 mechanisms:[string]")
AUTHENTICATE = Api(36, 1, "login:bytes", f"{ERROR} login:bytes lasts_ms:int64")
Slot = tuple[str, str]  # a user and the mechanism of one of its passwords


@dataclass(frozen=True)
class Salted:
    """What a broker keeps of a password. Whoever has it can log in, as with the password."""

    iterations: int
    salt: bytes = field(repr=False)
    password: bytes = field(repr=False)


_DESCRIBE_USERS = Api(
    50, 0, "users:[name:string]?",
    f"{DELAY} {ERROR} users:[name:string {ERROR} slots:[mechanism:int8 iterations:int32]]",
    flexible=True,
)  # fmt: skip
_ALTER_USERS = Api(
    51, 0,
    "gone:[name:string mechanism:int8] "
    "new:[name:string mechanism:int8 iterations:int32 salt:bytes password:bytes]",
    f"{DELAY} users:[name:string {ERROR}]", flexible=True,
)  # fmt: skip


def users(ask: Ask) -> set[Slot]:
    """Who can log in with a password."""
    return {
        (user["name"], _MECHANISMS.get(item["mechanism"], str(item["mechanism"])))
        for user in _DESCRIBE_USERS(ask, None)["users"]
        for item in user["slots"]
    }


def alter_users(ask: Ask, gone: Sequence[Slot], new: Mapping[Slot, Salted]) -> None:
    """Removes and sets passwords.

    :raises FrameError: when a user could not be changed.
    """
    numbers = {name: number for number, name in _MECHANISMS.items()}
    found = _ALTER_USERS(
        ask,
        [(name, numbers[mechanism]) for name, mechanism in gone],
        [(name, numbers[mechanism], item.iterations, item.salt, item.password)
         for (name, mechanism), item in new.items()],
    )  # fmt: skip
    for user in found["users"]:
        if problem := refusal(user, f" for user {user['name']}"):
            raise problem
