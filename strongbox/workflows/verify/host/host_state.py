"""The argument and the result of `collect_state.inspect_host`."""

from __future__ import annotations

from dataclasses import dataclass, field

from strongbox.engine.file_plan import PathState


@dataclass(frozen=True)
class TreeRule:
    """What a folder tree may contain.

    :param users: the allowed owners; ``groups`` likewise.
    :param closed: the forbidden mode bits.
    """

    users: list[str]
    groups: list[str]
    closed: int
    pipes: bool = False


@dataclass(frozen=True)
class ServiceEndpoint:
    """A server's address, with the paths of the keystore to present and of its password file."""

    name: str
    port: int
    keystore: str
    password: str


@dataclass(frozen=True)
class BrokerQuery(ServiceEndpoint):
    """Kafka requests for a broker, and a topic property whose overrides to list, if any."""

    frames: list[bytes]
    topic_property: str = ""


@dataclass(frozen=True)
class ZnodeQuery(ServiceEndpoint):
    """The znodes whose ACLs to read: *nodes* alone and *trees* recursively, *most* in all."""

    nodes: list[str]
    trees: list[str]
    most: int


@dataclass(frozen=True)
class HostStateQuery:
    """What to inspect on a host. See `workflows.verify.model.ExpectedHost` for most fields.

    :param paths: the files and folders that strongbox manages.
    :param installed: the path of each software folder's list of checksums.
    """

    unit: str
    user: str
    java: str
    software: str
    roots: list[str]
    folders: list[str]
    guard: str
    command: list[str]
    stores: list[str]
    paths: list[str]
    trees: dict[str, TreeRule]
    installed: dict[str, str]
    kafka: BrokerQuery | None
    zookeeper: ZnodeQuery | None
    with_jars: bool = True
    other_units: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Unreadable:
    """Stands for a value that could not be read, which is not the same as an absent one."""

    error: str


@dataclass(frozen=True)
class Anomalies:
    """The number of paths with one kind of anomaly, and the first of them."""

    count: int
    paths: list[str]


@dataclass(frozen=True)
class TreeScan:
    """The number of paths in a folder tree, and those that break its rules, by kind of anomaly."""

    count: int
    anomalies: dict[str, Anomalies]


@dataclass(frozen=True)
class SoftwareState:
    """Whether a software folder's checksums were recorded, and the first files that differ."""

    recorded: bool
    changed: list[str]


@dataclass(frozen=True)
class Memberships:
    """The other members of a service account's group, and the account's other groups."""

    members: list[str]
    groups: list[str]


@dataclass(frozen=True)
class UnitProperties:
    """A unit's properties, named as by ``systemctl show``."""

    ActiveState: str
    UnitFileState: str
    MainPID: str
    NeedDaemonReload: str
    DropInPaths: str
    FragmentPath: str


@dataclass(frozen=True)
class ProcessStatus:
    """A process's privileges and umask, named as in /proc/PID/status."""

    CapEff: str
    CapBnd: str
    NoNewPrivs: str
    Umask: str


@dataclass(frozen=True)
class ProcessState:
    """A running process, without the values of its environment and of undeclared arguments.

    :param core: the soft and the hard limit on core dumps.
    :param written: files outside the service's folders that it has open for writing.
    :param on_other_devices: its folders, and the mounts and open files in them, that are on none
        of the devices which those folders have outside its mount namespace.
    """

    arguments: list[str]
    environment: list[str]
    user: str
    groups: list[str]
    status: ProcessStatus
    core: list[str]
    root_read_only: bool
    private_tmp: bool
    written: list[str]
    on_other_devices: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class OpenSocket:
    protocol: str
    address: str
    port: int
    user: str


@dataclass(frozen=True)
class GuardResult:
    """The exit status and the error output of the start guard."""

    status: int
    message: str


@dataclass(frozen=True)
class SoftwareVersions:
    """The versions of a host's distribution and software; None for what was not found."""

    system: str
    kernel: str
    java: str | None = None
    kafka: str | None = None
    zookeeper: str | None = None

    def by_software(self) -> dict[str, str]:
        return {name: version for name, version in vars(self).items() if version is not None}


@dataclass(frozen=True)
class Jar:
    """A jar, with the Maven group, artifact and version of each library that it says it holds."""

    path: str
    sha256: str
    artifacts: list[tuple[str, str, str]]


@dataclass(frozen=True)
class ZnodeAcls:
    """Each znode's ACL entries: permissions, scheme and ID. *more* if the limit was reached."""

    acls: dict[str, list[tuple[int, str, str]]]
    more: bool


@dataclass(frozen=True)
class HostState:
    """The state of a host's service, process, files and sockets that the checks need.

    :param below: the scan of each folder tree that exists and is not within another.
    :param started_with: the name and digest of each configuration that the process has loaded.
    :param unused_stores: why the process has not loaded the current keystores.
    :param process: None if the service does not run.
    :param kafka: the broker's or controller's responses. Like the fields after it, None unless it
        was requested.
    :param is_root_encrypted: None if the root file system is on no block device.
    :param other_units: the requested units beside the service's, by their full names.
    """

    paths: dict[str, PathState] | Unreadable
    below: dict[str, TreeScan | Unreadable] | Unreadable
    installed: dict[str, SoftwareState | Unreadable] | Unreadable
    account: Memberships | Unreadable
    unit: UnitProperties | Unreadable
    started_with: list[tuple[str, str]] | Unreadable
    unused_stores: list[str] | Unreadable
    process: ProcessState | Unreadable | None
    sockets: list[OpenSocket] | Unreadable
    versions: SoftwareVersions | Unreadable
    topic_overrides: list[tuple[str, str | None]] | Unreadable
    kafka: list[bytes] | Unreadable | None
    zookeeper: ZnodeAcls | Unreadable | None
    guard: GuardResult | Unreadable | None
    jars: list[Jar] | Unreadable | None = None
    is_root_encrypted: bool | Unreadable | None = None
    other_units: dict[str, UnitProperties | Unreadable] | Unreadable = field(default_factory=dict)
