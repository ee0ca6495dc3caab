"""Downloading and unpacking the guests' kernel, from small packages in which `ls` is the kernel."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from lab import kernel

needs_patchelf = pytest.mark.skipif(not shutil.which("patchelf"), reason="needs patchelf")
LIBRARIES = "usr/lib/elsewhere"
# ls needs libselinux, which needs libpcre2. libgcc-s1 is not on the mirror.
DEPENDS = {
    "user-mode-linux": "libc6 (>= 2.38), libselinux1 | libother, uml-utilities",
    "libselinux1": "libc6, libpcre2-8-0",
    "libpcre2-8-0": "libc6",
    "libc6": "libgcc-s1",
}


def list_loaded(program):
    variables = {"LD_TRACE_LOADED_OBJECTS": "1"}
    output = subprocess.check_output([program], cwd=program.parent, env=variables, text=True)
    return [program.parent / path for path in re.findall(r"(\S*/\S+) \(0x", output)]


def put(path, source=None):
    path.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, path) if source else path.touch()


@pytest.fixture
def archives(tmp_path, monkeypatch):
    (tmp_path / "installed/6.1.0").mkdir(parents=True)
    monkeypatch.setattr(kernel, "INSTALLED_MODULES", tmp_path / "installed")
    return tmp_path / "dist"


@pytest.fixture
def mirror(tmp_path, monkeypatch):
    """A folder for each package, with other paths than Debian's. Downloading one builds it."""
    mirror, program = tmp_path / "mirror", Path("/bin/ls")
    for name, depends in DEPENDS.items():
        put(control := mirror / name / "DEBIAN/control")
        control.parent.chmod(0o755)
        control.write_text(f"Package: {name}\nVersion: 9\nArchitecture: all\nDepends: {depends}\n")
    put(mirror / "user-mode-linux/usr/libexec/linux.uml", program)
    put(mirror / "user-mode-linux/usr/lib/modules/9.0.1/modules.order")
    for library in list_loaded(program):
        package = next((it for it in DEPENDS if it[:6] == library.name[:6]), "libc6")
        put(mirror / package / LIBRARIES / f"{library.name}.0", library)
        (mirror / package / LIBRARIES / library.name).symlink_to(f"{library.name}.0")

    def apt_of(suite, folder):
        folder.mkdir(parents=True)
        return ["sh", "-c", 'dpkg-deb -Znone --build "$0/$2" "$2_9_all.deb"', str(mirror)]

    monkeypatch.setattr(kernel, "apt_of", apt_of)
    return mirror


@needs_patchelf
def test_kernel_with_further_libraries_and_other_paths_uses_only_its_own(archives, mirror):
    messages = []
    fetched = kernel.fetch(archives, messages.append)
    assert (fetched.release, fetched.options) == ("9.0.1", ("seccomp=auto",)), messages
    loaded = list_loaded(fetched.program)
    assert {it.parent for it in loaded} == {kernel.folder(archives)} == {*archives.iterdir()}
    assert "libpcre2-8.so.0" in {it.name for it in loaded}


@needs_patchelf
@pytest.mark.parametrize(
    ("file", "replace", "cause"),
    [
        (f"libc6/{LIBRARIES}/libc.so.6", os.symlink, "have no file libc.so.6"),
        ("user-mode-linux/usr/libexec/linux.uml", shutil.copy, "./linux.uml: exit code 1"),
    ],
)
def test_unusable_download_falls_back_with_its_cause(archives, mirror, file, replace, cause):
    (mirror / file).unlink()
    replace("/bin/false", mirror / file)
    messages = []
    assert kernel.fetch(archives, messages.append) == kernel.installed()
    assert "6.1.0, which is slower" in messages[-1] and cause in messages[-1]
    assert [*archives.iterdir()] == []


def test_kernel_of_an_earlier_download_is_used_and_stays_available(archives, monkeypatch):
    monkeypatch.setattr(kernel, "_download", pytest.fail)
    earlier = archives / "linux-7.2um1-be754155"
    (earlier / "modules/7.2.7").mkdir(parents=True)
    assert kernel.fetch(archives, print).program == earlier / "linux.uml"
    (kernel.folder(archives) / "modules/7.10.0").mkdir(parents=True)
    assert kernel.present(archives).release == "7.10.0"
    assert kernel.named("7.2.7", archives).program == earlier / "linux.uml"
    assert kernel.named("6.1.0", archives) == kernel.installed()
