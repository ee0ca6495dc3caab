"""Checks that no account of a host can read the keys of a service other than its own."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query, make_probe_query
from strongbox.roles.common.host.key_access import KeyAccess, probe_key_access

#: By account, the paths of the keystores and password files that it must not be able to read.
ForbiddenKeys = Mapping[str, Sequence[str]]


def make_key_access_probe(forbidden: ForbiddenKeys) -> HostQuery[dict[str, KeyAccess]]:
    return make_probe_query(probe_key_access, forbidden, on_new_host=dict[str, KeyAccess]())


def check_key_isolation(name: str, forbidden: ForbiddenKeys) -> CheckResult:
    """Have a host try to open each file as each account to which it is forbidden."""
    found = get_cached_or_query(make_key_access_probe(forbidden), name)
    return evaluate_key_access(forbidden, require_fact(found, "the access to the services' keys"))


def evaluate_key_access(forbidden: ForbiddenKeys, found: Mapping[str, KeyAccess]) -> CheckResult:
    findings, unknown, tried = [], [], []
    for account, paths in forbidden.items():
        if (access := found.get(account)) is None:
            unknown.append(f"the account {account} does not exist: run `strongbox run site`")
            continue
        tried.append(account if access.by_process is None else f"{account} and its process")
        for path in paths:
            if path in access.by_account:
                findings.append(
                    f"the account {account} can read {path}: remove it from other groups, run "
                    "`strongbox run site`, then replace the key"
                )
            elif path in (access.by_process or ()):
                findings.append(
                    f"the process of {account}.service can read {path}: remove the unit's "
                    f"overrides (systemctl cat {account}), restart it, then replace the key"
                )
            elif path in access.missing:
                unknown.append(f"{path} does not exist: run `strongbox run site`")
    count = len({path for paths in forbidden.values() for path in paths})
    text = f"none of {count} key and password files could be opened by {', '.join(tried)}"
    return CheckResult(findings, PassEvidence(len(tried), text), [*dict.fromkeys(unknown)])
