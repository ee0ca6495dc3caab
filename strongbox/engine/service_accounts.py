"""Decides whether the users and groups that a host already has can be its service accounts.

Each account is a user and a group with the name of the systemd unit that runs as it. Both may be
local, or come from a directory service such as LDAP.
"""

from __future__ import annotations

from dataclasses import dataclass

NO_LOGIN = "/usr/sbin/nologin"


@dataclass(frozen=True)
class User:
    """An entry of the user database.

    :param is_local: it is in /etc/passwd, so ``usermod`` can change it.
    """

    uid: int
    gid: int
    shell: str
    is_local: bool = True


@dataclass(frozen=True)
class Group:
    """An entry of the group database."""

    gid: int
    members: tuple[str, ...] = ()


@dataclass(frozen=True)
class Account:
    """What a host has under the name of a service account.

    :param is_installed: strongbox has installed a unit that runs as this account.
    :param is_running: that unit is active. Read only if the user or the group is missing.
    :param same_uid: other local users with this user's ID.
    :param primary_of: other local users whose primary group is this group.
    """

    name: str
    user: User | None = None
    group: Group | None = None
    is_installed: bool = False
    is_running: bool = False
    same_uid: tuple[str, ...] = ()
    primary_of: tuple[str, ...] = ()


def explain_refusals(account: Account) -> list[str]:
    """Return why a run must not use or complete this account, each reason with its fix.

    An account that an installed service already uses is not refused for its IDs, as that would also
    stop the renewal of certificates. `explain_warnings` reports it instead.
    """
    name, user, group = account.name, account.user, account.group
    if account.is_running and not (user and group):
        return [
            f"{name} is running, but its {'group' if user else 'user'} {name} cannot be found: if "
            "it comes from a directory service, restore the host's connection to that service"
        ]
    if user and not group:
        fix = (
            f"run sudo groupadd --system {name} && sudo usermod --gid {name} {name}"
            if user.is_local
            else "create it in the directory service as the user's primary group, or hide that "
            "user from this host so that strongbox creates a local account"
        )
        return [f"{_describe(name, user)} has no group {name}, which the service needs: {fix}"]
    if not user:
        return explain_group_members(account) + explain_wrong_ids(account)
    return [] if account.is_installed else explain_wrong_ids(account)


def explain_warnings(account: Account) -> list[str]:
    """Return how an account that is not refused exposes its service's files, with the fixes."""
    return explain_wrong_ids(account) + explain_login(account) + explain_group_members(account)


def explain_wrong_ids(account: Account) -> list[str]:
    """Return a line if the account has root's ID or another user's, or a foreign primary group."""
    name, user, group = account.name, account.user, account.group
    roots = "user" if user and not user.uid else "group" if group and not group.gid else ""
    if roots:
        return [
            f"the {roots} {name} has ID 0, which is root's: give it an ID of its own, or remove it "
            "so that strongbox creates it"
        ]
    if account.same_uid:
        return [
            f"the user {account.same_uid[0]} has the ID of {name}, and so can read the service's "
            "keys: give it another with sudo usermod --uid, or remove it"
        ]
    if user and group and user.gid != group.gid:
        fix = _describe_fix(name, user, f"--gid {name}")
        return [
            f"the primary group of {_describe(name, user)} is {user.gid}, not the group {name} "
            f"({group.gid}): {fix}"
        ]
    return []


def explain_login(account: Account) -> list[str]:
    """Return a line if the account's shell allows logins."""
    name, user = account.name, account.user
    if not user or user.shell.rpartition("/")[2] in ("nologin", "false"):
        return []
    return [
        f"{_describe(name, user)} has the login shell {user.shell or '/bin/sh'}, and whoever logs "
        f"in as it can read the service's keys: {_describe_fix(name, user, f'--shell {NO_LOGIN}')}"
    ]


def explain_group_members(account: Account) -> list[str]:
    """Return a line if other users are in the account's group."""
    name = account.name
    if account.primary_of and account.group and account.group.gid:
        return [
            f"the group {name} can read the service's keys, and is the primary group of "
            f"{account.primary_of[0]}: give that user another with sudo usermod --gid"
        ]
    others = [it for it in account.group.members if it != name] if account.group else []
    if not others:
        return []
    listed = ", ".join(others[:5]) + (f" and {len(others) - 5} more" if others[5:] else "")
    return [
        f"the group {name} can read the service's keys, and has other members ({listed}): remove "
        f"each with sudo gpasswd --delete USER {name}, or in the directory service"
    ]


def create_account_command(account: Account) -> list[str]:
    """Return the command that creates a missing user, and its group unless that exists."""
    group = ["--gid", account.name] if account.group else ["--user-group"]
    home = ["--no-create-home", "--home-dir", "/nonexistent"]
    return ["useradd", "--system", *group, *home, "--shell", NO_LOGIN, account.name]


def _describe(name: str, user: User) -> str:
    return f"the user {name}" if user.is_local else f"the directory service's user {name}"


def _describe_fix(name: str, user: User, option: str) -> str:
    return f"run sudo usermod {option} {name}" if user.is_local else "change it in that service"
