"""Installs packages and creates the services' accounts."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence

from pyinfra import host
from pyinfra.api.command import (
    StringCommand,
)
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands, merge_commands
from strongbox.engine.current_host import (
    host_distro,
    host_error,
    read_cached_or_recheck,
    require_fact,
)
from strongbox.engine.fact_cache import (
    HostQuery,
    get_cached_or_query,
    query_fresh_before_change,
)
from strongbox.engine.facts import (
    ExistingAccounts,
    Missing,
    MissingPrerequisites,
    UnavailablePackages,
)
from strongbox.engine.service_accounts import Account, create_account_command, explain_refusals


def make_prerequisites_query(
    packages: Sequence[str], accounts: Sequence[str]
) -> HostQuery[Missing]:
    """Return the query for missing packages and accounts that
    `ensure_packages_and_accounts` uses.
    """
    distro = host_distro()
    arguments = {
        "packages": distro.resolve_package_names(packages),
        "accounts": list(accounts),
        "manager": distro.manager,
    }
    return HostQuery(MissingPrerequisites, arguments)


def require_available_packages(packages: Sequence[str], accounts: Sequence[str] = ()) -> None:
    """Stop the run if a missing package is in none of the host's repositories.

    Call it during planning with the arguments of `ensure_packages_and_accounts`, so that both share
    one query.
    """
    missing, _ = require_fact(
        get_cached_or_query(make_prerequisites_query(packages, accounts)), "installed packages"
    )
    if not missing:
        return
    arguments = {"packages": missing, "manager": host_distro().manager}
    unknown, unfetched = require_fact(
        query_fresh_before_change(HostQuery(UnavailablePackages, arguments)),
        "the host's package repositories",
    )
    if unknown:
        reached = f" that the host can reach ({unfetched[0]})" if unfetched else ""
        raise host_error(
            f"no package repository{reached} has {' or '.join(unknown)}: see "
            "`strongbox help prepare-hosts`"
        )


def install_packages_command(packages: Sequence[str]) -> str:
    """Return the shell command that installs packages on the current host.

    :param packages: named as the query for missing packages returns them.
    """
    return host_distro().manager.install(packages)


def make_accounts_query(names: Sequence[str]) -> HostQuery[tuple[Account, ...]]:
    """Return the query for the users and groups that a host has under these names."""
    return HostQuery(ExistingAccounts, {"names": [*names]})


def require_usable_accounts(accounts: Iterable[Account]) -> None:
    """Stop the run if an existing user or group of the current host cannot be a service's."""
    if reasons := [line for account in accounts for line in explain_refusals(account)]:
        raise host_error(f"\n    {host.name}: ".join(reasons))


@operation()
def ensure_packages_and_accounts(packages: Sequence[str], accounts: Sequence[str]) -> Commands:
    """Install missing packages, and create locked system accounts for the services.

    + packages: each a `PackageNeed` or a package name; of alternatives separated by '|', one is
    enough + accounts: user names, each with a group of the same name, no shell and no home
    """
    missing, absent = read_cached_or_recheck(
        make_prerequisites_query(packages, accounts), "installed packages", any
    )
    if not missing and not absent:
        host.noop("packages and accounts are present")
        return
    existing: Sequence[Account] = ()
    if absent:
        query = make_accounts_query(accounts)
        existing = require_fact(query_fresh_before_change(query), "service accounts")
        require_usable_accounts(existing)
    if missing:
        report_change(f"install {' '.join(missing)}")
    new = [account for account in existing if account.name in absent and not account.user]
    for account in new:
        report_change(f"create system account {account.name}")
    if missing:
        yield StringCommand(install_packages_command(missing))
    yield from merge_commands(StringCommand(shlex.join(create_account_command(it))) for it in new)
