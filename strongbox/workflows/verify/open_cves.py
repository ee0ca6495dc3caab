"""Finds a broker's unsafe record size limits, and applies the accepted CVEs to findings. Pure."""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Mapping, Sequence

from strongbox.inventory.evidence_settings import AcceptedRisk
from strongbox.services.cve_advisories import OVERSIZED_RECORDS, START, OpenCve
from strongbox.services.record_size_limit import (
    KAFKA_3_OPTION,
    PROPERTY,
    find_unsafe_limit,
    largest_safe_limit,
)
from strongbox.workflows.verify.check_definition import join_truncated

ACCEPTED_PREFIX = "evidence_accepted: "
"""Begins the line with which an accepted CVE switches off a part of `service.faults`."""


def find_unsafe_record_limits(
    arguments: Sequence[str], config: Mapping[str, str], topic_limits: Mapping[str, str]
) -> list[OpenCve]:
    """Return CVE-2026-114349 for a running broker or its topics, if a limit is absent or too large.

    :param arguments: the broker's command line.
    :param config: its properties in force, including dynamic ones.
    :param topic_limits: the limit of each topic that overrides the broker's.
    """
    kafka_3_limit = _last_option_value(arguments, KAFKA_3_OPTION) if START in arguments else ""
    limit = config.get(PROPERTY) or kafka_3_limit
    if not limit:
        return [OVERSIZED_RECORDS.as_open("the broker", "run `strongbox run site`")]
    safe = largest_safe_limit(_last_option_value(arguments, "-Xmx"), config)
    found = find_unsafe_limit("the broker", int(limit), safe)
    unsafe = {name: int(value) for name, value in topic_limits.items() if int(value) > safe}
    if unsafe:
        owner = f"topic {join_truncated(sorted(unsafe))}"
        found += find_unsafe_limit(owner, max(unsafe.values()), safe)
    return found


def _last_option_value(arguments: Sequence[str], option: str) -> str:
    values = (item.removeprefix(option) for item in reversed(arguments) if item.startswith(option))
    return next(values, "")


def split_off_accepted_cves(
    open_cves: Iterable[OpenCve], accepted: Mapping[str, Mapping[str, str]], today: datetime.date
) -> tuple[list[str], list[str]]:
    """Return a finding for each open CVE that is not accepted today, and a line for each that is.

    :param accepted: ``evidence_accepted``. An advisory with several CVEs needs an entry for each.
    """
    findings, exempt = [], []
    for cve in open_cves:
        risks = {name: AcceptedRisk(**accepted[name]) for name in cve.ids if name in accepted}
        expired = [
            f"{name} was accepted only until {risk.until}"
            for name, risk in risks.items()
            if risk.has_expired(today)
        ]
        if expired or len(risks) < len(cve.ids):
            findings.append("; ".join([str(cve), *expired]))
        else:
            terms = (f"accepted until {risk.until}: {risk.reason}" for risk in risks.values())
            exempt.append(ACCEPTED_PREFIX + "; ".join([cve.problem, *dict.fromkeys(terms)]))
    return findings, exempt
