"""Finds the state in a cluster's folder that other clones do not have yet."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

import click

from strongbox.operator_io import git


def list_uncommitted(paths: Iterable[Path]) -> list[Path]:
    """Return those of the files and folders that have changes to commit; none without Git."""
    found = []
    for path in paths:
        if root := git.find_work_tree(path):
            status = ("--no-optional-locks", "--literal-pathspecs", "status", "--porcelain")
            with suppress(git.GitError):  # the check for tracked secrets reports that Git fails
                if git.run_git(root, *status, "--untracked-files=all", "--", path.resolve()):
                    found.append(path)
    return found


def remind_to_commit(paths: Iterable[Path], steps: Sequence[str] = ()) -> None:
    """End a command with the files and folders that have changes to commit, if any.

    :param steps: what else is left to do.
    """
    if names := [os.path.relpath(path) for path in list_uncommitted(paths)]:
        steps = [*steps, f"commit {' and '.join(names)}"]
    if steps:
        click.echo("\n    ".join(["to do next:", *steps]), err=True)
