"""Keeps Git from converting the line endings of a cluster's files, as it does on Windows."""

from __future__ import annotations

from pathlib import Path

from strongbox.operator_io import git

_RULES = (
    "# Keys and reports must stay byte for byte, and bash and OpenSSH need LF.",
    "/ca/** -text",
    "/custody/** -text",
    "/evidence/** -text",
    "/ci/run text eol=lf",
    "/dist/*.sha512 text eol=lf",
    "/known_hosts text eol=lf",
    "/report_signers text eol=lf",
)


def protect_line_endings(folder: Path) -> bool:
    """Add the rules that the folder's ``.gitattributes`` lacks, and return whether it changed."""
    return git.add_attributes(folder, _RULES)
