"""Runs an earlier release against today's lab."""

import subprocess
import sys

from lab.state import PROJECT
from tests.support.execution.speed import HANGS_S


def extract_release(commit, tree):
    archive = subprocess.run(["git", "archive", commit], cwd=PROJECT, capture_output=True)
    assert archive.returncode == 0, f"this clone lacks commit {commit}: git fetch --unshallow"
    extract = ["tar", "-x", "-C", tree, "--anchored", "--exclude", "lab"]
    subprocess.run(extract, input=archive.stdout, check=True)
    (tree / "lab").symlink_to(PROJECT / "lab")
    for settings in tree.glob("group_data/*.py"):
        settings.write_text(settings.read_text().replace("_lab.authority_dir", "_lab.ca_dir"))
    return tree


def drop_driver_import(inventory):
    """The lab's drivers import strongbox by names that early releases lack. Their inventory only
    asks whether hosts have their own kernel, which these do."""
    text = inventory.read_text().replace("from lab.lifecycle import driver as _driver\n", "")
    inventory.write_text(text.replace("_driver(_lab).own_kernel", "True"))


def run_release(cluster, tree, *words, **environment):
    """Run ``python -m WORDS`` in an extracted release."""
    return subprocess.run(
        [sys.executable, "-m", *words], cwd=tree,
        env=cluster.environment(PYTHONPATH=str(tree), **environment),
        stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=HANGS_S,
    )  # fmt: skip
