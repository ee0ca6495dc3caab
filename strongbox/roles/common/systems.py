"""The systems that hosts run: what each calls the packages that they need, who installs them, and
what it does by itself that would break a claim.

Pure, and the only place that tells one from another.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from strongbox.roles.common.packages import MANAGERS, Manager

# Debian 13's package of a Java with hybrid key exchange.
HYBRID_JAVA = "openjdk-25-jre-headless"


class Need(StrEnum):
    """What hosts need. Where a system has no other name for it, it is the package's."""

    JAVA = "java"
    OPENSSL = "openssl"
    CURL = "curl"
    PYTHON = "python3"
    CERTIFICATES = "ca-certificates"
    CRYPTSETUP = "cryptsetup-bin"
    #: The start guard reads a volume's cipher with it. Ubuntu's cryptsetup only recommends it.
    DMSETUP = "dmsetup"
    #: What has systemd read crypttab.
    CRYPTTAB = "systemd-cryptsetup"
    XFS = "xfsprogs"
    TPM = "tpm2-tools"
    #: Seals what a key service knows the host by. A part of systemd since 250.
    SEAL = "/usr/bin/systemd-creds"
    #: For custodians that speak KMIP.
    CRYPTOGRAPHY = "python3-cryptography"
    #: node_exporter, and what it asks systemd by.
    EXPORTER = "prometheus-node-exporter"
    BUS = "dbus"
    #: Has gcore, which reads the memory of a process that lets nobody attach.
    DEBUGGER = "gdb-minimal"


@dataclass(frozen=True)
class System:
    """
    :param packages: what is called otherwise than its `Need`, as `manager` takes it.
    :param programs: paths of those that it may lack, and nearly all others have.
    :param takes_cores: units that have the kernel hand them the memory of crashed processes, at
        each boot, after systemd-sysctl.
    :param restarts: it restarts services by itself when it has updated their libraries.
    :param crash_kernel: the unit that loads one.
    :param commands: where sudo finds commands that no package brought.
    """

    manager: Manager
    packages: Mapping[str, str] = field(default_factory=dict)
    programs: Sequence[str] = ()
    takes_cores: Sequence[str] = ()
    restarts: bool = False
    crash_kernel: str = "kdump-tools"
    commands: str = "/usr/local/bin"

    def named(self, wanted: Iterable[str]) -> list[str]:
        """:param wanted: each a `Need`, or a package's own name."""
        return [self.packages.get(item, item) for item in wanted]


_PACKAGES: Mapping[str, str] = {
    # A host that has either keeps it. With 21 a handshake costs less.
    Need.JAVA: "openjdk-21-jre-headless|openjdk-17-jre-headless",
    Need.DMSETUP: "/sbin/dmsetup|dmsetup",
    # Up to systemd 255 a part of systemd itself.
    Need.CRYPTTAB: "/lib/systemd/system/remote-cryptsetup.target|systemd-cryptsetup",
    # Whoever built it from sources is served too.
    Need.EXPORTER: "/usr/bin/prometheus-node-exporter|prometheus-node-exporter",
}
# There gdb-minimal is another name of gdb, by which it is not removed.
_WITH_GDB: Mapping[str, str] = {**_PACKAGES, Need.DEBUGGER: "gdb"}
_APT = MANAGERS["apt"]
DEBIAN = System(_APT, _PACKAGES)
_UBUNTU = System(_APT, _WITH_GDB, takes_cores=("apport.service",), restarts=True)

_RPMS: Mapping[str, str] = {
    Need.JAVA: "java-21-openjdk-headless|java-17-openjdk-headless",
    # The package curl would have to take the place of a smaller one.
    Need.CURL: "/usr/bin/curl|curl",
    Need.CRYPTSETUP: "cryptsetup",
    Need.DMSETUP: "/sbin/dmsetup|device-mapper",
    Need.CRYPTTAB: "/usr/lib/systemd/system/remote-cryptsetup.target|systemd-udev",
    # No repository has it: see `metrics_archive`.
    Need.EXPORTER: "/usr/bin/prometheus-node-exporter",
    Need.DEBUGGER: "gdb",
}
# What a small image is without.
_LACKS = ("/usr/bin/tar|tar", "/usr/bin/find|findutils")
_KIN = {"rhel": "RHEL", "rocky": "Rocky Linux", "almalinux": "AlmaLinux", "ol": "Oracle Linux"}
_RHEL = System(MANAGERS["dnf"], _RPMS, _LACKS, crash_kernel="kdump", commands="/usr/bin")

#: By ID and VERSION_ID of their /etc/os-release, without a minor release.
SYSTEMS: Mapping[str, System] = {
    "debian 12": DEBIAN,
    "debian 13": System(_APT, _WITH_GDB),
    "ubuntu 22.04": _UBUNTU,
    "ubuntu 24.04": _UBUNTU,
    # Its coreutils are others, which need not have all.
    "ubuntu 26.04": replace(_UBUNTU, programs=("/usr/bin/stdbuf",)),
    **{f"{name} {release}": _RHEL for name in _KIN for release in ("9", "10")},
    # A host stays with the packages of its image's day, unless it is asked for the latest
    # or pinned to a later release.
    "amzn 2023": replace(
        _RHEL,
        manager=MANAGERS["dnf-latest"],
        packages={
            **_RPMS,
            Need.JAVA: "java-21-amazon-corretto-headless|java-17-amazon-corretto-headless",
        },
    ),
}
_NAMES = {**_KIN, "amzn": "Amazon Linux"}


def system_of(said: str) -> System | None:
    """:param said: ID and VERSION_ID, which may have a minor release."""
    return SYSTEMS.get(said) or SYSTEMS.get(said.partition(".")[0])


def _named(said: str) -> str:
    name, _, release = said.strip().partition(" ")
    return f"{_NAMES.get(name, name.title())} {release}".strip()


def unserved(hosts: Mapping[str, str]) -> list[str]:
    """Why there can be no run on these hosts, one line each.

    :param hosts: ID and VERSION_ID of what each runs.
    """
    return [
        f"{name}: it runs {_named(said) or 'an unidentified operating system'}"
        for name, said in hosts.items()
        if not system_of(said)
    ] + [f"Supported systems: {', '.join(map(_named, SYSTEMS))}. Nothing was changed."]
