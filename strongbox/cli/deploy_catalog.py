"""Finds the deploys that can be run in the current folder, and their help."""

from __future__ import annotations

import ast
from pathlib import Path

from strongbox.runtime.deploys_on_command_line import PACKAGE
lazy from strongbox.operator_io.limited_read import read_file

_PACKAGED = Path(__file__).parents[1] / "deploys"


def list_packaged_deploys() -> dict[str, Path]:
    """Return the source of each of strongbox's deploys, by its name on the command line."""
    return _list_files(_PACKAGED)


def list_deploys() -> dict[str, str]:
    """Return pyinfra's argument for each deploy, by its name on the command line.

    The folder's file is preferred, as an operator may have added to it. A folder that an earlier
    release created lacks the newer ones.
    """
    packaged = {name: f"{PACKAGE}.{path.stem}" for name, path in list_packaged_deploys().items()}
    return packaged | {name: str(path) for name, path in _list_files(Path("deploys")).items()}


def _list_files(folder: Path) -> dict[str, Path]:
    return {path.stem.replace("_", "-"): path for path in sorted(folder.glob("[!_.]*.py"))}


def read_docstring(path: Path) -> str:
    """Return a deploy's docstring without importing it, which needs a running pyinfra."""
    try:
        # `read_file` imports pyinfra, which `strongbox run` would then load twice.
        source = path.read_bytes() if path.parent == _PACKAGED else read_file(path)
        return ast.get_docstring(ast.parse(source)) or ""
    except OSError, SyntaxError, ValueError:
        return ""  # pyinfra reports the error
