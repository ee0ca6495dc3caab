"""How a run starts: SSH sessions tuned, sudo tried, and the hosts locked against a second run."""

from __future__ import annotations

import getpass
import os
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import gevent
from paramiko import SSHException
from pyinfra import logger, state
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.state import BaseStateCallback

from strongbox import version
from strongbox.roles.common.operations import once
from strongbox.roles.common.run_name import RUN_VARIABLE, run_name
from strongbox.roles.common.systems import system_of, unserved

KEEPALIVE_S = 30
# A host whose kernel has not acknowledged anything for so long is lost. Without this the run would
# wait for TCP's own patience, a quarter of an hour; a host that is only busy does acknowledge.
UNANSWERED_S = 60
LOCK = "/run/strongbox.lock"
# On each host: the version of the strongbox that changed it last.
RECORD = "/etc/strongbox/version"
# What the host runs, and that version.
_TOLD = (
    '{ (. /etc/os-release; echo "$ID:$VERSION_ID") 2>/dev/null || echo :; }; '
    f"cat {RECORD} 2>/dev/null"
)
_CONFLICT = 75
_BEAT_S = 10
# The lock is held by a process that reads this channel until it ends: however the run ends (SIGKILL
# among them) the lock ends with the connection. It waits for nothing and prints a beat each time it
# has waited in vain: that makes the host's kernel notice a peer that is gone without a word, which
# silence does not. Kernels answer beats, so an operator who waits at a prompt keeps the lock. What
# comes is the version of a run that has changed the host.
HOLD = (
    f"sudo -n bash -c 'umask 077; exec 9>>{LOCK}; chmod 600 {LOCK}; "
    f"flock --nonblock 9 || {{ cat {LOCK}.by; "
    f'exit {_CONFLICT}; }}; IFS= read -r who; printf "%s\\n" "$who, held here by process $$" '
    f">{LOCK}.by; echo held $$ $({_TOLD}); "
    f"while IFS= read -r -t {_BEAT_S} version || [ $? -gt 128 ]; do "
    f'[ -z "$version" ] || (umask 022; mkdir -p {Path(RECORD).parent}; echo "$version" >{RECORD}); '
    f"echo; done'"
)


class SessionError(PyinfraError):
    """A host that cannot be worked on; the message names it and the remedy."""


@dataclass(frozen=True)
class RunOptions:
    """What the command line asked for; set by `strongbox.running.preflight` before connecting.

    ``absent`` are hosts that are down and left out.
    """

    dry: bool = False
    absent: frozenset[str] = frozenset()
    json: bool = False


def tune(host: Any) -> None:
    """Sets TCP_NODELAY, keepalive and a limit for unanswered data on a host's SSH connection.

    paramiko leaves Nagle's algorithm on, which costs about 40 ms for each command, and hosts that
    wait at a barrier would be dropped by firewalls without keepalive.
    """
    transport = _transport(host)
    if transport is None:
        return
    transport.set_keepalive(KEEPALIVE_S)
    transport.open_channel = partial(_opened, transport.open_channel)
    setsockopt = getattr(transport.sock, "setsockopt", None)  # the way through a jump host has none
    if setsockopt is not None:
        setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if user_timeout := getattr(socket, "TCP_USER_TIMEOUT", None):  # Linux
            setsockopt(socket.IPPROTO_TCP, user_timeout, UNANSWERED_S * 1000)


def _opened(channel: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
    """pyinfra tells whose connection has ended, but for this error, which it takes for its own."""
    try:
        return channel(*arguments, **options)
    except EOFError:
        raise SSHException("the SSH connection was closed by the host or the network") from None


def options() -> RunOptions:
    """What was asked on the command line.

    :raises SessionError: when the hooks of `strongbox.running.preflight` are not there.
    """
    found = getattr(state, "strongbox_options", None)
    if not isinstance(found, RunOptions):
        raise SessionError(
            "the cluster folder's config.py was not read: run pyinfra from the cluster folder, or "
            "with --chdir"
        )
    return found


def begin(exclusive: bool = True) -> None:
    """First line of every deploy. Called once for each host, works once for all of them.

    :param exclusive: take each host's lock for as long as this run is connected; a deploy that only
        reads passes False. A dry run never locks, as that would be a side effect.
    :raises SessionError: when sudo does not work, or another run holds a host.
    """
    once("session", lambda: _begin(exclusive))


def begin_looking() -> dict[str, str]:
    """First line of a deploy that tells how hosts are, those that cannot be worked on included.

    :return: why a host of this run cannot be looked at, by its name.
    :raises SessionError: when the hooks of `strongbox.running.preflight` are not there.
    """
    return once("session", _begin_looking)


def _begin_looking() -> dict[str, str]:
    options()
    problems: dict[str, str] = {}

    def look(host: Any) -> None:
        try:
            _attempt(_try_sudo, host)
        except SessionError as error:
            problems[host.name] = str(error).removeprefix(f"{host.name}: ")

    looked = [host for host in state.inventory if state.is_host_in_limit(host)]
    _all(look, looked)
    _warn_if_older(looked)
    return problems


def _begin(exclusive: bool) -> None:
    dry = options().dry
    take = _check_sudo if dry or not exclusive else _lock
    # With --limit too: what may be done to one host depends on all the others.
    present = [item for item in state.inventory if item.name not in options().absent]
    everyone = sorted(present, key=lambda item: item.name)
    _all(_connect, everyone)
    # The same host first in every run: of two that start together one gets it, and with it all.
    _all(take, everyone[:1])
    _all(take, everyone[1:])
    _warn_if_older(everyone)
    state.add_callback_handler(_Record())  # type: ignore[no-untyped-call]


def _warn_if_older(hosts: Sequence[Any]) -> None:
    """Before anything is changed. To go back to an older one is allowed."""
    ours = version.running()
    changed = {host.name: getattr(host.connector, "strongbox_version", "") for host in hosts}
    last = max(changed.values(), key=version.order, default="")
    if () < version.order(ours) < version.order(last):
        names = " ".join(sorted(name for name, by in changed.items() if by == last))
        logger.warning(
            f"this is strongbox {ours}, older than {last}, which last changed {names}: install "
            "that version or a later one, unless you mean to roll back (`strongbox help upgrades`)"
        )


def changed_by(of: Any, operation: str) -> list[Any]:
    """The hosts that an operation has changed."""
    return [
        host
        for host, ops in of.ops.items()
        if operation in ops
        and ops[operation].operation_meta.is_complete()
        and ops[operation].operation_meta.did_change()
    ]


class _Record(BaseStateCallback):
    """Has each host that was changed keep the version, by the process that holds its lock."""

    @staticmethod
    def operation_end(of: Any, operation: str) -> None:
        ours = version.running()
        for host in changed_by(of, operation):
            lock = getattr(host.connector, "strongbox_lock", None)
            if lock and host.connector.strongbox_version != ours:
                host.connector.strongbox_version = ours
                with suppress(OSError):  # the next barrier tells that it is lost
                    lock.sendall(f"{ours}\n".encode())


def _all(act: Callable[[Any], None], hosts: Sequence[Any]) -> None:
    """At the same time on all; the first error ends the run."""
    acting = [gevent.spawn(_attempt, act, host) for host in hosts]
    gevent.joinall(acting)
    for one in acting:
        one.get()


def _attempt(act: Callable[[Any], None], host: Any) -> None:
    try:
        act(host)
    except (SSHException, EOFError, OSError) as error:
        why = str(error) or "closed by the host or the network"
        raise SessionError(
            f"{host.name}: its SSH connection was lost ({why}); nothing was changed: run again"
        ) from None


def _try_sudo(host: Any) -> None:
    if not host.connected:
        raise SessionError("it cannot be reached over SSH")
    tune(host)
    _check_sudo(host)
    told = getattr(host.connector, "strongbox_system", "")
    if told and not system_of(told):
        # Nobody knows what is meant to be there, and others are still judged.
        del host.connector.strongbox_system
        raise SessionError(
            f"{unserved({host.name: told})[0]}, which is not supported: see "
            "`strongbox help systems`"
        )


def _connect(host: Any) -> None:
    if not host.connected:
        host.connect(reason="the rest of the cluster is read and locked", raise_exceptions=True)
    tune(host)


def resume(host: Any) -> None:
    """Of a host that was rebooted and is connected again: its lock has ended with the boot before.

    :raises SessionError: when another run has taken it since.
    """
    tune(host)
    _lock(host)


def _transport(host: Any) -> Any:
    """None of @local and @fake."""
    client = getattr(host.connector, "client", None)
    return client.get_transport() if client is not None else None


def _sudo_remedy(host: Any, channel: Any, printed: str = "") -> SessionError:
    said = channel.makefile_stderr("rb").read().decode(errors="replace").strip()
    user = channel.get_transport().get_username()
    detail = f" ({said.splitlines()[0] if said else printed})" if said or printed else ""
    install = "install the package sudo there, and " if "not found" in said else ""
    without, line = "a password", f"{user} ALL=(ALL) NOPASSWD: ALL"
    if "must have a tty" in said:
        without, line = "a terminal", f"Defaults:{user} !requiretty"
    return SessionError(
        f"{host.name}: sudo does not work for {user} without {without}{detail}: {install}allow it "
        f"with '{line}' in /etc/sudoers.d; nothing was changed"
    )


def _named(command: str) -> str:
    """Put the operator and deploy into a session's first sudo command. The host's audit log
    attributes the session's later commands to them."""
    if not run_name():
        return command
    return command.replace("sudo -n ", f"sudo -n env {RUN_VARIABLE}={run_name()} ", 1)


def _check_sudo(host: Any) -> None:
    transport = _transport(host)
    if transport is None:
        return
    channel = transport.open_session()
    channel.exec_command(_named(f"sudo -n sh -c '{_TOLD} || true'"))
    if channel.recv_exit_status() != 0:
        raise _sudo_remedy(host, channel)
    _note(host, channel.makefile("rb").read().decode(errors="replace"))


def _note(host: Any, told: str) -> None:
    system, *last = told.split() or [":"]
    host.connector.strongbox_system = system.replace(":", " ")
    host.connector.strongbox_version = " ".join(last)


def _lock(host: Any) -> None:
    transport = _transport(host)
    if transport is None:
        return
    channel = transport.open_session()
    channel.exec_command(_named(HOLD))
    holder = f"{getpass.getuser()}@{socket.gethostname()}, process {os.getpid()}"
    channel.sendall(f"{holder}\n".encode())
    first = channel.makefile("rb").readline().decode(errors="replace").strip()
    if first.startswith("held "):
        host.connector.strongbox_lock = channel  # kept referenced, or paramiko closes it
        _, host.connector.strongbox_holder, told = first.split(maxsplit=2)
        _note(host, told)
        return
    if channel.recv_exit_status() == _CONFLICT:
        with suppress(OSError):
            channel.close()
        raise SessionError(
            f"{host.name}: another run holds the lock on this host ({first or 'unknown holder'}): "
            "wait until it ends. The lock is released when its SSH connection closes; if the "
            "machine that started it is lost, end the process that holds the lock on "
            f"{host.name}. Nothing was changed"
        )
    raise _sudo_remedy(host, channel, first)
