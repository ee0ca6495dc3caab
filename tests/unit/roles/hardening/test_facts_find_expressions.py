"""The `find` expressions for files that a running service renames and deletes."""

import os
import subprocess

import pytest

from strongbox.roles.hardening.facts import build_non_private_find_expr


@pytest.mark.parametrize("is_deleted", [False, True])
def test_file_that_vanishes_during_the_search_is_not_reported(tmp_path, is_deleted):
    (tmp_path / "checkpoint.tmp").touch(0o600)
    action = ["-exec", "rm" if is_deleted else "true", "{}", ";"]
    expression = build_non_private_find_expr(str(os.getuid() + 1)).split()
    command = ["find", tmp_path, "-mindepth", "1", *action, *expression, "-print"]
    assert bool(subprocess.run(command, capture_output=True, check=False).stdout) != is_deleted
