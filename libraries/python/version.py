"""Computes strongbox's version from the time (UTC) and hash of its last code commit.

A version such as ``2026.12.22.104205+gd65b259`` needs neither a tag nor a manual increment, and
differs for two commits of the same second. The builds of strongbox and of the applications' library
use this module too.
"""

from __future__ import annotations

import os
import re
import subprocess
import time
from functools import cache
from importlib import metadata
from pathlib import Path

DISTRIBUTION = "kafka-strongbox"
UNKNOWN = "unknown"
_ROOT = Path(__file__).resolve().parents[1]
# `git archive` substitutes the commit's time and hash here.
_ARCHIVED = "$Format:%ct %H$"
# Only these paths affect the version, as an operator may keep a cluster's settings in a clone.
_CODE = (
    "pyproject.toml",
    "strongbox",
    "roles",
    "deploys",
    "config.py",
    "docs",
    "CHANGELOG.md",
    "libraries",
)
_GENERATED = re.compile(r"cache|\.egg-info|/build/|/target/")


@cache
def get_running_version() -> str:
    """Return the version of the running code.

    In a source tree it is computed afresh, since the sources may have changed after installation.
    """
    if (_ROOT / "deploys").exists():
        return _version_from_sources()
    try:
        return metadata.version(DISTRIBUTION)
    except metadata.PackageNotFoundError:
        return UNKNOWN


def building() -> str:
    """Return the version of the package that setuptools is building. Called several times per
    build.
    """
    packed = Path("PKG-INFO")  # in an sdist
    if packed.exists():
        return str(re.findall(r"(?m)^Version: (.+)$", packed.read_text(encoding="utf-8"))[0])
    return _version_from_sources()


def version_sort_key(version: str) -> tuple[int, ...]:
    """Return a sort key for `version`. Commits of the same second compare equal.

    The key is empty for an invalid version, and for one that names no commit, since a copy's files
    may be newer than the code in them.
    """
    match = re.fullmatch(r"(\d{1,9}(?:\.\d{1,9})*)(?:\+g[\w.]+)?", version, re.ASCII)
    return tuple(map(int, match[1].split("."))) if match else ()


def _version_from_sources() -> str:
    try:
        return _version_from_git()
    except OSError, ValueError, subprocess.CalledProcessError:  # no git, or no clone
        return (
            _version_from_mtimes()
            if "Format" in _ARCHIVED
            else _format_commit_version(*_ARCHIVED.split())
        )


def _version_from_git() -> str:
    """Return the version of a Git clone.

    Uncommitted changes add ``.changed``, and advance the time to that of the newest changed file.
    """
    commit_time, commit = _run_git(
        "rev-list", "--max-count=1", "--timestamp", "HEAD", "--", *_CODE
    ).split()
    status = _run_git(
        "status", "--porcelain", "-z", "--no-renames", "--untracked-files=all", *_CODE
    )
    changed = [_ROOT / line[3:] for line in status.split("\0") if line]
    times = [int(path.lstat().st_mtime) for path in changed if os.path.lexists(path)]
    return _format_commit_version(max([int(commit_time), *times]), commit) + (
        ".changed" if changed else ""
    )


def _version_from_mtimes() -> str:
    """Return the version of a copy without Git, from its newest file other than build output and
    caches.
    """
    paths = [path for name in _CODE for path in (_ROOT / name, *(_ROOT / name).rglob("*"))]
    written = [path for path in paths if not _GENERATED.search(str(path.relative_to(_ROOT)))]
    times = [path.lstat().st_mtime for path in written if path.is_file()]
    # The library's copy of this module can be anywhere, with no sources around it.
    return _format_timestamp(max(times, default=Path(__file__).lstat().st_mtime)) + "+changed"


def _format_commit_version(made: int | str, commit: str) -> str:
    return f"{_format_timestamp(int(made))}+g{commit[:7]}"


def _format_timestamp(second: float) -> str:
    parts = time.strftime("%Y %m %d %H%M%S", time.gmtime(second)).split()
    # Without leading zeros, as installers normalise it.
    return ".".join(str(int(part)) for part in parts)


def _run_git(*words: str) -> str:
    """Run git on this clone and return its output.

    The repository is named explicitly, which skips git's ownership check: its code is running
    anyway.
    """
    repo_options = (f"--git-dir={_ROOT / '.git'}", f"--work-tree={_ROOT}", "--no-optional-locks")
    # A minimal environment, so that git never inherits the CA passphrase.
    environment = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
    return subprocess.run(
        ["git", *repo_options, *words], cwd=_ROOT, env=environment, capture_output=True, check=True,
        encoding="utf-8", errors="surrogateescape",
    ).stdout  # fmt: skip
