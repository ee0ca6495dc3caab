import os

import pytest

from tests.runner import jobs, suite
from tests.support.runner.project import FILES, commit, git, write


@pytest.fixture
def project(tmp_path, monkeypatch):
    """The tiny project, committed, as the working directory."""
    for path, text in FILES.items():
        write(tmp_path, path, text)
    git(tmp_path, "init", "-b", "main", "--template=")
    commit(tmp_path, "NOTICE")
    (tmp_path / ".lab").mkdir()
    monkeypatch.chdir(tmp_path)
    for name in [*os.environ]:
        if name.startswith(("MAKEFLAGS", *jobs._VARIATIONS)):
            monkeypatch.delenv(name)
    monkeypatch.setattr(jobs, "_POLL_S", 0.01)
    monkeypatch.setattr(suite, "PYTEST", ("sh", "pytest.sh"))
    return tmp_path
