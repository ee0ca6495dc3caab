"""Compares a signing key with the signers file without using the key, which may be locked."""

from __future__ import annotations

import base64
import hashlib
import re
import shlex
import subprocess
from pathlib import Path

from strongbox.compliance.cryptoperiods import today_utc
from strongbox.compliance.report_signing import NAMESPACE, ReportSigning, SigningError
from strongbox.operator_io.limited_read import read_file

_LINE = re.compile(r"\s*[^#\s]\S*\s+(?P<options>.*?)\b(ssh|ecdsa|sk)-\S+\s+(?P<key>AAAA[\w+/]+=*)")


def list_fingerprints(signing: ReportSigning) -> set[str]:
    """Return the SHA-256 fingerprints of the keys that may sign a report today."""
    path = Path(signing.signers).expanduser()
    text = read_file(path).decode("utf-8-sig", errors="replace") if path.is_file() else ""
    fingerprints = set()
    for line in filter(None, map(_LINE.match, text.splitlines())):
        options = dict(re.findall(r'([a-z-]+)="([^"]*)"', line["options"]))
        today = f"{today_utc():%Y%m%d}"
        namespaces = options.get("namespaces", "*").split(",")
        is_expired = options.get("valid-before", "9")[:8] <= today
        if is_expired or options.get("valid-after", "")[:8] > today:
            continue
        if {NAMESPACE, "*"}.isdisjoint(namespaces) or len(line["key"]) % 4:
            continue
        digest = hashlib.sha256(base64.b64decode(line["key"])).digest()
        fingerprints.add(f"SHA256:{base64.b64encode(digest).decode().rstrip('=')}")
    return fingerprints


def is_listed(signing: ReportSigning, key: str) -> bool:
    """Return whether the key in that file, a private or a public one, may sign."""
    command = ["ssh-keygen", "-l", "-E", "sha256", "-f", str(Path(key).expanduser())]
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, check=False, timeout=60
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise SigningError(
            f"ssh-keygen could not read {key} ({error}): install OpenSSH 8.9 or later"
        ) from None
    return not list_fingerprints(signing).isdisjoint(done.stdout.decode(errors="replace").split())


def list_setup_commands(signing: ReportSigning, key: str) -> list[str]:
    """Return the lines of shell that create a key, unless it exists, and list it as a signer's."""
    commands = []
    if not Path(key).expanduser().exists():
        folder, private = _quote(str(Path(key).parent)), _quote(key.removesuffix(".pub"))
        commands.append(f"mkdir -p -m 700 {folder} && ssh-keygen -q -t ed25519 -N '' -f {private}")
    show = "cat" if key.endswith(".pub") else "ssh-keygen -y -f"
    return [*commands, f'echo "$(id -un) $({show} {_quote(key)})" >>{_quote(signing.signers)}']


def format_start_command(signing: ReportSigning) -> str:
    return f'echo "# signed since $(date -u +%F)" >>{_quote(signing.signers)}'


def _quote(path: str) -> str:
    return f"~/{shlex.quote(path[2:])}" if path.startswith("~/") else shlex.quote(path)
