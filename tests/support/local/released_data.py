"""Data stored by released versions, for several test files."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

RELEASED = Path(__file__).parents[2] / "data/released"


@pytest.fixture
def released(tmp_path: Path) -> Path:
    """A copy of the released data, with the private file modes that Git does not preserve."""
    for name in ("ca", "custody", "clients"):
        shutil.copytree(RELEASED / name, tmp_path / name)
    for name in ("ca-passphrase", "custody-identity"):
        shutil.copy(RELEASED / name, tmp_path)
    for path in tmp_path.rglob("*"):
        path.chmod(0o700 if path.is_dir() else 0o600)
    return tmp_path


FORMAT_5 = Path(__file__).parents[2] / "data/format-5/luks"
