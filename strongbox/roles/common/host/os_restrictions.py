"""Probes firewalld, fapolicyd, SELinux and FIPS mode for restrictions that block a service.

A rule that cannot be interpreted with certainty counts as permissive, because a false alarm would
stop the deploy, and with it the renewal of certificates.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.host.probe_helpers import is_port_listening, read_file_lines

_FIREWALL = "firewall-cmd"
_FIREWALLD = (Path("/etc/firewalld"), Path("/usr/lib/firewalld"))
_FAPOLICYD = Path("/etc/fapolicyd")
_SELINUX = Path("/sys/fs/selinux")
_FIPS = Path("/proc/sys/crypto/fips_enabled")
_USER_NAMESPACES = Path("/proc/sys/user/max_user_namespaces")
_UNITS = Path("/etc/systemd/system")
_TCP = {"tcp", "6"}
_PORT = r'<port\b[^>]*\bport="([\d-]+)"'


@dataclass(frozen=True)
class HostRestrictions:
    """The parts of a host's security policy that would keep its service from working.

    :param closed: ports that firewalld blocks for everyone.
    :param unread: folders whose programs fapolicyd lets no service read.
    :param no_folders: SELinux keeps systemd from creating a service's folders.
    :param fips: only cryptography that FIPS 140 allows.
    :param no_user_namespaces: the kernel forbids them, and the service's unit asks for one.
    :param running: the service is running, but could not start again without a user namespace.
    """

    closed: tuple[int, ...] = ()
    unread: tuple[str, ...] = ()
    no_folders: bool = False
    fips: bool = False
    no_user_namespaces: bool = False
    running: bool = False


def probe_host_restrictions(ports: list[int], folders: list[str], unit: str) -> HostRestrictions:
    """Return the firewalld, fapolicyd, SELinux, FIPS and kernel restrictions that would block a
    service.

    :param unit: the service's systemd unit. Anything that the running service already does counts
        as allowed.
    """
    is_running = _is_unit_active(unit)
    enforced = read_file_lines(_SELINUX / "enforce") == ["1"]
    create_dirs = read_file_lines(_SELINUX / "booleans/init_create_dirs")
    overridden = [
        line for line in read_systemd_drop_in_lines(unit) if line.startswith("PrivateUsers=")
    ]
    opted_out = bool(overridden) and overridden[-1].partition("=")[2] in ("no", "false", "off", "0")
    forbidden = read_file_lines(_USER_NAMESPACES) == ["0"] and not opted_out
    return HostRestrictions(
        closed=tuple(
            find_firewalled_ports([port for port in ports if not is_port_listening(port)])
        ),
        unread=() if is_running else tuple(find_fapolicyd_denied_folders(folders)),
        no_folders=enforced and bool(create_dirs) and create_dirs[0].startswith("0"),
        fips=not is_running and read_file_lines(_FIPS) == ["1"],
        no_user_namespaces=forbidden,
        running=forbidden and is_running,
    )


def read_systemd_drop_in_lines(unit: str) -> list[str]:
    """Return the lines of the administrator's drop-ins for a service, in systemd's order."""
    folders = (_UNITS / "service.d", _UNITS / f"{unit}.service.d")
    files = {file.name: file for folder in folders for file in folder.glob("*.conf")}
    stripped = (line.strip() for name in sorted(files) for line in read_file_lines(files[name]))
    return [re.sub(r"\s*=\s*", "=", line, count=1) for line in stripped]


def _is_unit_active(unit: str) -> bool:
    return subprocess.run(["systemctl", "is-active", "--quiet", unit], check=False).returncode == 0


def find_firewalled_ports(ports: list[int]) -> list[int]:
    """Return the ports that firewalld blocks; none if it does not run, or has rules outside its
    zones.
    """
    if not ports:  # firewall-cmd is slow
        return []
    try:
        listing = subprocess.run(
            [_FIREWALL, "--list-all-zones"], capture_output=True, text=True, check=False, timeout=60
        )
    except FileNotFoundError:
        return []
    direct = re.search(
        "<(rule|passthrough)", "\n".join(read_file_lines(_FIREWALLD[0] / "direct.xml"))
    )
    if listing.returncode or direct or any(_FIREWALLD[0].glob("policies/*.xml")):
        return []
    default_zone = re.search(
        r"^DefaultZone=(\S+)", "\n".join(read_file_lines(_FIREWALLD[0] / "firewalld.conf")), re.M
    )
    # Only the default zone and active zones receive traffic.
    active = re.compile(
        rf"{re.escape(default_zone[1] if default_zone else 'public')}\s|\S+ \(.*active"
    )
    zones = re.split(r"\n\n(?=\S)", listing.stdout)
    open_ranges = [
        item for zone in zones if active.match(zone) for item in parse_zone_open_ports(zone)
    ]
    return [port for port in ports if not any(first <= port <= last for first, last in open_ranges)]


def parse_zone_open_ports(zone: str) -> Iterator[tuple[int, int]]:
    """Yield the first and last port of each TCP range that a firewalld zone opens to any source."""
    fields = dict(re.findall(r"^  ([\w -]+): ?(.*)$", zone, re.M))
    ranges = re.findall(r"([\d-]+)/tcp", fields.get("ports", ""))
    services = fields.get("services", "").split()
    if fields.get("target") == "ACCEPT" or _TCP & {*fields.get("protocols", "").split()}:
        ranges.append("0-65535")
    for rule in re.findall(r"^\s+(rule .*\baccept)\b", zone, re.M):
        rule_services = re.findall(r'service name="([^"]+)"', rule)
        rule_ports = re.findall(r'(?<!-)\bport port="([\d-]+)" protocol="tcp"', rule)
        services += rule_services
        is_limited = rule_services or " port " in rule or "protocol" in rule
        ranges += rule_ports if is_limited and not _names_all_of_tcp(rule) else ["0-65535"]
    for service in services:  # which grows by those that they include
        files = [folder / f"services/{service}.xml" for folder in _FIREWALLD]
        text = next(("\n".join(read_file_lines(file)) for file in files if file.exists()), "")
        ranges += ["0-65535"] if _names_all_of_tcp(text) else re.findall(_PORT, text)
        services += {*re.findall(r'<include service="([^"]+)"', text)} - {*services}
    for port_range in ranges:
        first, _, last = port_range.partition("-")
        yield int(first), int(last or first)


def _names_all_of_tcp(rule_or_service: str) -> bool:
    return bool(_TCP & {*re.findall(r'\bprotocol value="(\w+)"', rule_or_service)})


def find_fapolicyd_denied_folders(folders: list[str]) -> list[str]:
    """Return the program folders that fapolicyd does not let every process read; none if it is
    stopped or permissive.
    """
    if not _FAPOLICYD.exists() or "permissive = 1" in read_file_lines(
        _FAPOLICYD / "fapolicyd.conf"
    ):
        return []
    if not _is_unit_active("fapolicyd"):
        return []
    allowed = "\n".join(read_file_lines(_FAPOLICYD / "compiled.rules"))
    open_to_all = re.findall(r"^allow perm=(?:any|open) all *: dir=(\S+)\s*$", allowed, re.M)
    return [
        folder
        for folder in folders
        if not any(f"{folder}/".startswith(prefix) for prefix in open_to_all)
    ]
