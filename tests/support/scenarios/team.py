"""Keeps a scenario's folder in Git, with further clones. They share the lab's CAs and keys."""

from contextlib import contextmanager

from tests.support.cluster.git_clones import commit_all, git


def share_folder(cluster):
    """Commit the folder, and clone it for a colleague and for the timer."""
    git(cluster.folder, "init")
    commit_all(cluster.folder)
    for name in ("colleague", "timer"):
        git(cluster.lab.folder, "clone", cluster.folder, name)


@contextmanager
def in_clone(cluster, name):
    own, cluster.folder = cluster.folder, cluster.lab.folder / name
    try:
        yield
    finally:
        cluster.folder = own
