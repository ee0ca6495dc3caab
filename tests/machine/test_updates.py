"""Detection of pending updates, with this machine's apt and a temporary mirror."""

from __future__ import annotations

import sys
from dataclasses import asdict
from pathlib import Path

import pytest

from strongbox.engine.host_calls import host_call
from strongbox.roles.patches.host.pending_updates import find_newer_kernel, find_pending_updates
from tests.machine.conftest import free_ports
from tests.support.hosts.call_replies import call_locally


def probe_updates(
    folder: Path, packages: str, java: str = sys.executable, source: str = "file:{mirror} ./"
) -> dict[str, object]:
    mirror = folder / "mirror"
    mirror.mkdir()
    (mirror / "Packages").write_text(packages)
    (mirror / "dists/stable").mkdir(parents=True)
    (mirror / "dists/stable/Release").write_text("Components: main\nSHA256:\n")
    entry = f"deb [trusted=yes] {source.format(mirror=mirror)}\n"
    (folder / "etc/apt.conf.d").mkdir(parents=True)
    (folder / "etc/sources.list").write_text(entry * 2)  # apt warns of the duplicate
    config = folder / "apt.conf"
    # None of this machine's configuration is read.
    config.write_text(f'Dir::Etc "{folder}/etc";\nAcquire::Retries "0";\n')
    env = {"APT_CONFIG": str(config), "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    return asdict(call_locally(host_call(find_pending_updates, "cron", "apt", java), env=env))


def newer(name: str) -> str:
    return (
        f"Package: {name}\nVersion: 9999\nArchitecture: all\nFilename: ./{name}.deb\nSize: 1\n"
        f"SHA256: {'0' * 64}\nDescription: newer\n\n"
    )


def test_pending_updates_are_found_without_changing_the_hosts_apt_lists(tmp_path: Path) -> None:
    lists = Path("/var/lib/apt/lists")
    before = sorted(lists.rglob("*"))
    found = probe_updates(tmp_path, newer("dpkg") + newer("not-installed"), java="/usr/bin/dpkg")
    assert (found["packages"], found["java"], found["problem"]) == (["dpkg"], True, "")
    assert sorted(lists.rglob("*")) == before


def test_up_to_date_host_has_no_pending_updates(tmp_path: Path) -> None:
    found = probe_updates(tmp_path, newer("not-installed"))
    assert (found["packages"], found["java"]) == ([], False)


def test_package_lists_that_cannot_be_fetched_are_reported(tmp_path: Path) -> None:
    closed = f"http://127.0.0.1:{free_ports(1)[0]}"
    for source, problem in (
        (f"{closed} ./", f"Failed to fetch {closed}/"),
        ("file:{mirror} stable misspelt", "Skipping acquire of configured file 'misspelt/"),
    ):
        folder = tmp_path / problem.split()[0]
        folder.mkdir()
        assert str(probe_updates(folder, "", source=source)["problem"]).startswith(problem)


@pytest.mark.parametrize(
    ("runs", "installed", "newest"),
    [
        ("6.1.0-28-amd64", ["6.1.0-9-amd64"], ""),
        ("6.1.0-28-amd64", ["6.1.0-28-amd64", "6.1.0-9-amd64"], "6.1.0-28-amd64"),
        ("6.1.0-9-amd64", ["6.1.0-28-amd64", "6.1.0-9-amd64"], "6.1.0-28-amd64"),
        ("6.1.0-9-cloud-amd64", ["6.1.0-28-amd64"], ""),
        ("6.12.41+deb13-amd64", ["6.12.43+deb13-amd64", "6.12.41+deb13-amd64"],
         "6.12.43+deb13-amd64"),
        ("5.14.0-503.11.1.el9_5.x86_64", ["5.14.0-570.12.1.el9_6.x86_64", "0-rescue-8a1b"],
         "5.14.0-570.12.1.el9_6.x86_64"),
        ("5.14.0-503.11.1.el9_5.x86_64", ["6.12.0-55.9.1.el10_0.x86_64"], ""),
        ("6.1.102-108.177.amzn2023.x86_64", ["6.1.112-122.189.amzn2023.x86_64"],
         "6.1.112-122.189.amzn2023.x86_64"),
        ("6.12.73+deb13-amd64", ["6.12.74+deb13+1-amd64"], "6.12.74+deb13+1-amd64"),
        ("6.12.74+deb13+1-amd64", ["6.12.74+deb13-amd64"], ""),
        ("6.12.74+deb13+1-amd64", ["6.12.85+deb13-amd64", "6.12.86+deb13.1-cloud-amd64"],
         "6.12.85+deb13-amd64"),
        ("5.14.0-570.12.1.el9_6.x86_64", ["5.14.0-570.12.1.el9_6.0.1.x86_64"],
         "5.14.0-570.12.1.el9_6.0.1.x86_64"),
        ("5.14.0-427.13.1.el9_4.0.1.x86_64", ["5.14.0-503.11.1.el9_5.x86_64"],
         "5.14.0-503.11.1.el9_5.x86_64"),
        ("5.14.0-503.11.1.el9_5.aarch64", ["5.14.0-570.12.1.el9_6.aarch64+64k"], ""),
        ("5.15.0-302.167.6.el9uek.x86_64", ["5.14.0-570.12.1.0.1.el9_6.x86_64"], ""),
        ("6.8.0-51-generic", ["6.8.0-52-generic", "6.8.0-53-generic-64k"], "6.8.0-52-generic"),
        ("6.6.15-custom", ["6.1.0-28-amd64"], ""),
        ("6.1.0-28-amd64", [], ""),
    ],
)  # fmt: skip
def test_newer_installed_kernel_of_the_running_flavour_is_found(
    runs: str, installed: list[str], newest: str
) -> None:
    assert find_newer_kernel(runs, installed) == newest
