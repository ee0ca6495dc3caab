"""The lab's network: a namespace with one bridge and no route out."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from lab.delayed_link import delayed_link
from lab.state import PREFIX_LENGTH, PUBLIC_GATEWAY, UML, Lab, LabError

BRIDGE = "lab0"
# Gives a command the lab's host names without touching this machine's /etc/hosts.
_WITH_NAMES = 'mount --bind "$1" /etc/hosts && shift && exec "$@"'


def run(*command: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    """Run a command. If it fails, raise `LabError` with its standard error."""
    path = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"
    result = subprocess.run(
        command, env=os.environ | {"PATH": path}, stdin=subprocess.DEVNULL, capture_output=True,
        text=True, check=False,
    )  # fmt: skip
    if check and result.returncode != 0:
        raise LabError(f"{' '.join(command)}: {result.stderr.strip() or result.returncode}")
    return result


def namespace_path(lab: Lab) -> Path:
    return Path("/run/netns") / lab.namespace


def exists(lab: Lab) -> bool:
    """Return whether the namespace exists. A reboot can leave its file without the mount."""
    # Path.is_mount() is true of folders only.
    return os.path.ismount(namespace_path(lab))


def inside(lab: Lab) -> list[str]:
    """Return the command prefix that enters the lab's network.

    ``ip netns exec`` would remount /sys without its cgroups, which nspawn needs.
    """
    return ["nsenter", f"--net={namespace_path(lab)}"]


def inside_with_names(lab: Lab) -> list[str]:
    """Like `inside`, with a mount namespace in which the host names resolve.

    Unmounts propagate into it; otherwise it would keep the hosts' roots busy.
    """
    return [*inside(lab), *with_names(lab)]


def with_names(lab: Lab) -> list[str]:
    """Return the command prefix with which the host names resolve."""
    return [
        "unshare", "--mount", "--propagation", "slave",
        "sh", "-c", _WITH_NAMES, "sh", str(lab.etc_hosts),
    ]  # fmt: skip


def ssh(lab: Lab, key: Path, who: str, *command: str) -> list[str]:
    """Return the ssh command line for a host of the lab.

    :param who: ``USER@ADDRESS``.
    """
    return [
        "ssh", "-F", "/dev/null", "-i", str(key), "-o", "IdentitiesOnly=yes",
        "-o", f"UserKnownHostsFile={lab.known_hosts}", "-o", "StrictHostKeyChecking=yes",
        "-o", "LogLevel=ERROR", who, *command,
    ]  # fmt: skip


def create(lab: Lab) -> None:
    """Create the namespace and bridge, unless they exist."""
    if not exists(lab):
        namespace_path(lab).unlink(missing_ok=True)
        run("ip", "netns", "add", lab.namespace)
    enter_it = inside(lab)
    run(*enter_it, "ip", "link", "set", "lo", "up")
    if run(*enter_it, "ip", "link", "show", BRIDGE, check=False).returncode != 0:
        run(*enter_it, "ip", "link", "add", BRIDGE, "type", "bridge")
    assign = (*enter_it, "ip", "address", "replace", "dev", BRIDGE)
    # Duplicate address detection would leave an IPv6 address unusable for a second.
    run(*assign, str(lab.gateway), *(["nodad"] if lab.has_ipv6 else []))
    if lab.has_two_networks:
        run(*assign, f"{PUBLIC_GATEWAY}/{PREFIX_LENGTH}")
    run(*enter_it, "ip", "link", "set", BRIDGE, "up")
    # Retry ARP after 0.1 s instead of 1 s, to find a booting host sooner. Only in this namespace.
    retry = f"/proc/sys/net/ipv{lab.gateway.version}/neigh/{BRIDGE}/retrans_time_ms"
    run(*enter_it, "sh", "-c", f"echo 100 >{retry}")


def destroy(lab: Lab) -> None:
    if exists(lab):
        run("ip", "netns", "delete", lab.namespace)
    namespace_path(lab).unlink(missing_ok=True)


def users(lab: Lab) -> list[int]:
    """Return the PIDs of other processes in the lab's network."""
    found = run("ip", "netns", "pids", lab.namespace, check=False).stdout.split()
    return sorted({*map(int, found)} - {os.getpid()})


def enter(lab: Lab) -> None:
    """Move this thread, and the threads and processes that it starts, into the lab's network.

    :raises LabError: if the lab is not up, or without root.
    """
    if not exists(lab):
        raise lab.not_up()
    if os.geteuid() != 0:
        raise LabError("the lab's hosts are reached through its network namespace: run as root")
    with namespace_path(lab).open() as file:
        try:
            os.setns(file, os.CLONE_NEWNET)
        except OSError as error:
            raise LabError(f"setns {lab.namespace}: {error.strerror}") from None


def tap_name(host: str) -> str:
    """Return the name of a guest's port on the bridge."""
    return f"tap-{host}"


def veth_name(lab: Lab, host: str) -> str:
    """Return the name of a container's port on the bridge, which nspawn derives from its own."""
    return f"vb-{lab.machine(host)}"


@contextmanager
def delay(lab: Lab, host: str | None, milliseconds: float) -> Iterator[None]:
    """Delay each direction of a running host's link during the block, so a round trip twice.

    :param host: its name, or None for this machine's link to all hosts.
    """

    def ip(*words: str) -> None:
        run(*inside(lab), "ip", *words)

    near, far, bridge = (f"d{end}-{host or 'operator'}" for end in "nfb")
    with ExitStack() as undo:
        with ThreadPoolExecutor(1, initializer=enter, initargs=(lab,)) as in_lab:
            in_lab.submit(undo.enter_context, delayed_link(near, far, milliseconds / 1000)).result()
        ip("link", "set", near, "txqueuelen", "10000", "up")
        # The highest MAC address, as a bridge takes the lowest of its ports.
        ip("link", "set", far, "address", "fe:ff:ff:ff:ff:ff")
        ip("link", "set", far, "txqueuelen", "10000", "master", BRIDGE, "up")
        if host is None:
            # Each interface must use only its own address in ARP, or hosts would bypass the delay.
            strict = "cd /proc/sys/net/ipv4/conf/all && echo 1 >arp_ignore && echo 2 >arp_announce"
            run(*inside(lab), "sh", "-c", strict)
            # A second address, with a MAC address that stays valid in the hosts' caches.
            ip("link", "set", near, "address", "02:00:00:00:00:02")
            ip("address", "add", str(lab.gateway.ip + 1), "dev", near)
            for it in lab.hosts():
                ip("route", "add", it.address, "dev", near)
        else:
            plan = lab.plan()
            link = tap_name(host) if plan and plan.driver == UML else veth_name(lab, host)
            ip("link", "add", bridge, "up", "type", "bridge")
            undo.callback(ip, "link", "delete", bridge)
            undo.callback(ip, "link", "set", link, "master", BRIDGE)
            for port in (near, link):
                ip("link", "set", port, "master", bridge)
        yield
