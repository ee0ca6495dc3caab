"""A huge or deeply nested file gets one line, in a process with 1 GB of address space."""

import subprocess
import sys
from pathlib import Path

import pytest

from strongbox.custody import age_identity
from strongbox.workflows.new import declaration, folder_template
from tests.fake.conftest import ended
from tests.support.roles.audit.events import FILE

STRONGBOX = Path(sys.executable).with_name("strongbox")
REPORT = "evidence/payments/2027-01-01T000000Z/report.json"
LISTENERS = {"COMPANY": {"port": 9095, "issuers": "input", "applications": {"a": "CN=a,O=Bank"}}}


@pytest.fixture
def folder(tmp_path):
    files = declaration.render_host_files("payments", declaration.make_example_hosts(1))
    folder_template.write(folder := tmp_path / "payments", "premises", files)
    declare(folder, custody_recipients=[age_identity.create_age_identity(tmp_path / "id.age")])
    return folder


def declare(folder, **settings):
    with (folder / "group_data/payments.py").open("a") as file:
        file.writelines(f"{key} = {value!r}\n" for key, value in settings.items())


def write_huge(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("wb") as file:
        file.truncate(1 << 30)


def write_nested(path):
    path.write_text('{"class_uid":' * 200_000)


def run(folder, *words):
    command = ["prlimit", "--as=1000000000", STRONGBOX, *words]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("write", [write_huge, write_nested])
@pytest.mark.parametrize("words", [["input"], [FILE, "--against", "input"]])
def test_audit_export_or_checkpoints(tmp_path, write, words):
    write(tmp_path / "input")
    (line,) = ended(run(tmp_path, "audit", "check", *words), 1, "input").splitlines()
    assert ("larger than" in line) is (write is write_huge)


def test_report(folder):
    write_huge(folder / REPORT)
    assert f"{REPORT} is larger than 256 MiB" in " ".join(ended(run(folder, "evidence"), 1).split())


def test_issuers_of_a_listener(folder, monkeypatch):
    monkeypatch.setenv("STRONGBOX_CA_PASSPHRASE", "a passphrase for this test")
    # Deriving the key from the passphrase takes 1 GiB.
    subprocess.run([STRONGBOX, "ca", "init"], cwd=folder, capture_output=True, check=True)
    write_huge(folder / "input")
    declare(folder, kafka_listeners=LISTENERS)
    ended(run(folder, "ca", "sign", "-y"), 1, "input: it is larger than 32 MiB")


def test_settings_file(folder):
    write_huge(folder / "group_data/all.py")
    ended(run(folder, "ports"), 1, "all.py", "larger than 32 MiB")
