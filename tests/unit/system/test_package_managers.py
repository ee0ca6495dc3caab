"""Finding and installing missing packages, with the local machine's real package managers."""

import fcntl
import os
import re
import shutil
import subprocess
import threading
from hashlib import sha256

import pytest

from strongbox.engine.facts import MissingPrerequisites, UnavailablePackages
from strongbox.system import package_managers
from strongbox.system.package_managers import Apt, Dnf
from tests.support.hosts.rpm_repositories import repository


@pytest.mark.skipif(not shutil.which("dpkg-query"), reason="no dpkg")
def test_missing_packages_and_versions_are_reported():
    shown = ["dpkg-query", "-W", "-f", "${Version}", "dpkg"]
    version = subprocess.run(shown, capture_output=True, text=True, check=True).stdout
    packages = [
        "dpkg", "absent-package", f"dpkg={version}", f"dpkg={version}x", "dpkg=0", "b=1",
        "no|dpkg", "dpkg|no", "no|neither", "/bin/sh|no", "/no|neither",
    ]  # fmt: skip
    fact = MissingPrerequisites()
    command = fact.command(packages, ["root", "nobody-here"], Apt()).get_raw_value()
    output = subprocess.run(
        ["sh", "-c", command], capture_output=True, text=True, check=True
    ).stdout
    missing, absent = fact.process(output.splitlines())
    assert missing == (
        "absent-package", f"dpkg={version}x", "dpkg=0", "b=1", "no|neither", "neither",
    )  # fmt: skip
    assert absent == ("nobody-here",)


def test_package_on_apt_hold_counts_as_installed(tmp_path):
    """After `apt-mark hold`, dpkg reports the status as "hi" instead of "ii"."""
    (tmp_path / "dpkg-query").write_text("#!/bin/sh\necho '<hi held=1=\n<rc removed=1='\n")
    (tmp_path / "dpkg-query").chmod(0o755)
    fact = MissingPrerequisites()
    command = fact.command(["held", "removed"], [], Apt()).get_raw_value()
    output = subprocess.run(
        ["sh", "-c", command], env={"PATH": f"{tmp_path}:/usr/bin:/bin"},
        capture_output=True, text=True, check=True,
    ).stdout  # fmt: skip
    assert fact.process(output.splitlines()) == (("removed",), ())


@pytest.fixture
def apt(tmp_path):
    """This machine's apt with its own state and configuration, and a repository of three packages.
    Returns a function that runs a command and lists the packages that it would install."""
    for folder in ("lists/partial", "archives/partial", "updates", "info", "etc/apt.conf.d"):
        (tmp_path / folder).mkdir(parents=True)
    for file in ("status", "available"):
        (tmp_path / file).touch()
    names = ("plain", "first", "second")
    (tmp_path / "Packages").write_text(
        "".join(
            f"Package: {name}\nVersion: 1\nArchitecture: all\nFilename: {name}.deb\nSize: 1\n"
            f"SHA256: {sha256(b'-').hexdigest()}\nProvides: a-{name}-too\n\n"
            for name in names
        )
    )
    for name in names:
        (tmp_path / f"{name}.deb").write_text("-")
    # With file:, apt's list would be a link that disappears with the repository.
    (tmp_path / "etc/sources.list").write_text(f"deb [trusted=yes] copy:{tmp_path} ./\n")
    config = tmp_path / "apt.conf"
    config.write_text(
        f'Dir::State "{tmp_path}"; Dir::State::status "{tmp_path}/status"; Dir::Cache "{tmp_path}";'
        f'Dir::Etc "{tmp_path}/etc"; APT::Get::Download-Only "true"; APT::Sandbox::User "root";'
    )
    own = {"APT_CONFIG": str(config), "DPKG_ADMINDIR": str(tmp_path), "DPKG_FORCE": "not-root"}

    def run(command, output=False):
        result = subprocess.run(
            ["sh", "-c", command], env=os.environ | own, capture_output=True, text=True, check=False
        )
        if output:
            return result.stdout
        found = re.findall(r"NEW packages will be installed:\n((?:  .*\n)+)", result.stdout)
        return " ".join(found).split() if result.returncode == 0 else []

    run("apt-get update")
    return run


needs_apt = pytest.mark.skipif(not shutil.which("apt-get"), reason="no apt")


@needs_apt
def test_apt_installs_the_first_available_alternative(apt):
    assert apt(Apt().install(["absent|second|first", "plain"])) == ["plain", "second"]
    assert apt(Apt().install(["plain=1"])) == ["plain"]
    assert apt(Apt().install(["absent|gone"])) == []


@needs_apt
@pytest.mark.parametrize("has_lists", [True, False])
def test_unavailable_packages_are_reported_without_changing_the_apt_lists(apt, tmp_path, has_lists):
    if not has_lists:  # like a new host
        shutil.rmtree(tmp_path / "lists")
        (tmp_path / "lists/partial").mkdir(parents=True)
    before = sorted((tmp_path / "lists").iterdir())
    fact = UnavailablePackages()
    wanted = ["plain", "absent", "absent|second", "absent|gone", "plain=1", "plain=2", "/no/file",
              "a-plain-too"]  # fmt: skip
    output = apt(fact.command(wanted, Apt()).get_raw_value(), output=True)
    unknown = ("absent", "absent|gone", "plain=2", "/no/file")
    assert fact.process(output.splitlines()) == (unknown, ())
    assert sorted((tmp_path / "lists").iterdir()) == before


@needs_apt
def test_unreachable_repository_is_reported_with_the_unknown_packages(apt, tmp_path):
    (tmp_path / "Packages").rename(tmp_path / "away")
    output = apt(
        UnavailablePackages().command(["plain", "absent"], Apt()).get_raw_value(), output=True
    )
    unknown, (why, *_) = UnavailablePackages().process(output.splitlines())
    assert unknown == ("absent",)  # "plain" is still in the host's own package lists
    assert str(tmp_path) in why


@needs_apt
def test_apt_install_recovers_from_an_interrupted_dpkg_run(apt, tmp_path):
    (tmp_path / "updates/0001").touch()  # left by an interrupted dpkg run
    assert apt(Apt().install(["plain"])) == ["plain"]


@needs_apt
def test_apt_install_waits_for_the_dpkg_lock(apt, tmp_path):
    with (tmp_path / "lock-frontend").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        over = threading.Timer(0.5, lock.close)
        over.start()
        first, _, _ = Apt().install(["plain"]).partition(" || ")  # omit the fallback command
        assert apt(first) == ["plain"]
        over.join()


def set_up_dnf(folder, old):
    """Give the local dnf an install root in *folder*, and *old* as its only repository.

    Returns a function that runs a command, and returns its output and the installed packages.
    """
    root, tools = folder / "root", folder / "bin"
    tools.mkdir()
    config = folder / "dnf.conf"
    config.write_text(f"[main]\ngpgcheck=0\n[first]\nname=first\nbaseurl=file://{old}\n")
    given = f"--installroot={root} --config={config} --releasever=9"
    for tool, own in (("dnf", given), ("rpm", f"--root={root}")):
        (tools / tool).write_text(f'#!/bin/sh\nexec {shutil.which(tool)} {own} "$@"\n')
        (tools / tool).chmod(0o755)

    def run(command):
        path = {"PATH": f"{tools}:{os.environ['PATH']}"}
        result = subprocess.run(
            ["sh", "-c", command],
            env=os.environ | path,
            capture_output=True,
            text=True,
            check=False,
        )
        there = subprocess.run(
            [tools / "rpm", "-qa", "--qf", "%{NAME}=%{VERSION} "], capture_output=True, check=True
        )
        return result.stdout, sorted(there.stdout.decode().split())

    return run


@pytest.fixture(scope="module")
def dnf_template(tmp_path_factory):
    folder = tmp_path_factory.mktemp("dnf")
    old = repository(folder / "first", ["old", "kernel-core", "plain", "second"])
    repository(folder / "later", ["old", "kernel-core"], version=2)
    run = set_up_dnf(folder, old)
    assert run(Dnf().install(["old", "kernel-core"]))[1] == ["kernel-core=1", "old=1"]
    return folder


@pytest.fixture
def dnf(dnf_template, tmp_path):
    """The result of `set_up_dnf`, with ``old`` and ``kernel-core`` installed.

    Of the two repositories, only ``first`` is configured; ``later`` has newer versions.
    """
    for name in ("root", "first", "later"):
        shutil.copytree(dnf_template / name, tmp_path / name, symlinks=True)
    return set_up_dnf(tmp_path, dnf_template / "first")


needs_dnf = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("dnf"), reason="no dnf, or no right to use it"
)


@needs_dnf
def test_dnf_reports_missing_and_unavailable_packages_and_installs_the_rest(dnf):
    """The cases share one test, because each dnf process takes seconds."""
    fact = MissingPrerequisites()
    wanted = ["old", "old=1", "old=1-1", "old=0:1-1", "old:noarch=1", "a-old-too", "no|old",
              "/bin/sh|no", "old=2", "no", "/no|plain", "no|second|plain", "plain=1"]  # fmt: skip
    output, _ = dnf(fact.command(wanted, [], Dnf()).get_raw_value())
    missing, _ = fact.process(output.splitlines())
    assert missing == ("old=2", "no", "plain", "no|second|plain", "plain=1")

    unknown = UnavailablePackages()
    output, there = dnf(unknown.command([*missing, "no|neither"], Dnf()).get_raw_value())
    assert unknown.process(output.splitlines()) == (("old-2", "no", "no|neither"), ())
    assert there == ["kernel-core=1", "old=1"]

    _, there = dnf(Dnf().install(["plain=1", "no|second|plain"]))
    assert there == ["kernel-core=1", "old=1", "plain=1", "second=1"]
    _, there = dnf(Dnf().remove("second"))
    assert there == ["kernel-core=1", "old=1", "plain=1"]


@needs_dnf
def test_dnf_finds_updates_and_a_repository_that_cannot_be_reached(dnf, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    assert Dnf().list_pending_updates("/no/java") == {"packages": [], "java": False, "problem": ""}
    with (tmp_path / "dnf.conf").open("a") as config:
        config.write(f"[later]\nname=later\nbaseurl=file://{tmp_path}/later\n")
        config.write(f"[away]\nname=away\nbaseurl=file://{tmp_path}/away\n")
    found = Dnf().list_pending_updates("/no/java")
    assert sorted(found["packages"]) == ["kernel-core", "old"]
    assert [name for name in found["packages"] if Dnf.kernels.match(name)] == ["kernel-core"]
    assert f"{tmp_path}/away" in found["problem"]
    output, _ = dnf(UnavailablePackages().command(["no"], Dnf()).get_raw_value())
    unknown, (why, *_) = UnavailablePackages().process(output.splitlines())
    assert unknown == ("no",)
    assert f"{tmp_path}/away" in why

    repository(tmp_path / "away", ["plain"])
    # An interrupted update leaves both versions installed.
    _, there = dnf(f"rpm -i {tmp_path}/later/noarch/old-2-1.noarch.rpm")
    assert there == ["kernel-core=1", "old=1", "old=2"]
    _, there = dnf(f"{Dnf().download_updates_command()} && {Dnf().install_updates_command()}")
    # A new kernel is installed alongside the old one.
    assert there == ["kernel-core=1", "kernel-core=2", "old=2"]


_ADVISORY = """<update type="{kind}" status="final"><id>EX-{name}-{kind}</id><title>t</title>
<severity>Important</severity><pkglist><collection>
<package name="{name}" epoch="0" version="2" release="1" arch="noarch">
<filename>f</filename></package>
</collection></pkglist></update>"""


@needs_dnf
def test_dnf_distinguishes_security_updates_from_bug_fixes_also_for_pinned_packages(
    dnf, tmp_path, monkeypatch
):
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    dnf(f"rpm -i {tmp_path}/first/noarch/plain-1-1.noarch.rpm")
    newest = repository(tmp_path / "release-10", ["old", "kernel-core", "plain"], version=2)
    kinds = (("old", "bugfix"), ("kernel-core", "bugfix"), ("kernel-core", "security"))
    advisories = "".join(_ADVISORY.format(name=name, kind=kind) for name, kind in kinds)
    (tmp_path / "updateinfo.xml").write_text(f"<updates>{advisories}</updates>")
    subprocess.run(["modifyrepo_c", tmp_path / "updateinfo.xml", newest / "repodata"], check=True)
    (tmp_path / "release-9").symlink_to(tmp_path / "first")
    with (tmp_path / "dnf.conf").open("a") as config:
        config.write(f"[dated]\nname=dated\nbaseurl=file://{tmp_path}/release-$releasever\n")
    manager = Dnf("dated", "--releasever=10")
    manager.pin = str(tmp_path / "pin")
    update = f"{manager.download_updates_command()} && {manager.install_updates_command()}"

    (tmp_path / "pin").write_text("9\n")
    found = manager.list_pending_updates("/no/java")
    # The update of "plain" has no advisory, so it counts as a security update.
    assert (found["packages"], sorted(found["security"])) == ([], ["kernel-core", "plain"])
    assert "old=1" in dnf(update)[1]
    (tmp_path / "pin").unlink()
    assert "old=2" in dnf(update)[1]


@needs_dnf
def test_dnf_does_not_classify_a_pending_update_by_an_earlier_bug_fix_advisory(
    dnf, tmp_path, monkeypatch
):
    """This happens when an advisory is published later than its package."""
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    newest = repository(tmp_path / "newest", ["old"], version=3)
    earlier = repository(tmp_path / "earlier", ["old"], version=2)
    advisory = _ADVISORY.format(name="old", kind="bugfix")
    (tmp_path / "updateinfo.xml").write_text(f"<updates>{advisory}</updates>")
    subprocess.run(["modifyrepo_c", tmp_path / "updateinfo.xml", earlier / "repodata"], check=True)
    with (tmp_path / "dnf.conf").open("a") as config:
        for folder in (newest, earlier):
            config.write(f"[{folder.name}]\nname={folder.name}\nbaseurl=file://{folder}\n")
    assert "old" in Dnf().list_pending_updates("/no/java")["security"]


_VERSIONS = """\
libssl3:
  Installed: 3.0.2-1
  Candidate: 3.0.2-3
  Version table:
     3.0.2-3 500
        500 http://mirror.example.com/ubuntu jammy-updates/main amd64 Packages
     3.0.2-2 500
        500 http://mirror.example.com/ubuntu jammy-security/main amd64 Packages
 *** 3.0.2-1 100
        100 /var/lib/dpkg/status
tzdata:
  Installed: 2-1
  Candidate: 2-2
  Version table:
     2-2 500
        500 http://security-mirror.example.com/ubuntu jammy-updates/main amd64 Packages
 *** 2-1 500
        500 http://mirror.example.com/ubuntu jammy-security/main amd64 Packages
        100 /var/lib/dpkg/status
"""


@pytest.mark.skipif(not shutil.which("dpkg-query"), reason="no dpkg")
def test_apt_security_update_is_found_even_if_a_later_update_supersedes_it(monkeypatch):
    def run_package_tool(*words):
        if words[-1] == "upgrade":
            line = "Inst {} [1] (2 Ubuntu:22.04/jammy-updates [amd64])\n"
            return line.format("libssl3") + line.format("tzdata")
        return _VERSIONS if words[-1] == "tzdata" else "release a=jammy-security"

    monkeypatch.setattr(package_managers, "run_package_tool", run_package_tool)
    found = package_managers.Apt().list_pending_updates("/no/java")
    assert (found["packages"], found["security"]) == (["libssl3", "tzdata"], ["libssl3"])
