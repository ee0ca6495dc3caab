"""The CVEs of Kafka, ZooKeeper and Java that strongbox knows, and the mitigation of each.

From the Apache projects' advisories up to `DATE`, as far as they concern a supported release in a
strongbox cluster. Libraries in Kafka's archive are not covered, and of Java's CVEs only one that
Apache warns of. docs/cves.md lists the gaps.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from strongbox.services.release_lines import find_line, list_lines
from strongbox.services.replaced_classes import APACHE_CLASSES_OPTION, parse_apache_classes

DATE = "2026-12-26"
"""The day up to which the advisories were read."""
START = "strongbox.Start"
"""An argument of processes that have classes of ours in place of Kafka's."""
NO_OAUTH_URLS = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="
"""An argument of workers. Unlike the override policy, it also binds a connector's own clients."""
NO_BASE64_INTRINSICS = "-XX:-UseBASE64Intrinsics"
"""An argument of every JVM that strongbox starts."""
_ARGUMENTS = (START, NO_OAUTH_URLS, NO_BASE64_INTRINSICS)
VENDORS = "3.9.2"
"""What a Kafka counts as whose jars have another number than Apache's."""
_OF_KAFKA = ("kafka", "connect")
_CLIENTS = "ssl.clientAuth=need: only brokers and controllers can connect"
# Archives from the operator's machine get the ZooKeeper that comes with strongbox.
_REMEDIES = {
    "kafka": "upgrade to a later release, and ",
    "connect": "upgrade to a later release, and ",
    "java": "update Java with `strongbox run patch-hosts`, or remove any "
    "-XX:+UseBASE64Intrinsics and ",
    "zookeeper": "use an archive that is stored on the operator's machine, and ",
}


@dataclass(frozen=True)
class OpenCve:
    """An advisory that applies to a process and is not mitigated there."""

    ids: tuple[str, ...]
    problem: str
    remedy: str

    def __str__(self) -> str:
        return f"{self.problem}: {self.remedy}"


@dataclass(frozen=True)
class Advisory:
    """A published vulnerability or defect, with the releases that fix it and its mitigation.

    :param software: ``kafka``, ``zookeeper``, ``java``, or ``connect`` for workers.
    :param name: the CVE or issue ID.
    :param means: its impact.
    :param gone: the first fixed release of each release line.
    :param closed: the mitigation for earlier releases, such as a setting or an argument that the
        process must have; empty if there is none. For Kafka, it counts only in the lines that list
        the advisory in `ReleaseLine.mitigated_cves`.
    :param replaced: the class of strongbox's that the mitigation needs.
    """

    software: str
    name: str
    means: str
    gone: tuple[str, ...]
    closed: str = ""
    replaced: str = ""

    @property
    def ids(self) -> tuple[str, ...]:
        return tuple(self.name.split(", "))

    def as_open(self, owner: str, remedy: str) -> OpenCve:
        """Return the advisory as open in *owner*, such as ``kafka 3.9.0``."""
        return OpenCve(self.ids, f"{owner} has {self.name}, so {self.means}", remedy)

    def affects_version(self, version: str) -> bool:
        installed = _parse_version(version)
        fixed_in = next(
            (item for item in self.gone if _parse_version(item)[:2] == installed[:2]), self.gone[-1]
        )
        return installed < _parse_version(fixed_in)


# Open in any release while the limit is too large: see `services.record_size_limit`.
OVERSIZED_RECORDS = Advisory(
    "kafka",
    "CVE-2026-114349",
    "one compressed record can exhaust a broker's memory",
    ("4.2.2", "4.3.2", "4.4.0"),
    "max.decompressed.message.bytes",
    "Compression",
)
ADVISORIES = (
    OVERSIZED_RECORDS,
    Advisory(
        "kafka",
        "CVE-2026-112375",
        "any client can read files on the brokers",
        ("4.2.2", "4.3.2", "4.4.0"),
        START,
        "ConfigTransformer",
    ),
    Advisory(
        "kafka",
        "CVE-2026-111108, CVE-2026-111115",
        "a few requests can exhaust a broker's memory",
        ("4.2.2", "4.3.2", "4.4.0"),
        START,
        "ByteBufferAccessor",
    ),
    Advisory(
        "kafka",
        "CVE-2026-111073",
        "client telemetry can exhaust a broker's memory",
        ("4.2.2", "4.3.1", "4.4.0"),
        "telemetry.max.bytes, and with ZooKeeper no client telemetry is read",
    ),
    Advisory(
        "kafka",
        "CVE-2026-33558",
        "passwords are logged at DEBUG level",
        ("3.9.2",),
        "that logger's minimum level is pinned",
    ),
    Advisory(
        "kafka",
        "CVE-2026-83525",
        "a principal with ClusterAction can crash a controller",
        ("4.2.2", "4.3.2", "4.4.0"),
        "only super users have ClusterAction, unless it is granted",
    ),
    Advisory(
        "kafka",
        "CVE-2026-110952",
        "a token's issuer and audience are not validated by default",
        ("4.4.0",),
        "every OIDC listener sets expected.issuer and expected.audience",
    ),
    Advisory(
        "kafka", "CVE-2025-27818", "anyone who may alter a broker can run code on it", ("3.9.1",)
    ),
    Advisory(
        "connect",
        "CVE-2026-116593",
        "its REST API returns secrets in clear text",
        ("4.2.2", "4.3.2", "4.4.0"),
        "strongbox.RestGate refuses the affected requests",
    ),
    Advisory(
        "connect",
        "CVE-2026-115644",
        "the /admin listener has no access control",
        ("4.2.2", "4.3.2", "4.4.0"),
        "that listener is disabled: admin.listeners=",
    ),
    Advisory(
        "connect",
        "CVE-2025-27817",
        "anyone who declares connectors can read files on workers",
        ("4.0.0",),
        NO_OAUTH_URLS,
    ),
    Advisory(
        "connect",
        "CVE-2025-27817",
        "the allow-list of OAuth URLs has no effect",
        ("3.9.1", "4.0.0"),
    ),
    Advisory(
        "connect",
        "CVE-2025-27818",
        "anyone who declares connectors can run code on workers",
        ("3.9.1", "4.0.0"),
    ),
    Advisory(
        "connect",
        "CVE-2026-35554",
        "its producers can deliver records to the wrong topic",
        ("3.9.2", "4.0.2", "4.1.2", "4.2.0"),
    ),
    Advisory(
        "zookeeper",
        "CVE-2026-24281",
        "anyone who controls reverse DNS can join the ensemble",
        ("3.8.6", "3.9.5"),
    ),
    Advisory(
        "zookeeper",
        "CVE-2026-24308",
        "it logs the values of its configuration, which may be secret",
        ("3.8.6", "3.9.5"),
    ),
    Advisory(
        "zookeeper",
        "ZOOKEEPER-4546",
        "its port presents old certificates until a restart",
        ("3.8.5", "3.9.0"),
    ),
    Advisory(
        "zookeeper",
        "CVE-2026-59969",
        "members' host names are not verified in FIPS mode",
        ("3.8.7", "3.9.6"),
        "fips-mode=false",
    ),
    Advisory(
        "zookeeper",
        "CVE-2026-59739, CVE-2026-79993, CVE-2026-84439, CVE-2026-84501, "
        "CVE-2026-100235, CVE-2026-100300, CVE-2026-115448",
        "clients can exceed their permissions and crash servers",
        ("3.8.8", "3.9.7"),
        _CLIENTS,
    ),
    Advisory(
        "zookeeper",
        "CVE-2026-100302",
        "a short request can exhaust a server's memory",
        ("3.9.7",),
        _CLIENTS,
    ),
    Advisory(
        "java",
        "CVE-2026-114938",
        "decoding Base64 can corrupt its heap",
        ("17.0.21.1", "21.0.13.1", "25.0.5.1", "27.0.1.1"),
        NO_BASE64_INTRINSICS,
    ),
)


def list_unmitigated_cves(
    software: str, version: str, arguments: Sequence[str] = _ARGUMENTS
) -> list[str]:
    """Return a line, with the remedy, for each of `find_open_cves`, and for an unknown release."""
    found = [str(cve) for cve in find_open_cves(software, version, arguments)]
    return found + list_unknown_release_problems(software, version)


def list_unknown_release_problems(software: str, version: str) -> list[str]:
    """Return a line if the advisories do not cover this release of Kafka, so it may have others."""
    if software not in _OF_KAFKA or find_line(version):
        return []
    return [
        f"the CVEs of Kafka {version} are unknown, as strongbox's list covers only "
        f"{' and '.join(it.name for it in list_lines())}: use one of those, or upgrade strongbox"
    ]


def list_cves_with_apache_classes(version: str, apache_classes: Sequence[str]) -> list[str]:
    """Return `list_unmitigated_cves` for a broker with that value of kafka_apache_classes."""
    option = APACHE_CLASSES_OPTION + ",".join(apache_classes)
    return list_unmitigated_cves("kafka", version, (*_ARGUMENTS, option))


def find_open_cves(software: str, version: str, arguments: Sequence[str]) -> list[OpenCve]:
    """Return the advisories that affect a version and are not mitigated.

    :param arguments: the command line of the process, as some mitigations are arguments.
    """
    return [
        advisory.as_open(f"{software} {version}", remedy)
        for advisory in ADVISORIES
        if advisory.software == software
        and advisory.affects_version(version)
        and (remedy := _find_remedy(advisory, version, arguments))
    ]


def _find_remedy(advisory: Advisory, version: str, arguments: Sequence[str]) -> str:
    """Return what mitigates an advisory in a process; empty if it is mitigated."""
    if advisory.software in _OF_KAFKA:
        line = find_line(version)
        if not line or not {*advisory.ids} <= {*line.mitigated_cves}:
            return f"{_REMEDIES[advisory.software]}run `strongbox run site`"
    if advisory.replaced and advisory.replaced in parse_apache_classes(arguments):
        return (
            f"remove {advisory.replaced} from kafka_apache_classes or, if Apache has fixed it in "
            "this release, say so in evidence_accepted"
        )
    if advisory.closed in (START, NO_OAUTH_URLS):
        return "" if advisory.closed in arguments else "run `strongbox run site`"
    if not advisory.closed or (advisory.closed in _ARGUMENTS and advisory.closed not in arguments):
        return f"{_REMEDIES[advisory.software]}run `strongbox run site`"
    return ""


def _parse_version(version: str) -> list[int]:
    """Return a version's numbers. One without any is older than every release."""
    return [int(number) for number in re.findall(r"\d+", version)]
