"""A clone with core.autocrlf=true has the same bytes, as its scripts go to hosts unchanged."""

import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[4]
FILES = (".gitattributes", "strongbox/roles/volumes/scripts/guard.sh", "config.py")


def test_checkout_with_autocrlf_keeps_unix_line_endings(tmp_path):
    for name in FILES:
        shutil.copy(ROOT / name, tmp_path)
    for command in ("init -q", "add .", "checkout-index --all --prefix=clone/"):
        words = ["git", "-c", "core.autocrlf=true", *command.split()]
        subprocess.run(words, cwd=tmp_path, check=True)
    for name in FILES:
        assert (tmp_path / "clone" / Path(name).name).read_bytes() == (ROOT / name).read_bytes()
