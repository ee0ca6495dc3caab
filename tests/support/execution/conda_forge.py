"""Installs programs that Debian lacks from conda-forge, with micromamba."""

import subprocess
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory


def install(prefix, *packages):
    """:param packages: may begin with options of ``micromamba create``."""
    with TemporaryDirectory(dir=prefix.parent) as root:
        subprocess.run(
            ["micromamba", "create", "--yes", "--quiet", f"--root-prefix={root}",
             f"--prefix={prefix}", "--override-channels", "--channel=conda-forge", *packages],
            check=True,
        )  # fmt: skip


@contextmanager
def installed(*packages):
    """Yield a temporary prefix. It can be large, so it is not left in pytest's folders."""
    with TemporaryDirectory(prefix="conda-") as folder:
        install(Path(folder, "env"), *packages)
        yield Path(folder, "env")
