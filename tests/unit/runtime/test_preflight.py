"""`docs/ssh-and-offline-hosts.md` lists the packages that an offline package mirror needs."""

import re
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

from strongbox.custody.settings import CUSTODIANS
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.roles.hardening import heap_dump_destination
from strongbox.roles.metrics import files as metrics
from strongbox.roles.volumes.boot import files as boot
from strongbox.system.distros import DISTROS
from strongbox.wiring.host_context import get_host_context
from tests.support.runtime.reach_hosts import HOST

PAGE = Path(__file__).resolve().parents[3] / "docs/ssh-and-offline-hosts.md"


def test_documented_mirror_packages_match_those_that_the_roles_install():
    cluster = build_cluster({"c": RawInventoryHost(["controllers"], HOST)})
    at_boot = [
        item.boot_unwrap_config(MagicMock(), "a", "kafka1", "") for item in CUSTODIANS.values()
    ]
    installed = [
        *get_host_context(cluster, "c").host_prerequisites.packages,
        *(
            name
            for custody in filter(None, at_boot)
            for name in boot.list_boot_unlock_packages(
                SimpleNamespace(custody=custody, sealed_by="tpm2")
            )
        ),
        *metrics.PACKAGES,
        heap_dump_destination.PACKAGE,
    ]
    # Split alternatives ("a|b") into package names. File paths are dropped below.
    named = [
        name
        for item in DISTROS.values()
        for names in (*item.resolve_package_names(installed), *item.programs)
        for name in names.split("|")
    ]
    names = {name for name in named if not name.startswith("/")}
    table = PAGE.read_text().partition("| packages |")[2].partition("\n\n")[0]
    assert set(re.findall(r"`([^`]+)`", table)) == names
