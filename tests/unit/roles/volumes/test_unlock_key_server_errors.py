"""What a program prints about its failure is part of the message."""

import subprocess

import pytest

from strongbox.roles.volumes.boot import unlock_key_server


def test_unreadable_header_at_boot_has_the_reason_of_cryptsetup(tmp_path, monkeypatch):
    run, failing = subprocess.run, ["sh", "-c", r"printf 'not a valid\n\033LUKS' >&2; exit 1"]
    monkeypatch.setattr(subprocess, "run", lambda _, **options: run(failing, **options))
    with pytest.raises(unlock_key_server.KeyUnavailableError, match=r"\(not a valid LUKS\): check"):
        unlock_key_server.read_luks_metadata(str(tmp_path))
