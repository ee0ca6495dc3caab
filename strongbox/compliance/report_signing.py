"""Signs a report's checksums and verifies that signature, with OpenSSH's ``ssh-keygen -Y``."""

from __future__ import annotations

import datetime
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from strongbox.operator_io import atomic_write
from strongbox.operator_io.child_process import run_until_exit
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import escape_unprintable

SUMS = "SHA256SUMS"
SIGNATURE = f"{SUMS}.sig"
#: Keeps a signature for another purpose, such as a Git commit, from passing as a report's.
NAMESPACE = "strongbox-report"
_START = re.compile(r"^[ \t]*#[ \t]*signed since\b:?(.*)", re.IGNORECASE | re.MULTILINE)
_TIMEOUT_S = 300  # it may ask for a passphrase, or a touch of a security key
# By the words with which ssh-keygen refuses a line of the signers file.
_LINE_PROBLEMS = {
    "signature namespace": f'is for other namespaces; add "{NAMESPACE}" to sign reports',
    "has expired": "has a valid-before date before the report; sign with a current key",
    "not yet valid": "has a valid-after date after the report; check that date and the clock",
    "bad options": "has invalid options; write one name without spaces, any options, and the key",
}


class _SignersFileError(ValueError):
    """The signers file refuses a key for another reason than that it is not listed."""


class SigningError(OperatorError):
    """A report cannot be signed, or signatures cannot be checked at all."""


@dataclass(frozen=True)
class ReportSigning:
    """The files with which reports are signed and verified.

    :param key: an SSH private key, or the public key of one in ssh-agent; empty for none.
    :param signers: the keys that may sign, in OpenSSH's format for allowed signers.
    """

    key: str
    signers: str

    @property
    def is_in_use(self) -> bool:
        """Whether stored reports are expected to be signed, if not on this machine."""
        return bool(self.key) or Path(self.signers).expanduser().exists()

    def read_start_date(self) -> datetime.date | None:
        """Return the earliest day that a ``# signed since`` line of the signers file states.

        The reports cannot tell when signing began, as their signatures can be removed.
        """
        path = Path(self.signers).expanduser()
        text = read_file(path).decode("utf-8-sig", errors="replace") if path.is_file() else ""
        try:
            days = [datetime.date.fromisoformat(day.strip()) for day in _START.findall(text)]
        except ValueError:
            raise SigningError(
                f"{self.signers}: a `# signed since` line has no valid date: write it as "
                "`# signed since YYYY-MM-DD`"
            ) from None
        return min(days, default=None)

    def require_files(self) -> None:
        """Raise `SigningError` if a file is missing, which should be known before a long run."""
        if self.key and not Path(self.key).expanduser().is_file():
            raise SigningError(
                f"evidence_signing_key: {self.key} does not exist: correct the path, or create the "
                "key (see `strongbox help report-signing`)"
            )
        if self.key:
            self._find_signers_file()

    def sign_folder(self, folder: Path, time: datetime.datetime) -> None:
        """Write the signature of a report's checksums, and check that it would be accepted."""
        key = Path(self.key).expanduser().absolute()
        done = _run_ssh_keygen("-Ysign", "-f", key, stdin=read_file(folder / SUMS))
        if done.returncode:
            reason = escape_unprintable(" ".join(done.stderr.decode(errors="replace").split()))
            raise SigningError(
                f"the report was not stored, as {self.key} could not sign it ({reason[-300:]}): "
                "correct evidence_signing_key, or add the key to ssh-agent"
            )
        atomic_write.write_atomically(folder / SIGNATURE, done.stdout)
        try:
            self.verify_folder(folder, time)
        except _SignersFileError as error:
            raise SigningError(f"the report was not stored, as {error}") from None
        except ValueError:
            raise SigningError(
                f"the report was not stored, as {self.signers} does not accept {self.key}: add a "
                "line with a name for the signer and the public key (see `strongbox help "
                "report-signing`)"
            ) from None

    def verify_folder(self, folder: Path, time: datetime.datetime) -> str:
        """Return who signed a report's checksums.

        :param time: that of the report, at which the signer's key must have been valid.
        :raises ValueError: with the reason why the signature is not accepted.
        """
        # Local time, as OpenSSH before 9.1 takes no other.
        when = f"-Overify-time={time.astimezone():%Y%m%d%H%M%S}"
        common = ("-f", self._find_signers_file(), "-s", (folder / SIGNATURE).absolute(), when)
        found = _run_ssh_keygen("-Yfind-principals", *common)
        names, errors = found.stdout.decode(errors="replace"), found.stderr
        sums = read_file(folder / SUMS)
        for name in names.splitlines():
            done = _run_ssh_keygen("-Yverify", *common, "-I", name, stdin=sums)
            if not done.returncode:
                return escape_unprintable(name)
            errors += done.stderr
        problem = self._describe_signers_problem(errors)
        if names and problem:
            check = ("-Ycheck-novalidate", "-s", (folder / SIGNATURE).absolute())
            problem = "" if _run_ssh_keygen(*check, stdin=sums).returncode else problem
        if problem:
            raise _SignersFileError(f"its key is not valid in {self.signers}: {problem}")
        raise ValueError(
            f"it was modified: {SUMS} does not match its signature; restore the report's folder "
            "from your archive"
            if names
            else f"{SIGNATURE} is damaged, or its key is not valid in {self.signers}: restore the "
            "report's folder from your archive, or list the key if it is one of yours"
        )

    def _describe_signers_problem(self, errors: bytes) -> str:
        """Return why a key that may be listed is refused, given ssh-keygen's errors; or nothing."""
        content = read_file(self._find_signers_file())
        if b"\0" in content:
            return "OpenSSH does not read that file's encoding; save it as UTF-8"
        for words, problem in _LINE_PROBLEMS.items():
            if line := re.search(rf":(\d+): .*{words}", errors.decode(errors="replace")):
                return f"line {line[1]} {problem}"
        return ""

    def _find_signers_file(self) -> Path:
        if not (path := Path(self.signers).expanduser().absolute()).is_file():
            raise SigningError(
                f"evidence_signers_file: {self.signers} does not exist: create it with a line for "
                "each signer, a name and the public key (see `strongbox help report-signing`)"
            )
        return path


def _run_ssh_keygen(*words: str | Path, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    try:
        command = ["ssh-keygen", "-q", "-n", NAMESPACE, *map(str, words)]
        return run_until_exit(command, stdin=stdin, timeout=_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise SigningError(
            f"ssh-keygen, which signs and verifies reports, failed ({error}): it needs OpenSSH 8.9 "
            "or later"
        ) from None
