"""Begins a run: tunes the SSH connections, tests sudo and the hosts' identities, and locks the
hosts against a second run.
"""

from __future__ import annotations

import getpass
import os
import re
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import gevent
from paramiko import SSHException
from pyinfra import logger, state
from pyinfra.api.state import BaseStateCallback

from strongbox import version
from strongbox.engine import host_enrollment, pyinfra_patches, ssh_channel
from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.host.identity_files import PINNED_MARKER
from strongbox.engine.host_identity import HostIdentityError, allow_unlock_on_ssh_key, get_pin
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_options import SessionError, get_run_options, is_urgent_run
from strongbox.engine.run_state import get_connection_state, get_run_state
from strongbox.engine.ssh.connector import StrongboxConnector, use_ssh_channel
from strongbox.engine.ssh_frame import FramedCommand, FrameError
from strongbox.operator_io.text import escape_unprintable
from strongbox.system.distros import explain_unsupported_hosts, find_distro

KEEPALIVE_S = 30
# A host whose kernel has acknowledged nothing for this long is lost. Otherwise the run would wait
# for TCP's own timeout, a quarter of an hour. A host that is only busy still acknowledges.
UNANSWERED_S = 60
LOCK = "/run/strongbox.lock"
#: Held by the one run that may change the host now, also while several runs share `LOCK`.
TURN_LOCK = f"{LOCK}.turn"
# On each host: the version of strongbox that last changed it.
VERSION_FILE = "/etc/strongbox/version"
_PINNED = "+pinned"
# Shell that prints the host's distribution, that version, and whether the host has a pin.
_PRINT_HOST_INFO = (
    '{ (. /etc/os-release; echo "$ID:$VERSION_ID") 2>/dev/null || echo :; }; '
    f"cat {VERSION_FILE} 2>/dev/null; [ ! -e {PINNED_MARKER} ] || echo {_PINNED}"
)
_CONFLICT, _OVERTAKEN = 75, 76
_BEAT_S = 10
_RECORD_WAIT_S = 10
_VERSION_REPLIES = (b"recorded", b"unrecorded")
_MAX_LINE = 300
# The lock is held by a process that reads this channel until it closes, so however the run ends,
# even by SIGKILL, the lock ends with the connection. A line on the channel is "share", "resume", or
# the version of a run that has changed the host. The reply to a version is "recorded" or
# "unrecorded". The holder reads without a timeout, as one could cut a line in two. Its Bash reads
# neither .bashrc nor BASH_ENV, which could set one with TMOUT.
#
# A child prints heartbeats until the holder's end closes their pipe, descriptor 7. They make the
# host's kernel notice a peer that has silently vanished. The peer's kernel acknowledges them, so an
# operator who waits at a prompt keeps the lock.
#
# "share" makes LOCK a shared lock and frees TURN_LOCK. Only a holder with the argument "urgent" or
# "reclaim" accepts a shared LOCK, so other runs stay excluded, and so do earlier releases. The
# first line of LOCK.by describes the holder. Its last line is the latest run since the boot that
# was not urgent, from which "reclaim" learns of a run that came between two connections.
#
# "resume" takes TURN_LOCK back, unless another run has had it meanwhile. The reply names that run.
_HOLD_LOCK = (
    f"bash --norc -p -c 'umask 077; by={LOCK}.by turn={TURN_LOCK}; exec 9>>{LOCK} 8>>$turn; "
    f'chmod 600 {LOCK}; IFS= read -r who; me="$who, held here by process $$"; alone=1; '
    "flock --nonblock 9 || { alone=; [[ $0 =~ ^(urgent|reclaim)$ ]] && "
    "flock --nonblock --shared 9; } || "
    f"{{ cat $by; exit {_CONFLICT}; }}; flock -w 1 8 || {{ cat $turn; exit {_CONFLICT}; }}; "
    'echo "$me" >$turn; last=$(tail -n 1 $by 2>/dev/null); '
    'if [[ $0 = reclaim && $last && $last != "$who,"* ]]; then '
    f'echo "$last"; exit {_OVERTAKEN}; fi; '
    'if [[ $0 != urgent ]]; then echo "$me" >$by; '
    'elif [[ $alone ]]; then printf "%s\\n" "$me" "$last" >$by; fi; '
    f"echo held $$ $({_PRINT_HOST_INFO}); "
    f"exec 7> >(exec 8>&- 9>&-; while read -r -t {_BEAT_S}; [ $? -gt 128 ]; do echo; done); "
    "while IFS= read -r line; do "
    'if [[ $line = share ]]; then [[ $0 = urgent ]] || echo "$me; it is only waiting, and can be '
    'interrupted and resumed" >$by; flock --shared 9; flock -u 8; '
    'elif [[ $line = resume ]]; then if flock -w 1 8 && [[ $(cat $turn) = "$me" ]]; then '
    '[[ $0 = urgent ]] || echo "$me" >$by; echo resumed; else echo "after $(cat $turn)"; exit; fi; '
    f"elif [[ $line ]]; then (umask 022; mkdir -p {Path(VERSION_FILE).parent}; "
    f'echo "$line" >{VERSION_FILE}) && echo recorded || echo unrecorded; fi; '
    "done'"
)


class LockHeldError(SessionError):
    """Another run holds a host's lock."""


def tune_ssh_connection(host: Any) -> None:
    """Put a host's SSH connection under `ssh_channel`, and set TCP_NODELAY, keepalive and a timeout
    for unacknowledged data.

    paramiko leaves Nagle's algorithm on, which costs about 40 ms for each command. Without
    keepalive, firewalls would drop hosts that wait at a barrier.
    """
    transport = _get_ssh_transport(host)
    if transport is None:
        return
    use_ssh_channel(host)
    transport.set_keepalive(KEEPALIVE_S)
    if isinstance(host.connector, StrongboxConnector):
        host.connector.name_host_if_disconnected()
    # a connection through a jump host has none
    setsockopt = getattr(transport.sock, "setsockopt", None)
    if setsockopt is not None:
        setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if user_timeout := getattr(socket, "TCP_USER_TIMEOUT", None):  # Linux
            setsockopt(socket.IPPROTO_TCP, user_timeout, UNANSWERED_S * 1000)


def connect_and_lock_hosts(exclusive: bool = True) -> None:
    """Connect to all hosts, test sudo and take their locks. This is the first line of every deploy.

    Each host calls it, and the work is done once for all. A pinned host proves its identity
    in the first command: see `host_identity`.

    :param exclusive: hold each host's lock for as long as this run is connected; a read-only deploy
        passes False. A dry run never locks, as that would be a side effect.
    :raises SessionError: if sudo does not work, or another run holds a lock.
    """
    once_per_run("session", lambda: _connect_and_lock_all(exclusive))
    host_enrollment.plan_enrollment()


def begin_read_only_run() -> dict[str, str]:
    """Begin a deploy that only reports on hosts, and tolerates those that cannot be inspected.

    :return: the reason for each host of the run that cannot be inspected, by name.
    :raises SessionError: if the hooks of `strongbox.runtime.preflight` are not installed.
    """
    return once_per_run("session", _find_unusable_hosts)


def _find_unusable_hosts() -> dict[str, str]:
    get_run_options()
    problems: dict[str, str] = {}

    def check_host(host: Any) -> None:
        try:
            _call_translating_ssh_errors(_check_host_is_usable, host)
        except HostIdentityError as error:
            problems[host.name] = error.format_line(host.name)
        except SessionError as error:
            problems[host.name] = str(error).removeprefix(f"{host.name}: ")

    targets = [host for host in state.inventory if state.is_host_in_limit(host)]
    _run_on_all_hosts(check_host, targets)
    report_downgrade(targets)
    return problems


def _connect_and_lock_all(exclusive: bool) -> None:
    # Even with --limit, as what may be done to one host depends on all the others.
    present = [item for item in state.inventory if item.name not in get_run_options().absent]
    everyone = sorted(present, key=lambda item: item.name)
    _run_on_all_hosts(_connect, everyone)
    options = get_run_options()
    if [(deploy.name, deploy.has_own_steps) for deploy in options.deploys] == [("unlock", False)]:
        allow_unlock_on_ssh_key(everyone)
    _admit_hosts(everyone, exclusive)
    has_plan = not any(deploy.sets_exit_code for deploy in options.deploys)
    report_downgrade(everyone, is_change=exclusive and has_plan and not options.is_essential)
    options.after_locking()
    _record_changes(state)


def _admit_hosts(hosts: Sequence[Any], exclusive: bool) -> None:
    """Test the hosts' identities and sudo, lock them, and enroll those that are confirmed.

    :raises HostIdentityError: naming all hosts that fail, so that one confirmation is enough.
    """
    may_change = exclusive and not get_run_options().dry
    over_ssh = [host for host in hosts if _get_ssh_transport(host) is not None]
    host_enrollment.waive_confirmed_pins(over_ssh, may_change)
    refusals: dict[Any, HostIdentityError] = {}

    def acquire(host: Any) -> None:
        refusals.pop(host, None)
        try:
            (_acquire_host_lock if may_change else _check_sudo)(host)
            if get_connection_state(host).claims_pin:
                host_enrollment.refuse_without_pin(host)
        except HostIdentityError as error:
            refusals[host] = error

    # Every run locks the same host first, so of two simultaneous runs one gets all the locks.
    _run_on_all_hosts(acquire, hosts[:1])
    _run_on_all_hosts(acquire, hosts[1:])
    while answered := host_enrollment.ask_for_fingerprints(it for it in hosts if it in refusals):
        _run_on_all_hosts(acquire, answered)
    if refusals:
        raise host_enrollment.merge_refusals([*refusals.values()])
    host_enrollment.enroll_once_approved(over_ssh, may_change, _run_on_all_hosts)


def find_unproven_hosts(hosts: Sequence[Any]) -> dict[str, HostIdentityError]:
    """Return the refusal of each connected host that does not prove its pin, by name."""

    def test(host: Any) -> None:
        tune_ssh_connection(host)
        with suppress(SessionError, FrameError):  # the run reports any other when it begins
            ssh_channel.require_identity(host)

    pins = {host: pin for host in hosts if (pin := get_pin(host))}
    _run_on_all_hosts(test, [host for host in pins if _get_ssh_transport(host) is not None])
    return {host.name: pin.refusal for host, pin in pins.items() if pin.refusal}


def lock_single_host(host: Any, exclusive: bool) -> None:
    """Test sudo on one host, and take its lock if *exclusive*, in a run that has no cluster."""
    _call_translating_ssh_errors(_connect, host)
    once_per_run(f"admit {host.name}, {exclusive}", lambda: _admit_hosts([host], exclusive))
    once_per_run("version recorder", lambda: _record_changes(host.state))


def _is_changed_by_newer_version(host: Any) -> bool:
    own = version.version_sort_key(version.get_running_version())
    return () < own < version.version_sort_key(get_connection_state(host).last_version or "")


def report_downgrade(hosts: Sequence[Any], is_change: bool = False) -> None:
    """Tell the operator, before any change, if a newer strongbox last changed a host.

    :param is_change: the run may revert that version's work, which is destructive. Any other run
        goes on after a warning, and leaves that version on record.
    """
    newer = [*filter(_is_changed_by_newer_version, hosts)]
    if not newer:
        return
    changed = {host.name: get_connection_state(host).last_version or "" for host in newer}
    last = max(changed.values(), key=version.version_sort_key)
    names = " ".join(sorted(name for name, by in changed.items() if by == last))
    own = version.get_running_version()
    text = (
        f"this is strongbox {own}, older than {last}, which last changed {names}: install that "
        "version or a later one (`strongbox help upgrade-strongbox`)"
    )
    once_per_run(text, partial(logger.warning, text))
    if is_change:
        warn_of_destructive_change(f"this run downgrades {names} from strongbox {last} to {own}")
        for host in newer:
            get_connection_state(host).is_downgraded = True


def hosts_changed_by_operation(of: Any, operation: str) -> list[Any]:
    """Return the hosts that an operation has changed."""
    return [
        host
        for host, ops in of.ops.items()
        if operation in ops
        and ops[operation].operation_meta.is_complete()
        and ops[operation].operation_meta.did_change()
    ]


def _record_changes(of: Any) -> None:
    pyinfra_patches.end_aborted_operations(hosts_changed_by_operation)
    of.add_callback_handler(_VersionRecorder())


class _VersionRecorder(BaseStateCallback):
    """Records the strongbox version on each changed host, through the process that holds
    its lock.
    """

    @staticmethod
    def operation_end(of: Any, operation: str) -> None:
        own_version = version.get_running_version()
        outdated = [
            host
            for host in hosts_changed_by_operation(of, operation)
            if get_connection_state(host).lock
            and get_connection_state(host).last_version != own_version
            and not _keeps_newer_version(host)
        ]
        _run_on_all_hosts(partial(_record_version, own_version), outdated)


def _keeps_newer_version(host: Any) -> bool:
    """An older version's unlock or renewal must not let its next deploy pass unapproved."""
    is_downgraded = get_connection_state(host).is_downgraded
    return _is_changed_by_newer_version(host) and not is_downgraded


def _record_version(own_version: str, host: Any) -> None:
    """Have a host store the version, and wait for that: it may drop what is still unread when the
    run disconnects.
    """
    get_connection_state(host).last_version = own_version
    command = get_connection_state(host).require_lock()
    command.seconds_left = _RECORD_WAIT_S
    reply: bytes | None = b""
    with suppress(FrameError, SSHException, OSError, EOFError):  # a barrier reports a lost lock
        command.send(f"{own_version}\n".encode())
        while reply is not None and reply not in _VERSION_REPLIES:
            reply = command.read_line()
    if reply != b"recorded":
        logger.warning(
            f"{host.name}: it did not confirm writing {VERSION_FILE}, so an older strongbox may "
            "not notice a downgrade: check that file"
        )


def _run_on_all_hosts(act: Callable[[Any], None], hosts: Sequence[Any]) -> None:
    """Call *act* for all hosts in parallel, wait for them all, and raise the first error."""
    greenlets = [gevent.spawn(_call_translating_ssh_errors, act, host) for host in hosts]
    gevent.joinall(greenlets)
    for greenlet in greenlets:
        greenlet.get()


def _call_translating_ssh_errors(act: Callable[[Any], None], host: Any) -> None:
    try:
        act(host)
    except FrameError as error:
        raise SessionError(f"{host.name}: {error}; nothing was changed") from None
    except (SSHException, EOFError, OSError) as error:
        why = str(error) or "closed by the host or the network"
        raise SessionError(
            f"{host.name}: its SSH connection was lost ({why}); nothing was changed: run again"
        ) from None


def _check_host_is_usable(host: Any) -> None:
    if not host.connected:
        raise SessionError("it cannot be reached over SSH")
    tune_ssh_connection(host)
    _check_sudo(host)
    os_release = get_connection_state(host).os_release
    if os_release and not find_distro(os_release):
        # Nothing is known about what such a host should have, and the other hosts are still
        # checked.
        get_connection_state(host).os_release = None
        raise SessionError(
            f"{explain_unsupported_hosts({host.name: os_release})[0]}, which is not supported: see "
            "`strongbox help support-matrix`"
        )


def _connect(host: Any) -> None:
    if not host.connected:
        host.connect(reason="the rest of the cluster is read and locked", raise_exceptions=True)
    tune_ssh_connection(host)


def relock_after_reboot(host: Any) -> None:
    """Tune the new connection to a rebooted host, and take its lock again.

    :raises SessionError: if another run has taken the lock meanwhile.
    """
    tune_ssh_connection(host)
    try:
        _acquire_host_lock(host)
    except FrameError as error:
        raise SessionError(f"{host.name}: {error}") from None


def share_host_lock(host: Any) -> None:
    """Let urgent runs work on a locked host, one at a time, until `reclaim_host_lock`."""
    get_connection_state(host).is_lock_shared = True
    with suppress(OSError, EOFError):  # the lock is lost, and reclaiming it deals with that
        get_connection_state(host).require_lock().channel.sendall(b"share\n")


def reclaim_host_lock(host: Any) -> None:
    """Exclude all other runs again from a host whose lock was shared, and may have been lost.

    :raises LockHeldError: while another run works there.
    :raises SessionError: if a run that is not urgent has been there.
    """
    shared = get_connection_state(host).require_lock().channel
    _acquire_host_lock(host, is_reclaimed=True)
    get_connection_state(host).is_lock_shared = False
    with suppress(OSError, EOFError):
        shared.close()


def resume_host_lock(host: Any) -> str:
    """Exclude all other runs again from a host whose lock was shared, if none has been there.

    :return: what has happened instead, or an empty string.
    """
    command = get_connection_state(host).require_lock()
    command.seconds_left = UNANSWERED_S * 2
    reply: bytes | None = b""
    try:
        command.send(b"resume\n")
        while reply in (b"", *_VERSION_REPLIES):  # a heartbeat, or a late reply to the version
            reply = command.read_line()
    except FrameError:
        reply = None
    if reply is None:
        return f"this run has lost its lock on {host.name}"
    if reply != b"resumed":
        other = escape_unprintable(reply[:_MAX_LINE].decode(errors="replace"))
        return f"another run has worked on {host.name} ({other.removeprefix('after ')})"
    get_connection_state(host).is_lock_shared = False
    return ""


def _get_ssh_transport(host: Any) -> Any:
    """Return a host's paramiko transport, or None for the connectors @local and @fake."""
    client = getattr(host.connector, "client", None)
    return client.get_transport() if client is not None else None


def _check_sudo(host: Any) -> None:
    if _get_ssh_transport(host) is not None:
        with closing(FramedCommand(f"echo $({_PRINT_HOST_INFO})")) as command:
            _store_os_and_strongbox_version(host, _start_and_read_line(host, command))


def _start_and_read_line(host: Any, command: FramedCommand, stdin: str = "") -> str:
    """Start a command as root, and return the first line that it prints."""
    ssh_channel.start_first_command(host, command)
    command.send(stdin.encode())
    return escape_unprintable((command.read_line() or b"")[:_MAX_LINE].decode(errors="replace"))


def _store_os_and_strongbox_version(host: Any, reply: str) -> None:
    system, *last = reply.split() or [":"]
    connection = get_connection_state(host)
    connection.os_release = system.replace(":", " ")
    connection.claims_pin = _PINNED in last
    connection.last_version = " ".join(word for word in last if word != _PINNED)


def _describe_run(host: Any) -> str:
    """Return what another operator is told about the run that holds a lock."""
    names = [it.name.replace("_", "-") for it in get_run_state(host.state).deploys if it.name]
    return (
        f"{' and '.join(names) or 'a deploy'} since {time.strftime('%F %T', time.gmtime())} UTC by "
        f"{getpass.getuser()}@{socket.gethostname()}, process {os.getpid()}"
    )


def _acquire_host_lock(host: Any, is_reclaimed: bool = False) -> None:
    connection = get_connection_state(host)
    if not is_reclaimed:
        if _get_ssh_transport(host) is None:
            return
        connection.lock_owner = _describe_run(host)
    mode = " reclaim" if is_reclaimed else " urgent" if is_urgent_run() else ""
    command = FramedCommand(_HOLD_LOCK + mode, reads_stdin=True, lingers=False)
    first = _start_and_read_line(host, command, f"{connection.lock_owner}\n")
    if held := re.fullmatch("held ([0-9]+) (.*)", first):
        connection.lock, connection.lock_holder_pid = command, held[1]
        _store_os_and_strongbox_version(host, held[2])
        return
    with closing(command):
        errors = escape_unprintable(
            b" ".join(command.read_stderr())[-_MAX_LINE:].decode(errors="replace")
        )
    if command.status == _OVERTAKEN:
        raise SessionError(
            f"{host.name}: another run has worked here while this one was disconnected ({first}): "
            "run again, which resumes"
        )
    if command.status == _CONFLICT:
        raise LockHeldError(
            f"{host.name}: another run holds the lock on this host ({first or 'unknown holder'}): "
            "wait until it ends, or have it interrupted and repeated later. The lock is released "
            "when its SSH connection closes; if the machine that started it is lost, end the "
            f"process that holds the lock on {host.name}. Nothing was changed"
        )
    raise FrameError(f"{LOCK} could not be locked ({errors or first}): check bash and flock there")
