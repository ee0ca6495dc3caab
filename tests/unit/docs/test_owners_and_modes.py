"""The hardening page's table of owners and modes agrees with what the roles declare."""

import re
from pathlib import Path

import pytest

from strongbox.roles.tls.operations import MODE
from strongbox.wiring import get_host_context
from tests.support.wiring.clusters import CLUSTERS, UNLOCK_AT_BOOT, declare_cluster

PAGE = Path(__file__).parents[3] / "docs/hardening.md"
SERVICES = {
    "brokers": "kafka",
    "controllers": "kafka-controller",
    "connect": "kafka-connect",
    "zookeepers": "zookeeper",
}
DATA_DISK = {"device": "/dev/disk/by-id/b", "min_gib": 9, "max_gib": 11}


def read_table():
    """Return the owner and mode of each path in the table."""
    rows = re.findall(r"(?m)^\| (`/.*?) \| `(\S+)` \| 0(\d{3}) \|", PAGE.read_text())
    return {
        path: (owner, mode) for paths, owner, mode in rows for path in re.findall("`(.*?)`", paths)
    }


def list_declared(host):
    """Yield the path, owner and mode of a host's files, folders and keystores."""
    for item in host.managed_files_and_dirs:
        yield item.path, f"{item.owner}:{item.group}", item.mode
    for base in host.certificates.list_service_stores():
        yield base, f"root:{host.certificates.get_owner(base)}", MODE


@pytest.fixture(scope="module")
def declared(tmp_path_factory):
    """Return the service, and the path, owner and mode of all that the table is about."""
    folder = tmp_path_factory.mktemp("archives")
    found = []
    for release, groups, _ in CLUSTERS.values():
        for group in groups:
            layout = UNLOCK_AT_BOOT["volumes_layout"] | {"data0": DATA_DISK}
            more = {"audit_siem": "relp://siem.example.com:2514"}
            more |= {"volumes_layout": layout} if group == "brokers" else {}
            cluster = declare_cluster(folder, release, groups, UNLOCK_AT_BOOT | more)
            service = SERVICES[group]
            found += [
                (service, *item)
                for item in list_declared(get_host_context(cluster, f"{group}1"))
                if item[0].startswith(("/srv/", f"/etc/strongbox/{service}"))
            ]
    return found


def find_row(service, path):
    for pattern in read_table():
        if re.fullmatch(re.sub(r"NAME|\*", "[^/]+", pattern.replace("ROLE", service)), path):
            return pattern
    return None


def test_each_declared_path_has_its_owner_and_mode_in_the_table(declared):
    table = read_table()
    wrong = []
    for service, path, owner, mode in declared:
        listed_owner, listed_mode = table.get(find_row(service, path), ("", ""))
        if (listed_owner.replace("ROLE", service), listed_mode) != (owner, mode):
            wrong.append((path, owner, mode))
    assert wrong == []


def test_each_path_in_the_table_is_declared(declared):
    assert (
        read_table().keys() - {find_row(service, path) for service, path, *_ in declared} == set()
    )
