"""The requirements.lock of a new cluster folder, compared with the project's dependencies."""

import re
import tomllib
from pathlib import Path
from types import SimpleNamespace

from click.testing import CliRunner
from packaging.requirements import Requirement

from strongbox.cli.new import new
from strongbox.workflows.new import folder_template

PROJECT = Path(__file__).parents[4]


def read_pins(path):
    entries = re.findall(r"(?m)^([\w.-]+)==(\S+).*\n((?: +--hash=.*\n)*)", path.read_text())
    assert all(hashes for _, _, hashes in entries)
    return {name: version for name, version, _ in entries}


def test_a_new_folder_pins_the_tested_versions_by_hash(tmp_path):
    assert CliRunner().invoke(new, [str(tmp_path / "payments")]).exit_code == 0
    pins = read_pins(tmp_path / "payments/requirements.lock")
    assert pins.items() - read_pins(PROJECT / "requirements.lock").items() == set(), "make lock"
    declared = tomllib.loads((PROJECT / "pyproject.toml").read_text())
    needed = declared["project"]["dependencies"] + declared["build-system"]["requires"]
    needed += declared["project"]["optional-dependencies"]["pkcs11"]
    assert all(pins[item.name] in item.specifier for item in map(Requirement, needed))
    assert "pytest" not in pins


def test_the_lock_of_another_version_is_kept_and_reported(tmp_path):
    words = [str(tmp_path / "payments")]
    assert "requirements.lock is not" not in CliRunner().invoke(new, words).output
    (tmp_path / "payments/requirements.lock").write_text("other\n")
    assert "requirements.lock is not this version's" in CliRunner().invoke(new, words).output
    assert (tmp_path / "payments/requirements.lock").read_text() == "other\n"


def test_requirements_txt_that_names_no_package_is_reported(tmp_path, monkeypatch):
    installed = SimpleNamespace(read_text=lambda _: '{"url": "file:///clone", "dir_info": {}}')
    monkeypatch.setattr(folder_template, "distribution", lambda _: installed)
    words, note = [str(tmp_path / "payments")], "requirements.txt names no package"
    assert note in CliRunner().invoke(new, words).stderr
    assert note in CliRunner().invoke(new, [*words, "--ci", "github"]).stderr
    with (tmp_path / "payments/requirements.txt").open("a") as file:
        file.write("git+https://git.example.com/strongbox@0123abc\n")
    assert note not in CliRunner().invoke(new, words).output


def test_no_dependency_has_one_of_our_names_which_anyone_could_register_on_pypi():
    declared = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]
    extras = declared["optional-dependencies"]
    needed = [item for items in (declared["dependencies"], *extras.values()) for item in items]
    assert [item for item in needed if "strongbox" in item] == []
