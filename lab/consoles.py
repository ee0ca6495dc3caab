"""Reads the fingerprints on the machines' consoles, as an operator does before an unlock."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from lab.state import console_lines


def read_fingerprint(console: Path) -> str:
    """Return the last fingerprint in a console's log; empty if there is none."""
    text = "\n".join(console_lines(console))
    found = re.findall(r"Fingerprint of \S+ for strongbox: ([0-9a-f-]{29})", text)
    return found[-1] if found else ""


def format_fingerprint_option(consoles: Mapping[str, Path]) -> list[str]:
    """Return the arguments that give a deploy the fingerprints of these consoles, by host."""
    found = {name: read_fingerprint(console) for name, console in consoles.items()}
    entries = [f"{name}:{fingerprint}" for name, fingerprint in found.items() if fingerprint]
    return ["--data", f"common_identity_confirm={','.join(entries)}"] if entries else []
