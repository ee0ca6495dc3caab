"""Shell commands that start a systemd service and wait for readiness or new keystores."""

from __future__ import annotations

from collections.abc import Callable

from pyinfra.api.command import StringCommand

from strongbox.engine.commands import Commands
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.engine.wait_status import WaitCommand
from strongbox.operator_io.mask_secrets import mask_text_secrets
from strongbox.services.host.readiness import StartWait, wait_until_command_succeeds
from strongbox.services.host.service_state import RENEWED, STORES
from strongbox.services.java_service import fail_as_unmounted_command
from strongbox.services.start_failure import Redact, StartAttempt, StartCallCommand, StartCommand

#: A shell command that succeeds once a service is ready, or a function that returns a call which
#: waits for that with `host.readiness.wait_until_ready`.
ReadinessCheck = str | Callable[[StartWait], HostCall[None]]
#: Shell for the seconds since boot, a clock that cannot be set.
UPTIME = "$(cut -d . -f 1 /proc/uptime)"
_LONGEST_RELOAD_S = 600


def wait_for_keystore_reload_command(unit: str, digest: str, timeout_s: float) -> StringCommand:
    """Return a command that waits until the process reports that it uses the keystores and
    truststores on disk.

    The command fails if the process reports that it refused them, or after the timeout. That
    begins again, for up to ten minutes, while the thread that loads them is ready to run or has
    used 1% of a CPU: a busy host needs minutes for it.

    :param digest: a shell command that prints one SHA-256 over those files.
    """
    status_file = f"/run/strongbox-{unit}/stores"  # systemd recreates the folder at each start
    timeout = f"{timeout_s:.0f}"
    # Prints the state and CPU ticks of RenewedTls.java's thread, whose name Java shortens.
    print_loader_thread = (
        f"cat /proc/$(systemctl show -P MainPID {unit}.service 2>/dev/null)/task/*/stat "
        """2>/dev/null | awk '$2 ~ /^.strongb.*store/ { print $3, $14 + $15; exit }'"""
    )
    assess_loader_thread = (
        f"set -- $({print_loader_thread}); busy=; case ${{1:-}} in "
        f'"") seen="it is stopped, or still starting: see journalctl -u {unit}";; '
        f'[Tt]) seen="it is frozen (systemctl kill --signal CONT {unit})";; '
        "[RD]) busy=1;; "
        f"*) [ $(($2 - ticks)) -lt {timeout} ] || busy=1; "
        'seen="it is not loading any. /run may be full, or a dynamic broker configuration points '
        'to other files: strongbox help troubleshooting";; esac; ticks=${2:-0}; '
        'case $busy in 1) seen="it is still loading them, on a busy host: run again";; esac; '
        f'[ -z "$busy" ] || [ {UPTIME} -ge $last ] || ends=$(({UPTIME} + {timeout}))'
    )
    return WaitCommand(
        f"set -- $({print_loader_thread}); ticks=${{2:-0}}; "
        f"last=$(({UPTIME} + {_LONGEST_RELOAD_S})); "
        f"ends=$(({UPTIME} + {timeout})); stores=$({digest}); "
        f'until timeout 5 grep -qsx "{RENEWED} $stores" {status_file}; do '
        f'why=$(timeout 5 sed -n "s/^refused $stores //p" {status_file} 2>/dev/null | head -n 1 | '
        "tr -cd '[:print:]' | cut -c 1-300); "
        f"now={UPTIME}; if [ $now -ge $ends ]; then {assess_loader_thread}; fi; "
        'if [ -n "$why" ] || [ $now -ge $ends ]; then '
        f'echo "$(uname -n): {unit} does not use the certificates on disk: '
        '${why:-it gives no reason. Last seen: $seen}" >&2; exit 1; fi; '
        "sleep 0.2; done",
        condition=f"{unit} to load the new certificates",
    )


def record_loaded_keystores_command(unit: str, digest: str) -> StringCommand:
    """Return a command that records that the running process uses the keystores and truststores now
    on disk.

    It writes as the service's user, who has the unit's name and owns the folder.

    :param digest: a shell command that prints one SHA-256 over those files.
    """
    path = f"/run/strongbox-{unit}/started-with"
    return StringCommand(
        f"stores=$({digest}) && setpriv --reuid={unit} --regid={unit} --clear-groups sh -c "
        f'\'umask 077; {{ sed "/^{STORES} /d" {path}; echo "{STORES} $0"; }} >{path}.new && '
        f'mv -f {path}.new {path}\' "$stores"'
    )


#: The start timeout, in seconds, for a service's helper units, long enough for a busy host.
HELPER_START_TIMEOUT_S = 120


def daemon_reload_command(unit: str) -> str:
    """Return a command that makes systemd reread its unit files, if this unit is enabled or active.

    Any other unit needs no reload here: the run goes on to `start_unit_commands`, whose ``systemctl
    enable`` reloads all units.
    """
    return (
        f"if systemctl is-enabled --quiet {unit}.service 2>/dev/null || "
        f"systemctl is-active --quiet {unit}.service; then systemctl daemon-reload; fi"
    )


def start_unit_commands(
    unit: str,
    verb: str,
    ready: ReadinessCheck,
    timeout_s: int,
    hint: str,
    logs: str = "",
    redact: Redact = mask_text_secrets,
    setting: str = "",
) -> Commands:
    """Yield the commands that start or restart a unit and wait until it is ready.

    If either fails, it names the cause and quotes the unit's logs.

    :param verb: ``start`` or ``restart``.
    :param timeout_s: seconds without progress until the start counts as failed.
    :param hint: where the operator should look next, for the error.
    :param logs: the folder of the unit's log files, if it has any.
    :param redact: masks the secrets in the lines that are quoted.
    :param setting: the name of the setting for *timeout_s*, for the error.
    """
    attempt = StartAttempt(f"{unit}.service", logs, redact)
    # A unit whose condition is not met is skipped without an error, and would be waited for.
    yield StartCommand(
        f"systemctl enable --quiet {unit}.service && systemctl {verb} {unit}.service && "
        f'if [ "$(systemctl show -P ConditionResult {unit}.service)" = no ]; then '
        f"{fail_as_unmounted_command(unit)}; fi",
        condition=f"{unit} to {verb}",
        attempt=attempt,
    )
    wait = StartWait(unit, timeout_s, hint, setting)
    call = (
        host_call(wait_until_command_succeeds, wait, ready)
        if isinstance(ready, str)
        else ready(wait)
    )
    yield StartCallCommand(
        call.within(wait.longest_s).labelled(unit),
        condition=f"{unit} to become ready",
        attempt=attempt,
    )
