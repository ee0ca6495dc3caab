"""Finds the base commit of a change, and the files that differ from it."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path


class GitError(Exception):
    """Git could not answer; the message is one line with the fix."""


def _git(project: Path, *arguments: str, check: bool = True) -> str:
    result = subprocess.run(
        ["git", *arguments], cwd=project, stdin=subprocess.DEVNULL, capture_output=True,
        text=True, check=False,
    )  # fmt: skip
    if check and result.returncode != 0:
        cause = result.stderr.strip().partition("\n")[0]
        raise GitError(f"git {arguments[0]}: {cause}: run this in a clone of the repository")
    return result.stdout.strip("\n")


def list_files(project: Path) -> list[str]:
    """Return the files that git tracks or would add."""
    files = _git(project, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    return [path for path in files.split("\0") if (project / path).is_file()]


def find_clean_commit(project: Path) -> str:
    """Return HEAD; empty if the work tree differs from it, or is not a clone."""
    options = ("--porcelain=v2", "--branch", "--untracked-files=normal")
    status = _git(project, "--no-optional-locks", "status", *options, check=False)
    # Only headers begin with "#". Any other line is a changed file.
    found = re.fullmatch(r"# branch\.oid (\w+)(\n#.*)*", status)
    return found[1] if found else ""


def is_shallow(project: Path) -> bool:
    return _git(project, "rev-parse", "--is-shallow-repository") == "true"


def find_base(project: Path, requested: str = "") -> str:
    """Return the commit to compare with.

    1. The requested one, or the commit at which HEAD branched off it.
    2. Where HEAD branched off main, if there are commits or uncommitted changes since.
    3. The parent of HEAD, or the empty tree if it has none.
    """
    head = _git(project, "rev-parse", "HEAD")
    if requested:
        if base := _git(project, "merge-base", "--", head, requested, check=False):
            return base
        raise GitError(
            f"BASE={requested} is not a commit of this history: fetch it, or leave BASE out"
        )
    for main in ("origin/main", "main"):
        if base := _git(project, "merge-base", head, main, check=False):
            if base != head or list_changed(project, head):
                return base
            break
    parent = _git(project, "rev-parse", "--quiet", "--verify", "HEAD^", check=False)
    return parent or _git(project, "hash-object", "-t", "tree", "--stdin")


def list_changed(project: Path, base: str) -> list[str]:
    """Return the files that differ from the base: uncommitted, new and deleted ones too, and both
    names of a renamed one."""
    tracked = _git(project, "diff", "-z", "--name-only", "--no-renames", base, "--")
    untracked = _git(project, "ls-files", "-z", "--others", "--exclude-standard")
    return sorted({*tracked.split("\0"), *untracked.split("\0")} - {""})
