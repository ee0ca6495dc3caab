"""The supported Linux distributions, with their package names and package managers.

It also lists their defaults that break a check. Pure, and the only module that tells distributions
apart.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from strongbox.system.package_managers import MANAGERS, Manager

# Debian 13's package of a Java with hybrid key exchange.
HYBRID_JAVA = "openjdk-25-jre-headless"


class PackageNeed(StrEnum):
    """A package that hosts need, by purpose. The value is its name unless a distribution has
    another.
    """

    JAVA = "java"
    OPENSSL = "openssl"
    CURL = "curl"
    PYTHON = "python3"
    CERTIFICATES = "ca-certificates"
    CRYPTSETUP = "cryptsetup-bin"
    #: The start guard reads a volume's cipher with it. Ubuntu's cryptsetup only recommends it.
    DMSETUP = "dmsetup"
    #: Makes systemd read crypttab.
    CRYPTTAB = "systemd-cryptsetup"
    XFS = "xfsprogs"
    TPM = "tpm2-tools"
    #: Seals the host's credential for a key service. Part of systemd since 250.
    SEAL = "/usr/bin/systemd-creds"
    #: For custody with a KMIP server.
    CRYPTOGRAPHY = "python3-cryptography"
    #: node_exporter, and the D-Bus through which it queries systemd.
    EXPORTER = "prometheus-node-exporter"
    BUS = "dbus"
    #: Provides gcore, which dumps the memory of a JVM that has its attach mechanism disabled.
    DEBUGGER = "gdb-minimal"


@dataclass(frozen=True)
class Distro:
    """A Linux distribution's package manager, package names and special behaviour.

    :param packages: the package for each `PackageNeed` that has another name here, in `manager`'s
        notation.
    :param programs: paths of programs that it may lack, although nearly all other distributions
        have them.
    :param takes_cores: units that install their own core dump handler at each boot, after
        systemd-sysctl.
    :param restarts: it restarts services by itself after updating their libraries.
    :param crash_kernel: the unit that loads a crash kernel.
    :param commands: the folder in which sudo finds commands that no package installed.
    """

    manager: Manager
    packages: Mapping[str, str] = field(default_factory=dict)
    programs: Sequence[str] = ()
    takes_cores: Sequence[str] = ()
    restarts: bool = False
    crash_kernel: str = "kdump-tools"
    commands: str = "/usr/local/bin"

    def resolve_package_names(self, wanted: Iterable[str]) -> list[str]:
        """Return this distribution's name for each `PackageNeed`; other package names are
        unchanged.
        """
        return [self.packages.get(item, item) for item in wanted]


_PACKAGES: Mapping[str, str] = {
    # A host that has either keeps it. With 21, a TLS handshake costs less.
    PackageNeed.JAVA: "openjdk-21-jre-headless|openjdk-17-jre-headless",
    PackageNeed.DMSETUP: "/sbin/dmsetup|dmsetup",
    # Up to systemd 255 a part of systemd itself.
    PackageNeed.CRYPTTAB: "/lib/systemd/system/remote-cryptsetup.target|systemd-cryptsetup",
    # An exporter that was built from source is accepted too.
    PackageNeed.EXPORTER: "/usr/bin/prometheus-node-exporter|prometheus-node-exporter",
}
# On these distributions gdb-minimal is only an alias of gdb, and cannot be used to remove it.
_WITH_GDB: Mapping[str, str] = {**_PACKAGES, PackageNeed.DEBUGGER: "gdb"}
_APT = MANAGERS["apt"]
DEBIAN = Distro(_APT, _PACKAGES)
_UBUNTU = Distro(_APT, _WITH_GDB, takes_cores=("apport.service",), restarts=True)

_RPMS: Mapping[str, str] = {
    PackageNeed.JAVA: "java-21-openjdk-headless|java-17-openjdk-headless",
    # Installing the package curl would conflict with curl-minimal.
    PackageNeed.CURL: "/usr/bin/curl|curl",
    PackageNeed.CRYPTSETUP: "cryptsetup",
    PackageNeed.DMSETUP: "/sbin/dmsetup|device-mapper",
    PackageNeed.CRYPTTAB: "/usr/lib/systemd/system/remote-cryptsetup.target|systemd-udev",
    # No repository has it: see `metrics_archive`.
    PackageNeed.EXPORTER: "/usr/bin/prometheus-node-exporter",
    PackageNeed.DEBUGGER: "gdb",
}
# Programs that minimal images lack.
_LACKS = ("/usr/bin/tar|tar", "/usr/bin/find|findutils")
_KIN = {"rhel": "RHEL", "rocky": "Rocky Linux", "almalinux": "AlmaLinux", "ol": "Oracle Linux"}
_RHEL = Distro(MANAGERS["dnf"], _RPMS, _LACKS, crash_kernel="kdump", commands="/usr/bin")

#: By ID and VERSION_ID of their /etc/os-release, without a minor release.
DISTROS: Mapping[str, Distro] = {
    "debian 12": DEBIAN,
    "debian 13": Distro(_APT, _WITH_GDB),
    "ubuntu 22.04": _UBUNTU,
    "ubuntu 24.04": _UBUNTU,
    # It has a different implementation of coreutils, which may lack some programs.
    "ubuntu 26.04": replace(_UBUNTU, programs=("/usr/bin/stdbuf",)),
    **{f"{name} {release}": _RHEL for name in _KIN for release in ("9", "10")},
    # A host stays at the release of its image, unless dnf is asked for the latest or pinned to a
    # later one.
    "amzn 2023": replace(
        _RHEL,
        manager=MANAGERS["dnf-latest"],
        packages={
            **_RPMS,
            PackageNeed.JAVA: "java-21-amazon-corretto-headless|java-17-amazon-corretto-headless",
        },
    ),
}
_NAMES = {**_KIN, "amzn": "Amazon Linux"}
# The last day of security updates without extended support, for each of `DISTROS`. Debian's
# (with LTS) and Ubuntu's are from distro-info-data, and the others from endoflife.date. RHEL's
# dates stand for its rebuilds too.
_END_OF_LIFE = {
    "debian 12": "2028-06-30",
    "debian 13": "2030-06-30",
    "ubuntu 22.04": "2027-06-01",
    "ubuntu 24.04": "2029-05-31",
    "ubuntu 26.04": "2031-05-29",
    **{f"{name} 9": "2032-05-31" for name in _KIN},
    **{f"{name} 10": "2035-05-31" for name in _KIN},
    "amzn 2023": "2029-06-30",
}
# The IDs that are not the first word of PRETTY_NAME.
_IDS = {"red": "rhel", "oracle": "ol", "amazon": "amzn"}


def find_distro(os_release: str) -> Distro | None:
    """Return the supported distribution for an os-release identification, or None.

    :param os_release: ID and VERSION_ID, which may have a minor release.
    """
    return DISTROS.get(os_release) or DISTROS.get(os_release.partition(".")[0])


def find_end_of_life(pretty_name: str) -> datetime.date | None:
    """Return a distribution's end of life from the PRETTY_NAME in os-release; None if unknown."""
    if not (found := re.match(r"([a-z]+) \D*(\d+)(\.\d+)?", pretty_name.lower())):
        return None
    major = f"{_IDS.get(found[1], found[1])} {found[2]}"
    day = _END_OF_LIFE.get(major + (found[3] or "")) or _END_OF_LIFE.get(major)
    return datetime.date.fromisoformat(day) if day else None


def _format_distro_name(os_release: str) -> str:
    name, _, release = os_release.strip().partition(" ")
    return f"{_NAMES.get(name, name.title())} {release}".strip()


def explain_unsupported_hosts(hosts: Mapping[str, str]) -> list[str]:
    """Return a line for each host with an unsupported distribution, and a last line of the
    supported ones.

    :param hosts: the ID and VERSION_ID of each host's distribution.
    """
    return [
        f"{name}: it runs {_format_distro_name(os_release) or 'an unidentified operating system'}"
        for name, os_release in hosts.items()
        if not find_distro(os_release)
    ] + [f"Supported systems: {', '.join(map(_format_distro_name, DISTROS))}. Nothing was changed."]
