"""A lab's hosts, their addresses, and the paths of its files.

``.lab/NAME/lab.json`` stores the lab's `Plan`.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import asdict, dataclass, field, replace
from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from pathlib import Path
from typing import ClassVar

PROJECT = Path(__file__).resolve().parents[1]
INVENTORY = "inventories/lab.py"
DOMAIN = "lab.test"
NETWORK = "10.77.0"
PREFIX_LENGTH = 24
GATEWAY = f"{NETWORK}.1"  # the lab's own end of the bridge; nothing is routed beyond it
#: With ``--two-networks``: a subnet on which the hosts reach this machine, but not each other.
_PUBLIC_NETWORK = "10.78.0"
PUBLIC_GATEWAY = f"{_PUBLIC_NETWORK}.1"
#: With ``--ipv6``, this replaces `NETWORK`.
_IPV6_NETWORK = "fd77::"
USER, USER_ID = "deploy", 1000
ADMIN = "labadmin"
#: The applications that write and read the end-to-end encrypted topics.
WRITER, READER = "payments", "billing"
MAX_QUORUM, MAX_BROKERS, MAX_WORKERS, MAX_DATA_DISKS = 9, 50, 9, 4
#: The drivers: containers, and guests with their own kernel and disks.
NSPAWN, UML = "nspawn", "uml"
MAIN_GIB, DATA_GIB = 2.0, 1.5
_MEMORY_MIB = {"brokers": 1536, "zookeepers": 704, "controllers": 896, "connect": 1152}
_OTHER_SERVICE_MIB = 512
# Folders of `.lab` that all labs share.
IMAGES, ARCHIVES, BOXES = "image", "dist", "box"

#: The test runner numbers the jobs that run at the same time in this variable, from 0.
LANE = "STRONGBOX_LAB_LANE"
VAGRANT = "vagrant"  # the lab that lab.vagrant keeps


class LabError(Exception):
    """An error for the operator: one line, with the fix."""


def environment() -> dict[str, str]:
    """Return this process's environment, without settings that change pyinfra's output."""
    kept = {key: value for key, value in os.environ.items() if not key.startswith("PYINFRA_")}
    return kept | {"PYINFRA_PROGRESS": "off"}


def console_lines(console: Path) -> list[str]:
    """Return the non-empty lines of a host's console log, without terminal control codes."""
    try:
        text = console.read_text(errors="replace")
    except FileNotFoundError:
        return []
    text = re.sub(r"\x1b\[[0-9;?]*[A-Za-z]|[\x00-\x08\x0b-\x1f\x7f-\x9f]", "", text)
    return [line for line in map(str.strip, text.split("\n")) if line]


@contextmanager
def lock_folder(folder: Path, say: Callable[[str], None], mode: int = 0o755) -> Iterator[None]:
    """Create the folder and hold an exclusive lock on it.

    The lock is on the folder itself, so it leaves nothing behind and ends with the process.
    """
    while True:
        folder.mkdir(mode=mode, parents=True, exist_ok=True)
        handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            try:
                fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                say(f"waiting for another command that has locked {folder}")
                fcntl.flock(handle, fcntl.LOCK_EX)
            # Whoever had the lock may have removed the folder, and its lock with it.
            if folder.is_dir() and os.path.samestat(os.fstat(handle), folder.stat()):
                yield
                return
        finally:
            os.close(handle)


@dataclass(frozen=True)
class Host:
    """A host of the lab.

    :ivar role: its inventory group.
    :ivar number: counts within the role, from 1.
    :ivar shared_with: the further groups of a broker's host. It has the same number in each.
    """

    name: str
    role: str
    number: int
    address: str
    shared_with: tuple[str, ...] = field(default=(), kw_only=True)
    domain: ClassVar[str] = DOMAIN

    @property
    def groups(self) -> tuple[str, ...]:
        return (self.role, *self.shared_with)

    @property
    def memory_mib(self) -> int:
        """The host's memory as a guest."""
        return _MEMORY_MIB[self.role] + _OTHER_SERVICE_MIB * len(self.shared_with)

    @property
    def fqdn(self) -> str:
        return f"{self.name}.{self.domain}"

    @property
    def public_address(self) -> str:
        """Its further address in a lab with two networks. No name resolves to it."""
        return f"{_PUBLIC_NETWORK}.{self.address.rpartition('.')[2]}"

    def on_ipv6(self) -> Host:
        """Return the host with the IPv6 address that ends in the same digits as its IPv4 one."""
        return replace(self, address=_IPV6_NETWORK + self.address.rpartition(".")[2])

    def known_host(self, key: str) -> str:
        """Return the host's line for known_hosts, given its public SSH key."""
        kind, public, *_ = key.split()
        return f"{self.address},{self.fqdn},{self.name} {kind} {public}\n"


def etc_hosts(hosts: Iterable[Host]) -> str:
    """Return the /etc/hosts of these hosts."""
    lines = [f"{host.address} {host.fqdn} {host.name}\n" for host in hosts]
    return "127.0.0.1 localhost\n" + "".join(lines)


def plan_hosts(
    zookeepers: int,
    brokers: int,
    network: str = NETWORK,
    controllers: int = 0,
    workers: int = 0,
    shared_zookeepers: int = 0,
    shared_controllers: int = 0,
    shared_workers: int = 0,
) -> list[Host]:
    """Return the hosts of a lab of that size. A host's address does not depend on the size.

    :param shared_zookeepers: that many brokers also run the ZooKeeper server with their number,
        unless it has a dedicated host. Likewise `shared_controllers` and `shared_workers`.
    :raises LabError: if the size is not supported.
    """
    shared = {
        "zookeepers": range(zookeepers + 1, shared_zookeepers + 1),
        "controllers": range(controllers + 1, shared_controllers + 1),
    }
    quorum = zookeepers + controllers + sum(map(len, shared.values()))
    shared["connect"] = range(workers + 1, shared_workers + 1)
    if (
        not 1 <= quorum <= MAX_QUORUM
        or not 0 <= brokers <= MAX_BROKERS
        or not 0 <= workers <= MAX_WORKERS
    ):
        raise LabError(
            f"a lab has 1 to {MAX_QUORUM} ZooKeeper servers or controllers, 0 to "
            f"{MAX_BROKERS} brokers and 0 to {MAX_WORKERS} workers"
        )
    if (most := max(shared_zookeepers, shared_controllers, shared_workers)) > brokers:
        raise LabError(f"{most} shared hosts need as many brokers: add --brokers {most}")

    def shared_with(role: str, number: int) -> tuple[str, ...]:
        return tuple(it for it in shared if role == "brokers" and number in shared[it])

    return [
        Host(
            f"{short}{number}", role, number, f"{network}.{base + number}",
            shared_with=shared_with(role, number),
        )
        for short, role, base, count in (
            ("zk", "zookeepers", 10, zookeepers),
            ("controller", "controllers", 20, controllers),
            ("kafka", "brokers", 100, brokers),
            ("connect", "connect", 30, workers),
        )
        for number in range(1, count + 1)
    ]  # fmt: skip


def volumes(host: Host, data_disks: int) -> list[str]:
    """Return the names of the host's disks. Only brokers get data disks."""
    count = data_disks if host.role == "brokers" else 0
    return ["main", *(f"data{number}" for number in range(1, count + 1))]


@dataclass(frozen=True)
class Disk:
    """A host's disk other than its boot disk."""

    name: str
    gib: float
    #: The disk's whole content on this machine.
    image: Path

    @property
    def serial(self) -> str:
        return f"lab-{self.name}"

    @property
    def link(self) -> str:
        """The disk's stable name on the host."""
        return f"/dev/disk/by-id/{self.serial}"


@dataclass(frozen=True)
class Plan:
    """A lab's configuration, as stored in lab.json."""

    driver: str
    data_disks: int
    hosts: list[Host]
    #: The first boot's duration relative to an idle machine; None before that boot.
    pace: float | None = None
    #: The Debian release of new hosts.
    debian: str = "12"
    #: Whether the hosts have the configuration of `lab.corporate`.
    corporate: bool = False
    #: Whether each host also has its `Host.public_address`.
    two_networks: bool = False
    #: Whether the lab's network has only IPv6 addresses.
    ipv6: bool = False

    @property
    def has_zookeeper(self) -> bool:
        """Whether the lab needs Kafka 3.9. Without ZooKeeper it runs the default release."""
        groups = {group for host in self.hosts for group in host.groups}
        return "zookeepers" in groups or "controllers" not in groups


class _LabPath:
    """A path in a lab's folder."""

    def __init__(self, name: str) -> None:
        self.name = name

    def __get__(self, lab: Lab, _: type[Lab]) -> Path:
        return lab.folder / self.name


@dataclass(frozen=True)
class Lab:
    """A named lab. Several can run side by side, also from different clones."""

    name: str
    root: Path = PROJECT / ".lab"

    key = _LabPath("id_ed25519")
    known_hosts = _LabPath("known_hosts")
    passphrase = _LabPath("ca-passphrase")
    #: The age identity that unwraps the volumes' keys.
    identity = _LabPath("custody-identity")
    #: Wrapped recovery keys and sealed header backups.
    records = _LabPath("custody")
    ca_dir = _LabPath("ca")
    clients = _LabPath("clients")
    etc_hosts = _LabPath("hosts")
    #: Removed with the lab: audit.chain would compare a new lab's logs with an old one's reports.
    evidence = _LabPath("evidence")
    #: The settings of the key rotation policy, as JSON. Labs of tests have none.
    key_policy = _LabPath("key-policy.json")

    def __post_init__(self) -> None:
        if not re.fullmatch(r"[a-z][a-z0-9]{0,7}", self.name):
            raise LabError(f"lab name {self.name!r}: 1 to 8 of a-z and 0-9, a letter first")
        if self.name in (IMAGES, ARCHIVES, BOXES):
            raise LabError(f"lab name {self.name!r} is taken: all labs share that folder")

    @property
    def folder(self) -> Path:
        return self.root / self.name

    @property
    def images(self) -> Path:
        return self.root / IMAGES

    @property
    def archives(self) -> Path:
        """The folder of downloads: Kafka and the guests' kernel."""
        return self.root / ARCHIVES

    @property
    def boxes(self) -> Path:
        return self.root / BOXES

    @property
    def namespace(self) -> str:
        """The name of its network namespace, which is also the suffix of its machine names."""
        digest = hashlib.sha256(str(self.root.parent).encode()).hexdigest()[:6]
        return f"sb-{self.name}-{digest}"

    @property
    def recipient(self) -> str:
        """The age recipient of the volumes' keys; empty until the identity is created."""
        try:
            first = self.identity.read_text().splitlines()[0]
        except FileNotFoundError, IndexError:
            return ""
        return first.removeprefix("# public key: ")

    def machine(self, host: str) -> str:
        """Return a host's name among the containers and control groups of all labs."""
        return f"{host}-{self.namespace}"

    def host_folder(self, host: str) -> Path:
        return self.folder / "hosts.d" / host

    def host_key(self, host: str) -> Path:
        """Return the file with the host's private SSH key."""
        return self.host_folder(host) / "keys" / "ssh_host_ed25519_key"

    def plan(self) -> Plan | None:
        """Return the lab's configuration; None if it is not up.

        :raises LabError: if lab.json is invalid.
        """
        file = self.folder / "lab.json"
        try:
            kept = json.loads(file.read_text())
            loaded = (Host(**item) for item in kept.pop("hosts"))
            hosts = [replace(host, shared_with=tuple(host.shared_with)) for host in loaded]
            return Plan(**kept, hosts=hosts)
        except FileNotFoundError:
            return None
        except ValueError, TypeError, AttributeError, KeyError:
            raise LabError(
                f"{file} is not readable as a lab's state: 'python -m lab down' removes the lab"
            ) from None

    @property
    def pace(self) -> float:
        """The factor for timeouts: 1 on an idle machine, and never less."""
        plan = self.plan()
        return plan.pace or 1.0 if plan else 1.0

    @property
    def is_corporate(self) -> bool:
        plan = self.plan()
        return bool(plan and plan.corporate)

    @property
    def has_two_networks(self) -> bool:
        plan = self.plan()
        return bool(plan and plan.two_networks)

    @property
    def has_ipv6(self) -> bool:
        plan = self.plan()
        return bool(plan and plan.ipv6)

    @property
    def gateway(self) -> IPv4Interface | IPv6Interface:
        """This machine's address on the bridge, with the lab's subnet."""
        ipv4, ipv6 = f"{GATEWAY}/{PREFIX_LENGTH}", f"{_IPV6_NETWORK}1/64"
        return ip_interface(ipv6 if self.has_ipv6 else ipv4)

    @property
    def has_zookeeper(self) -> bool:
        plan = self.plan()
        return not plan or plan.has_zookeeper

    @property
    def release(self) -> str:
        """The version of Kafka that the lab's inventory declares."""
        return "3.9.2" if self.has_zookeeper else "4.4.0"

    @property
    def replicas(self) -> int:
        """The replication factor of the lab's topics."""
        return min(3, sum(host.role == "brokers" for host in self.hosts()))

    def list_reports(self) -> list[Path]:
        """Return the folders of the lab's compliance reports, the newest last."""
        return sorted(file.parent for file in self.evidence.glob("lab/[!.]*/report.json"))

    def hosts(self) -> list[Host]:
        """Return the lab's hosts; none if it is not up."""
        plan = self.plan()
        return plan.hosts if plan else []

    def disks(self, host: Host) -> list[Disk]:
        """The host's disks, ``main`` first; none in a lab whose hosts are containers."""
        plan = self.plan()
        if plan is None or plan.driver != UML:
            return []
        folder = self.host_folder(host.name) / "disks"
        return [
            Disk(name, MAIN_GIB if name == "main" else DATA_GIB, folder / f"{name}.img")
            for name in volumes(host, plan.data_disks)
        ]

    def leftovers(self) -> list[Host]:
        """Return every host that has a folder, even if lab.json does not list it."""
        folder = self.folder / "hosts.d"
        names = sorted(item.name for item in folder.iterdir()) if folder.is_dir() else []
        return [Host(name, "", 0, "") for name in names]

    def write_plan(self, plan: Plan) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        self.etc_hosts.write_text(etc_hosts(plan.hosts))
        temporary = self.folder / "lab.json.new"
        temporary.write_text(json.dumps(asdict(plan), indent=1) + "\n")
        temporary.replace(self.folder / "lab.json")

    def host(self, name: str) -> Host:
        """The host by its short or its full name."""
        hosts = self.hosts()
        for host in hosts:
            if name in (host.name, host.fqdn):
                return host
        if not hosts:
            raise self.not_up()
        raise LabError(f"lab {self.name!r} has no host {name!r}; 'python -m lab info' lists them")

    def disk(self, host: Host, name: str) -> Disk:
        """The host's disk of that name."""
        disks = {disk.name: disk for disk in self.disks(host)}
        if name not in disks:
            has = ", ".join(disks) or "none: its lab has driver nspawn"
            raise LabError(f"{host.name} has no disk {name!r}, it has {has}")
        return disks[name]

    def not_up(self) -> LabError:
        return LabError(
            f"lab {self.name!r} is not up: start it with 'python -m lab up' or 'make lab'"
        )

    def lock(self, say: Callable[[str], None]) -> AbstractContextManager[None]:
        """Lock the lab against changes by other processes, creating its folder."""
        return lock_folder(self.folder, say, mode=0o700)


def current() -> Lab:
    """The lab that the environment names (STRONGBOX_LAB), ``lab`` otherwise."""
    name = os.environ.get("STRONGBOX_LAB") or "lab"
    if name == VAGRANT:
        raise LabError(f"lab name {name!r} is taken: the Vagrant machines use it")
    return Lab(name)
