import os
import subprocess
import sys
import tarfile

import pytest
from jinja2 import FileSystemLoader

from strongbox.engine import bundler
from strongbox.engine.templates import CachingEnvironment
from strongbox.operator_io import disk_cache
from strongbox.operator_io.disk_cache import load_or_compute
from strongbox.system.archive_spec import describe_archive


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_cache, "_FOLDER", tmp_path / "cache")
    return tmp_path / "cache"


def test_result_is_reused_until_its_inputs_change(folder):
    count = iter(range(9)).__next__
    assert [load_or_compute("a", inputs, count) for inputs in "xxyyx"] == [0, 0, 1, 1, 2]
    assert len([*folder.iterdir()]) == 1


def test_derived_result_is_reused_until_a_file_of_the_package_changes(tmp_path, monkeypatch):
    module, count = tmp_path / "package/roles/settings.py", iter(range(9)).__next__
    module.parent.mkdir(parents=True)
    monkeypatch.setattr(disk_cache, "_PACKAGE", tmp_path / "package")
    results = []
    for change in (module.touch, str, lambda: module.write_text("x = 1"), module.unlink):
        change()
        results.append(disk_cache.load_or_derive("a", count))
    assert results == [0, 0, 1, 2]


@pytest.mark.parametrize("damage", [lambda _: b"", lambda it: it[:-1], lambda it: it[:-1] + b"x"])
def test_damaged_file_is_replaced(folder, damage):
    load_or_compute("a", 1, lambda: "first")
    (file,) = folder.iterdir()
    file.write_bytes(damage(file.read_bytes()))
    assert load_or_compute("a", 1, lambda: "second") == "second"
    assert load_or_compute("a", 1, lambda: "third") == "second"


def test_result_is_computed_if_the_folder_cannot_be_written(folder):
    folder.touch()
    assert load_or_compute("a", 1, lambda: "result") == "result"


def test_no_other_user_can_write_whatever_the_umask(folder):
    umask = os.umask(0)
    try:
        load_or_compute("a", 1, str)
    finally:
        os.umask(umask)
    assert [it.stat().st_mode & 0o022 for it in (folder, *folder.iterdir())] == [0, 0]


def test_template_is_compiled_again_for_other_text_or_options(tmp_path):
    def render(text, **options):
        (tmp_path / "page").write_text(text)
        templates = CachingEnvironment(loader=FileSystemLoader(tmp_path), **options)
        return templates.get_template("page").render(it="<")

    assert [render("a{{ it }}"), render("a{{ it }}"), render("b{{ it }}")] == ["a<", "a<", "b<"]
    assert render("b{{ it }}", autoescape=True) == "b&lt;"


def test_changed_module_is_parsed_again(tmp_path):
    for name in "AB":
        (tmp_path / "module.py").write_text(f"{name} = 1\n")
        assert bundler._parse.__wrapped__(tmp_path / "module.py")[1][0][1] == {name}


def test_replaced_archive_is_listed_again(tmp_path):
    for version, is_outdated in (("3.8.4", True), ("3.9.9", False)):
        with tarfile.open(tmp_path / "new", "w") as archive:
            archive.addfile(tarfile.TarInfo(f"kafka/libs/zookeeper-{version}.jar"))
        source = (tmp_path / "new").replace(tmp_path / "kafka.tgz")
        assert describe_archive(str(source), "0" * 128).outdated == is_outdated


DATACLASSES_UNCHANGED = """
import dataclasses, pyinfra_cli.main
before = dict(vars(dataclasses))
from strongbox.cli import main
main.commands["ports"]
print(vars(dataclasses) == before)
"""


def test_standard_library_dataclasses_are_not_patched():
    command = [sys.executable, "-c", DATACLASSES_UNCHANGED]
    assert subprocess.check_output(command, text=True).strip() == "True"
