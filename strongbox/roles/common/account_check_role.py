"""Refuses or reports existing users and groups that are unfit to be service accounts."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyinfra import logger

from strongbox.compliance.check_types import Check, CheckResult, PassEvidence, RoleCheck
from strongbox.engine import service_accounts
from strongbox.engine.fact_cache import HostQuery, get_cached_or_query
from strongbox.engine.host_role import HostRole
from strongbox.engine.operations import make_accounts_query, require_fact, require_usable_accounts
from strongbox.engine.service_accounts import Account

LOGIN = Check(
    "service.login",
    "Each service account has no login shell, is not root, and has a primary group of its own",
    ("PCI 7.2.5", "AC-6"),
)


def check_accounts(accounts: Iterable[Account], unit: str) -> CheckResult:
    """Evaluate `LOGIN`.

    :param unit: the host's service. The check ``service.group`` reports the members of its group.
    """
    findings, seen = [], []
    for account in accounts:
        if not (account.user and account.group):
            kind = "group" if account.user else "user"
            findings.append(f"the {kind} {account.name} does not exist: run deploys/site.py")
            continue
        seen.append(f"{account.name} ({'local' if account.user.is_local else 'directory service'})")
        findings += service_accounts.explain_wrong_ids(account)
        findings += service_accounts.explain_login(account)
        if account.name != unit:
            findings += service_accounts.explain_group_members(account)
    return CheckResult(findings, PassEvidence(len(seen), ", ".join(seen)))


class AccountCheckRole(HostRole):
    """Adds the precheck and the check of all roles' accounts."""

    checks = (LOGIN,)

    @property
    def _query(self) -> HostQuery[tuple[Account, ...]]:
        return make_accounts_query(self.here.host_prerequisites.accounts)

    def _read_accounts(self) -> tuple[Account, ...]:
        return require_fact(get_cached_or_query(self._query, self.here.name), "service accounts")

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        return (self._query,)

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        return (self._refuse_or_warn,)

    def _refuse_or_warn(self) -> None:
        accounts = self._read_accounts()
        require_usable_accounts(accounts)
        for account in accounts:
            for warning in service_accounts.explain_warnings(account):
                logger.warning(f"{self.here.name}: {warning}")

    @property
    def role_checks(self) -> Iterable[RoleCheck]:
        unit = self.here.node.unit
        return (RoleCheck(LOGIN, lambda: check_accounts(self._read_accounts(), unit)),)
