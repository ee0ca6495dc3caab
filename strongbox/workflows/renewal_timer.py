"""Renders the systemd units of a cluster's renewal timer, and manages them on this machine."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.secret_source import Secret
from strongbox.operator_io.unattended_command import find_last_error_line
from strongbox.pki.ca_passphrase import CREDENTIAL

_UNITS = Path("/etc/systemd/system")
_HEADER = "# Written by `strongbox schedule`. To add settings, use `systemctl edit`."
_TIMER = f"""{_HEADER}
[Unit]
Description=Renew the certificates of the Kafka cluster {{cluster}} every day

[Timer]
OnCalendar=daily
RandomizedDelaySec=1h
Persistent=true

[Install]
WantedBy=timers.target
"""
_PULL = "timeout 300 git pull --ff-only"
# The journal shows a line of priority 0 on every terminal.
_ALERT = (
    '[ "$$SERVICE_RESULT" = success ] || { echo "<0>%n has failed: see journalctl -u %n"; '
    '{ echo "See journalctl -u %n"; journalctl -q -u %n -n 20 -o cat; } | '
    'mail -s "%n has failed on %H" "$$USER"; }'
)


@dataclass(frozen=True)
class RenewalJob:
    """What the timer runs, where and as whom.

    :param variables: its environment, which every user of the machine can read.
    :param pulls: it runs ``git pull`` first.
    :param metrics_file: for ``strongbox certs --prometheus``; empty for none.
    """

    folder: Path
    inventory: str
    user: str
    variables: Mapping[str, str]
    pulls: bool = False
    metrics_file: str = ""


@dataclass(frozen=True)
class RenewalTimer:
    cluster: str

    @property
    def name(self) -> str:
        return f"strongbox-renew-{self.cluster}"

    @property
    def is_installed(self) -> bool:
        return (_UNITS / f"{self.name}.timer").exists()

    @property
    def _credential(self) -> str:
        return f"/etc/{self.name}.credential"

    def render_units(self, job: RenewalJob, is_sealed: bool) -> dict[str, str]:
        """Return the text of each unit by its name. They outlast upgrades, so they use only public
        commands.
        """
        strongbox, inventory = [sys.executable, "-P", "-m", "strongbox"], ["-i", job.inventory]
        metrics = ["--prometheus", job.metrics_file] if job.metrics_file else []
        commands = (
            ["run", "rotate-certs", "-y", *inventory],
            ["schedule", "--check", *inventory],
            ["certs", "-q", *inventory, *metrics],
        )
        lines = [
            _HEADER,
            "[Unit]",
            f"Description=Renew the certificates of the Kafka cluster {self.cluster}",
            "Wants=network-online.target",
            "After=network-online.target",
            "",
            "[Service]",
            "Type=oneshot",
            "TimeoutStartSec=12h",
            f"User={job.user}",
            # With "/." a name may end in a space or a backslash. With "-" the alert still runs
            # after the folder has moved.
            f"WorkingDirectory=-{_escape_specifiers(str(job.folder))}/.",
            *(f"Environment={_quote('='.join(item))}" for item in job.variables.items()),
        ]
        if is_sealed:
            lines.append(f"LoadCredentialEncrypted={CREDENTIAL}:{self._credential}")
        if job.pulls:  # if that fails, the renewal still runs
            lines.append(f"ExecStartPre=-{_PULL}")
        lines += [f"ExecStart=:{_join([*strongbox, *words])}" for words in commands]
        if job.pulls:  # and this reports the failure
            lines.append(f"ExecStart={_PULL}")
        lines.append(f"ExecStopPost=-/bin/sh -c '{_ALERT}'")
        return {
            f"{self.name}.service": "\n".join([*lines, ""]),
            f"{self.name}.timer": _TIMER.format(cluster=self.cluster),
        }

    def install(self, job: RenewalJob, passphrase: Secret | None) -> None:
        """Write the units and start the timer.

        :param passphrase: it is sealed, so that only the service gets it.
        """
        units = self.render_units(job, is_sealed=passphrase is not None)
        if passphrase:
            self._seal(passphrase)
        else:
            _run_as_root(["rm", "-f", self._credential])
        with tempfile.TemporaryDirectory() as folder:
            for name, text in units.items():
                Path(folder, name).write_text(text)
            paths = [str(Path(folder, name)) for name in units]
            _run_as_root(["install", "-D", "-m", "644", "-t", str(_UNITS), *paths])
        _run_as_root(["systemctl", "daemon-reload"])
        _run_as_root(["systemctl", "enable", "--now", f"{self.name}.timer"])

    def _seal(self, passphrase: Secret) -> None:
        """Have root read the passphrase from a pipe of this process, as sudo may record stdin."""
        read_end, write_end = os.pipe()
        with os.fdopen(read_end, "rb"):
            with os.fdopen(write_end, "wb") as pipe:
                pipe.write(passphrase.reveal().encode())
            source = f"/proc/{os.getpid()}/fd/{read_end}"
            _run_as_root(
                ["systemd-creds", "encrypt", f"--name={CREDENTIAL}", source, self._credential]
            )

    def run_now(self) -> str:
        """Run the service as the timer does. Return its last output if it fails, otherwise ""."""
        started = int(time.time())
        try:
            _run_as_root(["systemctl", "start", f"{self.name}.service"])
        except OperatorError as error:
            selection = ["-u", self.name, "--since", f"@{started}", "-n", "30"]
            return _run_as_root(["journalctl", "-q", "-o", "cat", *selection]) or str(error)
        return ""

    def remove(self) -> None:
        _run_as_root(["systemctl", "disable", "--now", f"{self.name}.timer"])
        if self._has_failed():
            _run_as_root(["systemctl", "reset-failed", f"{self.name}.service"])
        units = [str(_UNITS / f"{self.name}.{kind}") for kind in ("service", "timer")]
        _run_as_root(["rm", "-f", *units, self._credential])
        _run_as_root(["systemctl", "daemon-reload"])

    def describe_failure(self) -> list[str]:
        """Return a note if this machine has the timer, and its last run has failed."""
        if not (self.is_installed and self._has_failed()):
            return []
        return [f"the renewal timer's last run has failed: sudo journalctl -e -u {self.name}"]

    def _has_failed(self) -> bool:
        command = ["systemctl", "is-failed", f"{self.name}.service"]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0


def _escape_specifiers(text: str) -> str:
    if not text.isprintable():
        raise OperatorError(f"{text!r} has characters that a systemd unit cannot hold: rename it")
    return text.replace("%", "%%")


def _quote(word: str) -> str:
    escaped = _escape_specifiers(word).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def _join(words: Sequence[str]) -> str:
    return " ".join(map(_quote, words))


def _run_as_root(command: Sequence[str]) -> str:
    """Return a command's output. sudo asks for its password on the terminal."""
    words = [*command] if os.geteuid() == 0 else ["sudo", *command]
    try:
        result = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    except FileNotFoundError:
        raise OperatorError(f"{words[0]} is not installed: install it, and run again") from None
    if result.returncode:
        reason = find_last_error_line(result.stderr)
        raise OperatorError(f"`{' '.join(words)}` failed ({reason}): fix that, and run again")
    return result.stdout.decode(errors="replace")
