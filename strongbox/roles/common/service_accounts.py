"""Refuses or reports existing users and groups that are unfit to be service accounts."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pyinfra import logger

from strongbox.compliance.check_types import CheckResult, PassEvidence
from strongbox.engine import service_accounts
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.engine.package_operations import make_accounts_query, require_usable_accounts
from strongbox.engine.service_accounts import Account


def check_accounts(accounts: Iterable[Account], unit: str) -> CheckResult:
    """Report the accounts that are unfit to run a service.

    :param unit: the host's service. The check ``service.group`` reports the members of its group.
    """
    findings, checked = [], []
    for account in accounts:
        if not (account.user and account.group):
            kind = "group" if account.user else "user"
            findings.append(f"the {kind} {account.name} does not exist: run `strongbox run site`")
            continue
        checked.append(
            f"{account.name} ({'local' if account.user.is_local else 'directory service'})"
        )
        findings += service_accounts.explain_wrong_ids(account)
        findings += service_accounts.explain_login(account)
        if account.name != unit:
            findings += service_accounts.explain_group_members(account)
    return CheckResult(findings, PassEvidence(len(checked), ", ".join(checked)))


def read_accounts(name: str, accounts: Sequence[str]) -> tuple[Account, ...]:
    """Return what a host knows of the named service accounts."""
    found = get_cached_or_query(make_accounts_query(accounts), name)
    return require_fact(found, "service accounts")


def refuse_unfit_accounts(name: str, accounts: Sequence[str]) -> None:
    """Raise OperationError for an account that cannot be used, and warn of one that is unsafe."""
    found = read_accounts(name, accounts)
    require_usable_accounts(found)
    for account in found:
        for warning in service_accounts.explain_warnings(account):
            logger.warning(f"{name}: {warning}")
