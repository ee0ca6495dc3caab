"""Warns of what has aged: strongbox's CVE list, and software past its end of life. Pure.

These are no findings. A cluster that nobody has changed must keep its exit code, on which
unattended runs depend.
"""

from __future__ import annotations

import datetime
from collections.abc import Mapping, Sequence

from strongbox.operator_io.text import abbreviate
from strongbox.services import cve_advisories
from strongbox.services.release_lines import find_line
from strongbox.system.distros import find_end_of_life

_MAX_CVE_LIST_DAYS = 180


def list_ageing_warnings(
    versions: Mapping[str, Mapping[str, Sequence[str]]], today: datetime.date
) -> list[str]:
    """Return a line for an old CVE list, and for each system or Kafka past its end of life.

    :param versions: the hosts that run each version, by software name and version.
    """
    warnings = []
    age = (today - datetime.date.fromisoformat(cve_advisories.DATE)).days
    if age > _MAX_CVE_LIST_DAYS:
        warnings.append(
            f"strongbox's CVE list is {age} days old, and service.faults knows no CVE published "
            f"after {cve_advisories.DATE}: upgrade strongbox"
        )
    for system, hosts in versions.get("system", {}).items():
        if (end := find_end_of_life(system)) is None:
            warnings.append(f"{abbreviate(hosts, 3)}: the end of life of {system} is unknown")
        elif today > end:
            warnings.append(
                f"{abbreviate(hosts, 3)}: {system} reached its end of life on {end}: move to a "
                "later release, unless you have extended support"
            )
    for version, hosts in versions.get("kafka", {}).items():
        # `service.faults` is unknown for an unsupported line.
        if (line := find_line(version)) and (problem := line.describe_end_of_life(today)):
            warnings.append(
                f"{abbreviate(hosts, 3)}: Kafka {version} {problem}: see `strongbox help "
                "upgrade-kafka`"
            )
    return warnings
