"""`strongbox ca init` rules out the risks of earlier releases only for a cluster without a past."""

import shutil
from pathlib import Path
from unittest.mock import patch

import pytest

from strongbox.workflows.readiness.known_gaps import find_risks
from tests.support.roles.messages.bundles import INVENTORY, site  # noqa: F401

INHERITED = {
    "keys-in-sudo-recordings", "former-sidecar-keys", "skipped-upgrade-steps",
    "adopted-record-limit",
}  # fmt: skip
ORIGIN = Path("ca-trust/payments/origin")


@pytest.fixture
def folder(site):  # noqa: F811
    return site


def inherited_risks(folder):
    cluster = folder.cluster("cluster.py")
    assert "adopted-record-limit" not in {it.gap.id for it in find_risks(cluster)}
    with patch.object(type(cluster), "has_zookeeper", False):  # Kafka 4.4's topics need KRaft
        return INHERITED & {it.gap.id for it in find_risks(cluster)}


def create_cas(folder):
    result = folder.run("ca", "init", "--replace-lost", *INVENTORY)
    assert result.exit_code == 0, result.output


def test_each_record_rules_out_its_own_risks(folder):
    assert inherited_risks(folder) == set()
    (ORIGIN / "no-takeover.list").unlink()
    assert inherited_risks(folder) == {"adopted-record-limit"}
    (ORIGIN / "first-release.list").unlink()
    (ORIGIN / "first-release.list").mkdir()  # unreadable
    assert inherited_risks(folder) == INHERITED


@pytest.mark.parametrize("lost", ["", "ca/payments"])
def test_folder_of_an_earlier_release_gets_no_record(folder, lost):
    shutil.rmtree(ORIGIN)
    if lost:
        shutil.rmtree(lost)
    create_cas(folder)
    assert inherited_risks(folder) == INHERITED


@pytest.mark.parametrize("trace", ["custody/kafka1.test/main", "evidence/payments", "custody"])
def test_new_cas_of_a_cluster_that_was_deployed_get_no_record(folder, trace):
    for name in ("ca", "ca-trust"):
        shutil.rmtree(name)
    Path(trace).mkdir(parents=True)
    create_cas(folder)
    assert inherited_risks(folder) == (set() if trace == "custody" else INHERITED)
