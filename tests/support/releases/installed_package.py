"""Builds the package and installs it with ``pip``, outside the clone."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[3]
LATER = "9999.0.0"
_OFFLINE = (
    "-q",
    "--disable-pip-version-check",
    "--no-deps",
    "--no-build-isolation",
    "--no-compile",
)
_OWN = 'dynamic = ["version"]'
_NOT_COPIED = (
    ".git", ".venv", ".lab", "tests", "target", "__pycache__", "*.egg-info",
    ".*cache",  # other processes may write there during the copy
)  # fmt: skip


@dataclass(frozen=True)
class Installed:
    """A virtual environment that cannot import from the clone."""

    python: Path

    def run(
        self, folder: Path, *words: str, before: Sequence[str] = (), **variables: str
    ) -> subprocess.CompletedProcess[str]:
        kept = {name: os.environ[name] for name in ("PATH", "HOME", "LANG") if name in os.environ}
        return subprocess.run(
            [*before, self.python, *words], cwd=folder,
            env=kept | {"PYINFRA_PROGRESS": "off"} | variables,
            capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False,
        )  # fmt: skip

    def pip(self, *words: str | Path) -> None:
        """Install with pip, offline. Reinstalls, as pip also sees the clone's own installation."""
        command = [self.python, "-m", "pip", "install", *_OFFLINE, "--force-reinstall", *words]
        subprocess.run(command, check=True)

    def shell(self, folder: Path, commands: str) -> subprocess.CompletedProcess[str]:
        """Run shell commands as a user who has activated the environment."""
        pip = f'pip() {{ python -m pip "$@" {shlex.join(_OFFLINE)}; }}'
        path = f"{self.python.parent}:{os.environ['PATH']}"
        return subprocess.run(
            ["bash", "-ec", f"{pip}\n{commands}"], cwd=folder, env=os.environ | {"PATH": path},
            capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False,
        )  # fmt: skip


class Repository:
    """A Git repository with a copy of the clone's files. Each commit has its own version."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        ignored = shutil.ignore_patterns(*_NOT_COPIED)
        shutil.copytree(PROJECT, folder, symlinks=True, ignore=ignored)
        self._git("init", "-q")

    def commit(self, version: str = "") -> str:
        """Commit the files, and return the commit's URL for pip.

        :param version: a fixed version to use instead of the dynamic one.
        """
        project = self.folder / "pyproject.toml"
        named = f'version = "{version}"' if version else _OWN
        text, found = re.subn(r'(?m)^(dynamic|version) = .*"\]?$', named, project.read_text())
        assert found == 1
        project.write_text(text)
        self._git("add", "-A")
        self._git("commit", "-q", "-m", "Release")
        return f"git+{self.folder.as_uri()}@{self._git('rev-parse', 'HEAD')}"

    def wheel(self) -> Path:
        """Build a wheel from the current files, and return its path."""
        build = "import setuptools.build_meta as backend; print(backend.build_wheel('..'))"
        result = subprocess.run(
            [sys.executable, "-c", build],
            cwd=self.folder, check=True, capture_output=True, text=True,
        )  # fmt: skip
        return self.folder.parent / result.stdout.split()[-1]

    def _git(self, *words: str) -> str:
        author = ("-c", "user.name=test", "-c", "user.email=test@example.com")
        command = ["git", "-C", self.folder, *author, *words]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def releases(folder: Path) -> tuple[str, str]:
    """Return pip URLs for the current package and for a later version of it."""
    repository = Repository(folder / "repository")
    return repository.commit(), repository.commit(LATER)


def install(folder: Path) -> Installed:
    """Build a wheel, and install it in a new environment."""
    repository = Repository(folder / "source")
    repository.commit()
    installed = environment(folder)
    installed.pip(repository.wheel())
    return installed


def environment(folder: Path) -> Installed:
    """Create an environment that has the package's dependencies, but not the package."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder / "env"], check=True)
    # Python does not process the .pth files of a directory that is added this way, so the clone's
    # editable installation is not importable.
    (found,) = (folder / "env/lib").glob("python*/site-packages")
    (found / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    return Installed(folder / "env/bin/python")
