"""A host's download of an archive, with a curl that may not write files."""

import hashlib
import os
import subprocess

import pytest

from strongbox.engine.archive_operations import install_archive_commands
from strongbox.system.archive_spec import Archive


@pytest.mark.parametrize("exit_code", [0, 22])
def test_download_goes_through_a_pipe_and_its_failure_stops_the_script(tmp_path, exit_code):
    curl = tmp_path / "curl"
    curl.write_text(f"#!/bin/sh\ntest -p /dev/stdout && printf archive && exit {exit_code}\n")
    curl.chmod(0o755)
    archive = Archive("https://mirror.example/kafka.tgz", hashlib.sha512(b"archive").hexdigest())
    (command,) = install_archive_commands(archive)
    script = command.get_raw_value().replace(archive.install_base_dir, str(tmp_path / "opt"))
    result = subprocess.run(
        ["sh", "-c", script.partition('mkdir "$work/dist"')[0]], input=b"", capture_output=True,
        env={"PATH": f"{tmp_path}:{os.environ['PATH']}"}, check=False,
    )  # fmt: skip
    assert (bool(result.returncode), result.stderr) == (bool(exit_code), b"")
