"""Collects a host's state for a verification. Changes nothing and returns no secret."""

from __future__ import annotations

import grp
import os
import pwd
import re
import shlex
import stat
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import fields, replace
from functools import partial
from pathlib import Path
from typing import TypeVar

from strongbox.engine.host.path_probes import (
    has_posix_acl,
    lookup_user_or_group_name,
    open_nofollow,
    probe_paths,
    read_path_state,
)
from strongbox.engine.host.probe_helpers import command_stdout
from strongbox.engine.host.root_encryption import is_root_encrypted
from strongbox.protocol.connection import make_tls_client_context, open_transport
from strongbox.protocol.kafka_api import (
    OF_TOPIC,
    fetch_topic_configs,
    metadata_request,
    parse_metadata,
)
from strongbox.protocol.polling import poll
from strongbox.protocol.zookeeper_api import (
    END_OF_SESSION,
    ZOOKEEPER_SESSION,
    parse_znode_acl,
    parse_znode_children,
    znode_acl_request,
    znode_children_request,
)
from strongbox.services.host.service_state import (
    RELOAD_S,
    RENEWED,
    compute_keystores_digest,
    read_runtime_file,
    read_startup_digests,
    read_unit_properties,
)
from strongbox.workflows.verify.host.host_state import (
    Anomalies,
    BrokerQuery,
    GuardResult,
    HostState,
    HostStateQuery,
    Memberships,
    OpenSocket,
    ProcessState,
    ProcessStatus,
    SoftwareState,
    SoftwareVersions,
    TreeRule,
    TreeScan,
    UnitProperties,
    Unreadable,
    ZnodeAcls,
    ZnodeQuery,
)
from strongbox.workflows.verify.host.jar_listing import list_jars

Value = TypeVar("Value")

_SERVICE_TIMEOUT_S = 20.0  # allows for a busy service
_MAX_EXAMPLES = 20  # paths listed for each kind of anomaly; all are counted
_LISTEN, _UNCONNECTED = "0A", "07"
# Their units give them a service's group, but hide its keys: see the check `service.isolation`.
_SIDECARS = ("host-audit", "host-metrics")


def read_or_explain(look: Callable[[], Value]) -> Value | Unreadable:
    """Return the result of `look()`, or why it raised an exception."""
    try:
        return look()
    except Exception as error:
        # One unreadable value must not hide the others.
        return Unreadable(f"{type(error).__name__}: {error}")


def walk_with_stat(root: str) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the path and lstat of a folder and everything below it, skipping entries that
    vanish.
    """
    yield root, os.lstat(root)
    folders = [root]
    while folders:
        try:
            with os.scandir(folders.pop()) as entries:
                for entry in entries:
                    try:
                        info = entry.stat(follow_symlinks=False)
                    except FileNotFoundError:
                        continue
                    yield entry.path, info
                    if stat.S_ISDIR(info.st_mode):
                        folders.append(entry.path)
        except FileNotFoundError:
            continue


def scan_folder_tree(root: str, rules: dict[str, TreeRule], declared: set[str]) -> TreeScan:
    """Return the number of paths in a folder tree, and those that break its rules, by anomaly.

    :param rules: by folder.
    :param declared: paths to skip, as they are compared with their own declaration.
    """
    anomalies: dict[str, list[str]] = {}
    users = {
        folder: {pwd.getpwnam(name).pw_uid for name in rules[folder].users} for folder in rules
    }
    groups = {
        folder: {grp.getgrnam(name).gr_gid for name in rules[folder].groups} for folder in rules
    }
    count = 0
    for path, info in walk_with_stat(root):
        if path in declared:
            continue
        count += 1
        mode = info.st_mode
        # Use the path's own rule, or else that of its nearest ancestor.
        nearest = path
        while nearest not in rules:
            nearest = nearest.rpartition("/")[0]
        allowed_types = [stat.S_ISREG, stat.S_ISDIR, stat.S_ISLNK]
        allowed_types += [stat.S_ISFIFO] if rules[nearest].pipes else []
        kinds = {
            "link": stat.S_ISLNK(mode),
            "special": not any(is_kind(mode) for is_kind in allowed_types),
            "setid": bool(mode & 0o7000) and not stat.S_ISLNK(mode),
            "open": bool(mode & rules[nearest].closed) and not stat.S_ISLNK(mode),
            "foreign": info.st_uid not in users[nearest] or info.st_gid not in groups[nearest],
            "acl": has_posix_acl(path),
            "dump": path.endswith(("/heap-dump", ".hprof")),
        }
        for kind, applies in kinds.items():
            if applies:
                anomalies.setdefault(kind, []).append(path)
    summaries = {
        kind: Anomalies(len(it), sorted(it)[:_MAX_EXAMPLES]) for kind, it in anomalies.items()
    }
    return TreeScan(count, summaries)


def _read_checksums(folder: str, record: str) -> dict[str, tuple[str, str]]:
    """Return each software file's ctime and SHA-256 as recorded at installation, by path."""
    with open_nofollow(record) as file:
        lines = [line.split(None, 2) for line in file.read().decode().splitlines()]
    return {f"{folder}/{name.removeprefix('./')}": (ctime, digest) for ctime, digest, name in lines}


def _format_ctime(info: os.stat_result) -> str:
    seconds, rest = divmod(info.st_ctime_ns, 10**9)
    return f"{seconds}.{rest:09}0"


def compare_software(folder: str, record: str, digests: dict[str, str]) -> SoftwareState:
    """Return the software files that differ from the checksums recorded at installation.

    A ctime cannot be forged, so only files whose ctime has changed are read.

    :param digests: receives the SHA-256 of each recorded regular file, by path.
    """
    try:
        recorded = _read_checksums(folder, record)
    except FileNotFoundError:
        return SoftwareState(recorded=False, changed=[])
    current = {
        path: item for path, item in walk_with_stat(folder) if not stat.S_ISDIR(item.st_mode)
    }
    changed = recorded.keys() ^ current.keys()
    for path in recorded.keys() & current.keys():
        ctime, expected = recorded[path]
        is_untouched = ctime == _format_ctime(current[path])
        digest = expected if is_untouched else read_path_state(path).sha256
        if digest != expected:
            changed.add(path)
        if stat.S_ISREG(current[path].st_mode):
            digests[path] = digest
    return SoftwareState(recorded=True, changed=sorted(changed)[:_MAX_EXAMPLES])


def inspect_account(name: str) -> Memberships:
    """Return the other members of a service account's group, and the account's other groups."""
    account = pwd.getpwnam(name)
    groups = [item for item in grp.getgrall() if item.gr_gid == account.pw_gid]
    listed = {member for item in groups for member in item.gr_mem}
    primary = {item.pw_name for item in pwd.getpwall() if item.pw_gid == account.pw_gid}
    others = {
        lookup_user_or_group_name(grp.getgrgid, number)
        for number in os.getgrouplist(name, account.pw_gid)
    }
    own = lookup_user_or_group_name(grp.getgrgid, account.pw_gid)
    return Memberships(sorted((listed | primary) - {name}), sorted(others - {own}))


def _inspect_account_and_processes(name: str) -> Memberships:
    """Add the processes that have a service's group. They keep it when their user leaves it."""
    listed, group = inspect_account(name), str(pwd.getpwnam(name).pw_gid)
    holders: dict[str, str] = {}
    for proc in Path("/proc").glob("[0-9]*"):
        with suppress(FileNotFoundError, ProcessLookupError):
            lines = (proc / "status").read_text(errors="replace").split("\n")
            status = {key: text.split() for key, _, text in (it.partition(":") for it in lines)}
            # A container numbers its groups itself.
            if group in status["Gid"] + status["Groups"] and len(status.get("NSpid", ())) < 2:
                user = lookup_user_or_group_name(pwd.getpwuid, int(status["Uid"][1]))
                holders.setdefault(user, f"the running process {proc.name} of {user}")
    others = sorted(holders.keys() - {"root", name, *_SIDECARS, *listed.members})
    return replace(listed, members=[*listed.members, *(holders[user] for user in others)])


def explain_unloaded_keystores(unit: str, paths: list[str], wait_s: float = 0) -> list[str]:
    """Return why a service has not loaded the current keystore and truststore files; empty if it
    reports within *wait_s* that it has.
    """
    if not paths:
        return []
    for _attempt in poll(wait_s, 0.5):
        status, digest = read_runtime_file(unit, "stores"), compute_keystores_digest(paths)
        if f"{RENEWED} {digest}\n" in status:
            return []
        if not status or f"refused {digest} " in status:
            break
    reasons = re.findall(r"^refused [0-9a-f]{64} ([ -~]{1,300})", status, re.MULTILINE)
    return reasons or ["the process gives no reason: see `strongbox help certificate-rotation`"]


def _mask_undeclared_argument(argument: str, declared: list[str]) -> str:
    """Return a process's command-line argument in full if it is an expected one; otherwise only its
    option name, as the value may be a secret.
    """
    if argument in declared:
        return argument
    name = re.match(r"-(XX:[+-]?)?[\w.-]*:?", argument)
    return name[0] if name else ""


def inspect_process(pid: int, roots: list[str], declared: list[str]) -> ProcessState:
    """Return a process's arguments, environment names, privileges, limits and sandbox state.

    Values of environment variables and of undeclared arguments are omitted.
    """
    proc = Path(f"/proc/{pid}")
    status = dict(line.partition(":")[::2] for line in (proc / "status").read_text().splitlines())
    arguments = (proc / "cmdline").read_bytes().decode(errors="replace").split("\0")[:-1]
    environment = (proc / "environ").read_bytes().split(b"\0")
    limits = (proc / "limits").read_text()
    core = re.search(r"^Max core file size +(\S+) +(\S+)", limits, re.MULTILINE)
    lines = map(str.split, (proc / "mountinfo").read_text().splitlines())
    mounts = {line[4]: line[5].split(",") for line in lines}  # the last mount on a path wins
    names = {item.split(b"=")[0].decode(errors="replace") for item in environment}
    return ProcessState(
        arguments=[_mask_undeclared_argument(item, declared) for item in arguments],
        environment=sorted(names - {""}),
        user=lookup_user_or_group_name(pwd.getpwuid, int(status["Uid"].split()[1])),
        groups=sorted(
            lookup_user_or_group_name(grp.getgrgid, int(number))
            for number in set(status["Groups"].split()) - set(status["Gid"].split())
        ),
        status=ProcessStatus(*(status.get(it.name, "").strip() for it in fields(ProcessStatus))),
        core=list(core.groups()) if core else [],
        root_read_only="ro" in mounts.get("/", []),
        private_tmp=not (proc / "root/tmp").samefile("/tmp"),  # noqa: S108
        written=sorted(find_files_written_outside_roots(proc, roots))[:_MAX_EXAMPLES],
        on_other_devices=sorted(_find_paths_on_other_devices(proc, roots))[:_MAX_EXAMPLES],
    )


def _find_paths_on_other_devices(proc: Path, roots: list[str]) -> set[str]:
    """Return what a process has in `roots` that is not on the devices which the start guard tests.

    The guard sees the host's mounts. The process has its own, and keeps its open files whatever is
    mounted later. All device numbers come from stat, as mountinfo may have others.
    """
    guarded = set()
    for root in roots:
        with suppress(FileNotFoundError):  # the guard reports it
            guarded.add(Path(root).stat().st_dev)
    # Each path as the process names it, with a path that leads there from this process.
    routes = [(path, Path(f"{proc}/root{path}")) for path in (*roots, *_list_mount_points(proc))]
    for link in (proc / "fd").iterdir():
        with suppress(FileNotFoundError):
            routes.append((str(link.readlink()), link))
    prefixes, paths = tuple(f"{root}/" for root in roots), set()
    for path, route in routes:
        if not f"{path}/".startswith(prefixes):
            continue
        with suppress(FileNotFoundError):
            device = route.stat().st_dev
            # The number of a closed file may have been given to a socket meanwhile.
            is_same_file = route.parent != proc / "fd" or str(route.readlink()) == path
            if device not in guarded and is_same_file:
                paths.add(path)
    return paths


def _list_mount_points(proc: Path) -> list[str]:
    """Return a process's mount points, except those that systemd's InaccessiblePaths covers."""
    lines = (proc / "mountinfo").read_bytes().splitlines()
    return [
        os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda it: bytes([int(it[1], 8)]), line.split()[4]))
        for line in lines
        if not line.split()[3].endswith(b"/inaccessible/dir")
    ]


def find_files_written_outside_roots(proc: Path, roots: list[str]) -> set[str]:
    """Return the regular files outside `roots` that the process has open for writing."""
    paths = set()
    for link in (proc / "fd").iterdir():
        try:
            target = str(link.readlink())
            if not target.startswith("/") or target.startswith(tuple(f"{r}/" for r in roots)):
                continue
            if target.startswith(("/proc/", "/sys/")) or not stat.S_ISREG(link.stat().st_mode):
                continue
            flags = re.search(r"^flags:\s*(\d+)", (proc / "fdinfo" / link.name).read_text(), re.M)
        except FileNotFoundError:
            continue
        if flags and int(flags[1], 8) & os.O_ACCMODE != os.O_RDONLY:
            paths.add(target)
    return paths


def _parse_proc_net_address(text: str) -> tuple[str, int]:
    """Return IP address and port from a /proc/net field, which has 32-bit words in host
    byte order.
    """
    import socket

    address, port = text.split(":")
    words = [bytes.fromhex(address[at : at + 8]) for at in range(0, len(address), 8)]
    packed = b"".join(word[::-1] if sys.byteorder == "little" else word for word in words)
    family = socket.AF_INET if len(packed) == 4 else socket.AF_INET6
    return socket.inet_ntop(family, packed), int(port, 16)


def list_open_sockets() -> list[OpenSocket]:
    """Return all listening TCP sockets and unconnected UDP sockets, with their owners."""
    listening = []
    for protocol, state in (("tcp", _LISTEN), ("udp", _UNCONNECTED)):
        for suffix in ("", "6"):
            table = Path(f"/proc/net/{protocol}{suffix}")
            if not table.exists():
                continue
            for line in table.read_text().splitlines()[1:]:
                columns = line.split()
                if columns[3] == state:
                    address, port = _parse_proc_net_address(columns[1])
                    user = lookup_user_or_group_name(pwd.getpwuid, int(columns[7]))
                    listening.append(OpenSocket(protocol, address, port, user))
    return listening


def run_start_guard(script: str, folders: list[str]) -> GuardResult:
    """Run the service's pre-start script, which tests that folders are on declared, encrypted
    volumes.
    """
    result = subprocess.run(
        ["sh", "-c", script, "guard", *folders],
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
    )
    return GuardResult(result.returncode, result.stderr.strip())


def detect_versions(java: str, software: str) -> SoftwareVersions:
    """Return the versions of the distribution, kernel, Java, Kafka and ZooKeeper."""
    names = re.findall(r"^PRETTY_NAME=(.*)$", Path("/etc/os-release").read_text(), re.MULTILINE)
    by_software = {"system": shlex.split(names[-1])[0], "kernel": os.uname().release}
    release = Path(java).resolve().parents[1] / "release"
    if release.exists():
        match = re.search(r'^JAVA_VERSION="([^"]+)"', release.read_text(), re.MULTILINE)
        by_software["java"] = match[1] if match else ""
    for jar in Path(f"{software}/libs").iterdir():
        match = re.fullmatch(r"(kafka_[\d.]+|zookeeper)-(\d[\d.]*)\.jar", jar.name)
        if match:
            by_software[match[1].split("_")[0]] = match[2]
    return SoftwareVersions(**by_software)


def _detect_running_versions(pid: int, software: str) -> SoftwareVersions:
    """Return the versions that a process runs, which differ from the installed ones until it is
    restarted. That of a Java which was replaced in place is unknown.
    """
    releases = Path(software).resolve().parent
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            if (jar := link.readlink()).match(f"{releases}/*/libs/*.jar"):
                software = str(jar.parents[1])
                break
    java = str(Path(f"/proc/{pid}/exe").readlink())
    versions = detect_versions(java, software)
    return replace(versions, java=None) if java.endswith(" (deleted)") else versions


def exchange_broker_frames(asked: BrokerQuery) -> list[bytes]:
    """Send Kafka requests to a broker and return its responses."""
    tls_context = make_tls_client_context(asked.keystore, asked.password)
    with open_transport(asked.name, asked.port, tls_context, _SERVICE_TIMEOUT_S) as send:
        return [send(frame) for frame in asked.frames]


def read_topic_overrides(asked: BrokerQuery) -> list[tuple[str, str | None]]:
    """Return each topic that overrides the property ``topic_property``, with its value."""
    tls_context = make_tls_client_context(asked.keystore, asked.password)
    with open_transport(asked.name, asked.port, tls_context, _SERVICE_TIMEOUT_S) as send:
        topics = sorted(
            {item.topic for item in parse_metadata(send(metadata_request())).partitions}
        )
        configs = fetch_topic_configs(send, topics, setting=asked.topic_property)
    return [
        (topic, item.value)
        for topic, entries in configs.items()
        for item in entries
        if item.source == OF_TOPIC
    ]


def collect_znode_acls(asked: ZnodeQuery) -> ZnodeAcls:
    """Return the ACLs of the requested znodes."""
    acls: dict[str, list[tuple[int, str, str]]] = {}
    todo = [(path, False) for path in asked.nodes] + [(path, True) for path in asked.trees]
    tls_context = make_tls_client_context(asked.keystore, asked.password)
    with open_transport(asked.name, asked.port, tls_context, _SERVICE_TIMEOUT_S) as send:
        send(ZOOKEEPER_SESSION)
        while todo and len(acls) < asked.most:
            path, with_children = todo.pop(0)
            granted = parse_znode_acl(send(znode_acl_request(path)))
            if granted is None:
                continue
            # Omit the ID of a digest ACL: it contains a password hash.
            acls[path] = [
                (item.permissions, item.scheme, "" if item.scheme == "digest" else item.id)
                for item in granted
            ]
            if with_children:
                names = parse_znode_children(send(znode_children_request(path)))
                todo[:0] = [(f"{path}/{name}", True) for name in names]
        send(END_OF_SESSION)
    return ZnodeAcls(acls, more=bool(todo))


def _inspect_unit(unit: str) -> UnitProperties:
    names = [item.name for item in fields(UnitProperties)]
    properties = read_unit_properties(unit, *names)
    return UnitProperties(*(properties[name] for name in names))


def _inspect_other_unit(unit: str) -> UnitProperties:
    """Return the properties of a unit of any type. A timer or socket has no ``MainPID``."""
    names = [item.name for item in fields(UnitProperties)]
    output = command_stdout("systemctl", "show", "-p", ",".join(names), unit)
    properties = dict(line.partition("=")[::2] for line in output.splitlines())
    return UnitProperties(*(properties.get(name, "") for name in names))


def _scan_folder_trees(query: HostStateQuery) -> dict[str, TreeScan | Unreadable]:
    # A nested folder is scanned with its ancestor, which applies the nested folder's rule.
    return {
        top: read_or_explain(partial(scan_folder_tree, top, query.trees, set(query.paths)))
        for top in query.trees
        if not top.startswith(tuple(f"{other}/" for other in query.trees)) and Path(top).is_dir()
    }


def inspect_host(query: HostStateQuery) -> HostState:
    """Return the state of the host's service, process, files and sockets that the checks need."""
    read, kafka, zookeeper = read_or_explain, query.kafka, query.zookeeper
    unit = read(lambda: _inspect_unit(query.unit))
    pid = 0 if isinstance(unit, Unreadable) else int(unit.MainPID or 0)
    digests: dict[str, str] = {}
    installed = {
        folder: read(partial(compare_software, folder, record, digests))
        for folder, record in query.installed.items()
    }
    software = [query.software, *query.installed]
    return HostState(
        paths=read(lambda: probe_paths(query.paths)),
        below=read(lambda: _scan_folder_trees(query)),
        installed=installed,
        account=read(lambda: _inspect_account_and_processes(query.user)),
        unit=unit,
        started_with=read(lambda: [*read_startup_digests(query.unit).items()]),
        unused_stores=read(lambda: explain_unloaded_keystores(query.unit, query.stores, RELOAD_S)),
        process=read(lambda: inspect_process(pid, query.roots, query.command)) if pid else None,
        sockets=read(list_open_sockets),
        versions=read(
            lambda: (
                _detect_running_versions(pid, query.software)
                if pid
                else detect_versions(query.java, query.software)
            )
        ),
        topic_overrides=(
            read(lambda: read_topic_overrides(kafka)) if kafka and kafka.topic_property else []
        ),
        kafka=read(lambda: exchange_broker_frames(kafka)) if kafka else None,
        zookeeper=read(lambda: collect_znode_acls(zookeeper)) if zookeeper else None,
        guard=read(lambda: run_start_guard(query.guard, query.folders)) if query.guard else None,
        jars=read(lambda: list_jars(software, digests)) if query.with_jars else None,
        is_root_encrypted=read(is_root_encrypted),
        other_units={name: read(partial(_inspect_other_unit, name)) for name in query.other_units},
    )
