"""The check of a host's revoked certificates and CRLs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import gevent

from strongbox.compliance.check_types import CheckResult, define_check
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query, query_uncached
from strongbox.operator_io.text import count_with_noun
from strongbox.protocol.polling import poll
from strongbox.roles.tls.facts import make_keystores_probe
from strongbox.roles.tls.revocation_plan import RevocationScope, describe_unenforced_revocations
from strongbox.roles.tls.revocation_sync import get_revocation_plan
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.services.host.service_state import RELOAD_S


@dataclass(frozen=True)
class CheckInput:
    """:param describe_unrevoked: returns a line for each former host that is not revoked."""

    scope: RevocationScope
    certificates: HostCertificates
    describe_unrevoked: Callable[[], list[str]] = list


@define_check(
    "stores.revoked",
    "Former hosts are revoked, the services have loaded every revocation, and no CRL is stale",
    "PCI 4.2.1",
    "SC-17",
    where=lambda check_input: check_input.certificates.name in check_input.scope.hosts,
)
def check_revoked_certificates(it: CheckInput) -> CheckResult:
    name = it.certificates.name
    probe = make_keystores_probe(it.certificates)
    for attempt, _ in enumerate(poll(RELOAD_S, 3, gevent.sleep)):
        report = query_uncached(probe, name) if attempt else get_cached_or_query(probe, name)
        observed = require_fact(report, "the list of revoked certificates").revocations
        if not observed.lagging:
            break
    plan = get_revocation_plan(it.scope, it.certificates)
    findings = [
        f"it {line}: run `strongbox run site`" for line in plan.plan_host(name, observed)[0]
    ]
    findings += describe_unenforced_revocations(observed)
    if name in it.scope.brokers:
        findings += [*plan.problems, *plan.stale, *it.describe_unrevoked()]
    entries = count_with_noun(len(observed.entries), "entry", "entries")
    return CheckResult(
        findings, f"its list has {entries} and {count_with_noun(len(observed.crls), 'CRL')}"
    )
