"""Unlocking at boot through AWS KMS on one ZooKeeper host, also while KMS fails."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.roles.volumes.boot import files
from tests.support.cluster.lab_cluster import SITE
from tests.support.cluster.run_results import changed, failure_output
from tests.support.disks import substitution
from tests.support.disks.boot_unlock import (
    ACTIVE,
    BOOT,
    HOST,
    MOUNT,
    Booting,
    provisioned,
)
from tests.support.execution.speed import until
from tests.support.execution.thorough import takes_long
from tests.support.releases.earlier_releases import extract_release

pytestmark = [pytest.mark.own_kernel, takes_long]


CONTROLLER = BOOT | {"volumes_unlock": "operator"}


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The last release that opened a substituted disk at boot."""
    return extract_release("f72c95e8", tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def booting(tmp_path_factory: pytest.TempPathFactory, release: Path) -> Iterator[Booting]:
    """Installed by `release`. The first test upgrades it."""
    size = ("--brokers", "0")
    yield from provisioned("b", tmp_path_factory.mktemp("aws"), *size, release=release)


def _boot_with_disk(booting: Booting, image: Path) -> None:
    cluster = booting.cluster
    cluster.tool("stop", HOST)
    shutil.move(image, cluster.lab.disk(cluster.lab.host(HOST), "main").image)
    cluster.tool("start", HOST)
    booting.until(ACTIVE, "active")


def test_upgraded_host_unlocks_its_volume_at_boot(booting: Booting) -> None:
    assert "its open mapping is not authenticated" in booting.status().stdout
    booting.works(SITE, BOOT)
    assert "not authenticated" not in booting.status().stdout
    booting.boot()
    booting.until(ACTIVE, "active")
    source = booting.ssh(f"findmnt -no SOURCE --target {MOUNT}").strip()
    assert source == "/dev/mapper/strongbox-main"
    assert "strongbox-main: key delivered" in booting.log()
    failed = booting.ssh(
        "systemctl list-units --failed --plain --no-legend | grep -i -e strong -e crypt || :"
    )
    assert failed == ""


def test_upgrade_refuses_a_substituted_disk_that_the_earlier_release_opened(
    booting: Booting, release: Path, tmp_path: Path
) -> None:
    """Also after that release has restored the header. The original disk is then put back."""
    cluster, saved = booting.cluster, tmp_path / "original.img"
    replace(booting, release=release).works(SITE, BOOT)  # back to how that release left the host
    booting.ssh("rm /etc/strongbox/luks/*.check")
    substitution.substitute(cluster, HOST, "main", original=saved)
    booting.boot()
    booting.until(ACTIVE, "active")
    assert "stop the services that use it now" in booting.status().stdout
    restore = (substitution.RESTORE, BOOT | {"volumes_restore": f"{HOST}.lab.test/main"})
    assert "open with another volume key" in failure_output(booting.deploy(*restore))
    replace(booting, release=release).works(*restore)
    assert substitution.OTHER_KEY in failure_output(booting.deploy(SITE, BOOT))
    assert substitution.OTHER_KEY in booting.status().stdout
    _boot_with_disk(booting, saved)
    # The host has never seen the original's first block, and learns it from the next unlock.
    substitution.close_as_printed(cluster, HOST, booting.status().stdout)
    booting.works("tests/support/partial_deploys/unlock_only.py", BOOT)
    booting.works(SITE, BOOT)
    assert booting.ssh(ACTIVE).strip() == "active"


def test_substituted_disk_stays_closed(booting: Booting, tmp_path: Path) -> None:
    """With Debian 12's systemd; test_volumes_boot_cluster.py has Debian 13's."""
    saved = tmp_path / "original.img"
    substitution.substitute(booting.cluster, HOST, "main", original=saved)
    substitution.assert_closed_at_boot(booting.cluster, HOST, "main")
    _boot_with_disk(booting, saved)


def test_an_enlarged_disk_unlocks_at_boot_and_grows(booting: Booting) -> None:
    """The new size is within max_gib, and no multiple of the volume's sector size."""
    cluster, size = booting.cluster, f"df -BM --output=size {MOUNT} | tail -1 | tr -d M"
    before = int(booting.ssh(size))
    cluster.tool("stop", HOST)
    image = cluster.lab.disks(cluster.lab.host(HOST))[0].image
    os.truncate(image, image.stat().st_size + (100 << 20) + 512)
    cluster.tool("start", HOST)
    booting.until(ACTIVE, "active")
    assert changed(json.loads(booting.works(SITE, BOOT, "--json"))) == {"Volumes: grow": [HOST]}
    assert int(booting.ssh(size)) == before + 100
    booting.boot()
    booting.until(ACTIVE, "active")
    assert booting.ssh("systemctl --failed --plain --no-legend | grep crypt || :") == ""


CAUSES = {
    "refused": "KMS does not answer",
    "denied": "may not use kms:Decrypt on the key",
    "disabled": "the key is disabled",
}


def test_volume_stays_locked_and_each_cause_is_logged_while_kms_fails(booting: Booting) -> None:
    booting.aws("refused")
    booting.boot()
    for state, cause in CAUSES.items():
        booting.aws(state)
        until(lambda cause=cause: cause in booting.log(), f"{cause!r} in the journal", 1)
        # The host is reachable meanwhile, and no service runs on the empty mount point.
        assert booting.ssh(ACTIVE).strip() in ("inactive", "activating")
        assert booting.ssh(f"ls -A {MOUNT}") == ""
        assert booting.ssh(f"mountpoint -q {MOUNT} || echo no").strip() == "no"
    confined = booting.ssh(
        "pid=$(systemctl show -P MainPID 'strongbox-key@*.service'); "
        "grep -E '^(CapBnd|NoNewPrivs|Seccomp):' /proc/$pid/status"
    )
    assert confined.split() == [
        "CapBnd:", "0000000000000000", "NoNewPrivs:", "1", "Seccomp:", "2"
    ]  # fmt: skip
    booting.aws("ok")
    booting.until(ACTIVE, "active")
    # One line per cause, however often it is retried. A second cause is possible during boot.
    assert all(booting.log().count(cause) <= 2 for cause in CAUSES.values())


def test_switch_back_to_operator_unlock_removes_the_boot_unlock_files(booting: Booting) -> None:
    booting.works(SITE, CONTROLLER)
    assert booting.ssh(f"ls -d {' '.join(files.OWN_PATHS)} 2>/dev/null || :") == ""
    assert booting.ssh("systemctl is-active strongbox-key.socket || :").strip() == "inactive"
    assert "strongbox" not in booting.ssh("cat /etc/crypttab")
    booting.boot()
    assert booting.ssh(ACTIVE).strip() == "inactive"
    assert booting.ssh("ls /dev/mapper").split() == ["control"]
    # A server that never had a client has no data, so deploys/unlock.py does not start it.
    result = booting.deploy("deploys/unlock.py", CONTROLLER)
    assert result.returncode == 1
    assert "empty when they were unlocked: run `strongbox run site" in result.stdout + result.stderr
    booting.works(SITE, CONTROLLER)
    assert booting.ssh(ACTIVE).strip() == "active"
