"""Code for hosts runs on a real Python 3.9, as on RHEL 9 and Amazon Linux 2023."""

import shlex
import subprocess

import pytest

from strongbox.engine.bundler import bundle_program
from tests.support.engine.bundler import PACKAGE, SENT
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import takes_long
from tests.support.hosts import oldest_programs
from tests.support.key_services.custody import bao
from tests.support.key_services.kmip import Platform
from tests.support.roles.volumes import key_service as boot
from tests.support.roles.volumes.key_service import aws, formatted, host

__all__ = ["aws", "bao", "formatted", "host"]
pytestmark = takes_long

CRYPTOGRAPHY = ("python3-cryptography", "python3-cffi-backend", "python3-six")


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """Debian 11's interpreter, with the library that KMIP needs."""
    root = tmp_path_factory.mktemp("python")
    for deb in oldest_programs.download(root, (*oldest_programs.WHOLE, *CRYPTOGRAPHY)):
        subprocess.run(["dpkg-deb", "-x", deb, root], check=True)
    (libraries,) = root.glob("usr/lib/*-linux-gnu")
    command = shlex.join(["env", f"LD_LIBRARY_PATH={libraries}", f"{root}/usr/bin/python3.9"])
    wrapper = root / "python3"
    wrapper.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    wrapper.chmod(0o755)
    assert subprocess.check_output([wrapper, "--version"]).startswith(b"Python 3.9.")
    return str(wrapper)


@pytest.mark.parametrize("path", SENT, ids=lambda path: str(path.relative_to(PACKAGE)))
def test_every_host_program_imports_on_python_3_9(python, path, tmp_path):
    (tmp_path / "program.py").write_text(bundle_program(path))
    result = subprocess.run(
        [python, "-ES", "-c", "import program"], cwd=tmp_path, capture_output=True, text=True,
        timeout=HANGS_S,
    )  # fmt: skip
    assert result.returncode == 0, result.stderr


def assert_key_is_delivered(host):
    boot.pinned(host)
    request = host.ask()
    key = request.key()
    request.ended(0)
    assert key == boot.CANARY


def test_boot_unlock_gets_its_key_from_aws_kms_on_python_3_9(python, host, aws):
    host.interpreter = python
    host.token(boot.wrap(aws))
    aws.next("reset", "denied")
    assert_key_is_delivered(host)


def test_boot_unlock_gets_its_key_from_vault_on_python_3_9(python, host, bao, monkeypatch):
    host.interpreter = python
    settings, secret = boot.of_vault(bao), boot.role(bao)
    assert boot.handed_over(host, monkeypatch, settings, secret.encode()) == ""
    boot.installed(host, monkeypatch, settings).write_text(secret)
    assert_key_is_delivered(host)


def test_boot_unlock_gets_its_key_from_kmip_on_python_3_9(python, host, tmp_path, monkeypatch):
    host.interpreter, host.python = python, "-I"
    with Platform(tmp_path) as platform:
        settings = boot.of_kmip(platform)
        credential = boot.known_by(settings)
        assert boot.handed_over(host, monkeypatch, settings, credential.encode()) == ""
        boot.installed(host, monkeypatch, settings).write_text(credential)
        assert_key_is_delivered(host)
