"""Self-tests the features of a host that a run relies on, reports every failure, and cleans up."""

from __future__ import annotations

import re
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from strongbox.roles.common.host.os_restrictions import read_systemd_drop_in_lines

TRIAL_UNIT = "strongbox-trial"
# Fixed names, so that the next run removes what a killed one has left.
_WORK = Path("/run/strongbox-trial.d")
_UNIT_FILE = Path(f"/run/systemd/system/{TRIAL_UNIT}.service")
_LIMIT_S = 300
# A drop-in's folders may be on a volume that does not exist yet.
_NOT_OVERRIDDEN = ("ExecStart", "ExecPaths", "ReadWritePaths", "RuntimeDirectory", "#")
_NO_CAUSE = re.compile("^Starting |^Failed to start |Failed with result ")


@dataclass(frozen=True)
class SelfTest:
    """One self-test of a host: a shell script, or a systemd unit that must start.

    :param what: the feature under test; the subject of the failure message.
    :param fix: what to do if it fails.
    :param script: for a shell, in an empty folder on a tmpfs.
    :param service: instead of a script, the ``[Service]`` section of a unit that is started.
    :param like: the service whose drop-ins also apply to the directives of that section.
    """

    what: str
    fix: str
    script: str = ""
    service: str = ""
    like: str = ""


def run_command_for_error(*command: str) -> str:
    """Run a command, and return why it failed or an empty string."""
    try:
        done = subprocess.run(
            command,
            cwd=_WORK,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            errors="replace",
            check=False,
            timeout=_LIMIT_S,
        )
    except subprocess.TimeoutExpired:
        return f"it did not end within {_LIMIT_S} s"
    except OSError as error:
        return str(error)
    stderr_tail = "; ".join(done.stderr.strip().splitlines()[-3:])[-400:]
    return (stderr_tail or f"exit status {done.returncode}") if done.returncode else ""


def render_test_unit(trial: SelfTest) -> str:
    """Return the unit file of a self-test, with the administrator's changes to its sandbox."""
    own = trial.service.splitlines()
    names = {line.partition("=")[0] for line in own if not line.startswith(_NOT_OVERRIDDEN)}
    changed = [
        line for line in read_systemd_drop_in_lines(trial.like) if line.partition("=")[0] in names
    ]
    head = ["[Service]", "Type=oneshot", f"TimeoutStartSec={_LIMIT_S}"]
    return "\n".join([*head, *own, *changed, ""])


def start_test_unit_for_error(trial: SelfTest) -> str:
    """Start a self-test's systemd unit, and return why it failed or an empty string.

    A unit file is used instead of systemd-run, because only then does systemd treat the directives
    as it does for a real service.
    """
    _UNIT_FILE.write_text(render_test_unit(trial))
    _UNIT_FILE.chmod(0o644)
    began = int(time.time())
    if not (why := run_command_for_error("systemctl", "start", TRIAL_UNIT)):
        return ""
    show = ["systemctl", "show", "-p", "LoadState", TRIAL_UNIT]
    loaded = subprocess.run(show, capture_output=True, text=True, check=False).stdout
    if "bad-setting" not in loaded and run_command_for_error(
        "systemctl", "is-failed", "--quiet", TRIAL_UNIT
    ):
        return ""  # it never ran: a policy against units in /run does not affect the real one
    query = ["journalctl", "-q", "-u", TRIAL_UNIT, "--since", f"@{began}", "-o", "cat"]
    logged = subprocess.run(query, capture_output=True, text=True, errors="replace", check=False)
    causes = [line for line in logged.stdout.splitlines() if not _NO_CAUSE.search(line)]
    return f"{'; '.join(causes[:3])[:400] or why} (see journalctl -u {TRIAL_UNIT})"


def clean_up_self_test() -> None:
    shutil.rmtree(_WORK, ignore_errors=True)
    if _UNIT_FILE.exists():
        _UNIT_FILE.unlink()
        for verb in ("stop", "reset-failed"):
            subprocess.run(["systemctl", verb, TRIAL_UNIT], capture_output=True, check=False)


def run_self_tests(trials: list[SelfTest]) -> list[str]:
    """Run all self-tests, and return one line for each that failed."""
    messages = []
    for trial in trials:
        clean_up_self_test()
        _WORK.mkdir(mode=0o700)
        try:
            why = (
                start_test_unit_for_error(trial)
                if trial.service
                else run_command_for_error("sh", "-ec", trial.script)
            )
        finally:
            clean_up_self_test()
        if why:
            messages.append(f"{trial.what} failed: {why}. To fix it, {trial.fix}")
    return messages
