"""A cluster of the last release is upgraded under load, by the documented steps alone.

Its renewal timer and its pipeline keep the commands of that release.
"""

import re
import shlex

import pytest

from strongbox.engine.removed_settings import REMOVED_SWITCHES
from tests.support.cluster.lab_cluster import INVENTORY
from tests.support.execution.thorough import takes_long
from tests.support.scenarios.long.release import commit_offsets, release
from tests.support.scenarios.zookeeper import (
    observe_clients,
    read_strongbox_version,
    up_with_release,
    upgrade_folder,
)

__all__ = ["release"]
pytestmark = [takes_long, pytest.mark.own_kernel]
_RELEASE = "32796587"
#: What each job of that release's ci/run gives to strongbox.
_PIPELINE = {
    "validate": [f"ports -i {INVENTORY}", f"ca show --check -i {INVENTORY}"],
    "plan": ["run site --dry --diff", "run access --dry --diff"],
    "deploy": ["run site -y --common-approve=none", "run access -y --common-approve=none"],
    "drift": ["drift", "drift access"],
    "renew": ["run rotate-certs -y", "clients renew --due"],
    "verify": ["run verify -y"],
}


@pytest.fixture(autouse=True)
def without_tokens(cluster):
    """Nothing here is destructive, and nobody could give a timer a token."""
    with cluster.approving_nothing(), cluster.vouching_for_no_host():
        yield


def _run_timer(cluster, *options):
    """Run the command of that release's strongbox-renew.service."""
    unit = (cluster.lab.folder / "release/docs/examples/strongbox-renew.service").read_text()
    line = re.search(r"(?m)^ExecStart=\S*/(pyinfra .*)", unit)[1]
    line = line.replace("inventories/prod.py", INVENTORY)
    line = line.replace("systemd-creds cat ca-passphrase", f"cat {cluster.lab.passphrase}")
    # With this variable, the lab declares no second source of the passphrase.
    return cluster.python("-m", *shlex.split(line), *options, STRONGBOX_CA_PASSPHRASE="")


def _run_jobs(cluster, *jobs):
    for job in jobs:
        for command in _PIPELINE[job]:
            yield cluster.python("-m", "strongbox", *command.split())


def _list_pins(cluster):
    return [*cluster.lab.folder.glob("ca-trust/*/hosts/*")]


def _describe(result):
    return f"{result.args}\n{result.stdout[-2000:]}\n{result.stderr[-3000:]}"


def test_last_release_installs_the_cluster(cluster, release):
    up_with_release(cluster, _RELEASE, "--driver", "uml", "--hosts", "1")
    release.install()
    release.strongbox("clients", "issue", "leaked", "--out", str(cluster.lab.clients))
    release.strongbox("revoke", "leaked")
    assert f"+g{_RELEASE[:7]}" in read_strongbox_version(cluster)
    commit_offsets(cluster)


def test_scheduled_jobs_work_or_name_their_step_in_the_unchanged_folder(cluster):
    before = cluster.pids()
    for result in (_run_timer(cluster), *_run_jobs(cluster, "validate", "renew")):
        output = result.stdout + result.stderr
        names_step = result.returncode == 1 and any(name in output for name in REMOVED_SWITCHES)
        assert result.returncode == 0 or names_step, _describe(result)
        assert "Traceback" not in output, _describe(result)
    assert cluster.pids() == before


def test_host_without_a_pin_is_still_unlocked_after_the_folder_is_upgraded(cluster):
    upgrade_folder(cluster)
    cluster.tool("reboot", "kafka1")
    cluster.deploy("unlock")
    assert not _list_pins(cluster)


def test_upgrade_under_load(cluster):
    cluster.strongbox("run", "site", "--dry", "--diff")
    with cluster.loses_nothing():
        cluster.strongbox("run", "site", "-y")
        cluster.strongbox("run", "access", "-y")
    cluster.assert_in_step()
    assert observe_clients(cluster) == cluster.state["clients"]
    assert "leaked" not in cluster.state["clients"]["authorized"]


def test_upgrade_has_pinned_the_host(cluster):
    (pin,) = _list_pins(cluster)
    certificate = pin.read_text()
    pin.unlink()
    for deploy in ("rotate_certs", "unlock", "site"):
        assert "lacks its pin" in cluster.refused(deploy)
    pin.write_text(certificate)


def test_pipeline_and_timer_keep_working(cluster):
    before = cluster.pids(), cluster.served_certificate("kafka1", 9094)
    for result in _run_jobs(cluster, *_PIPELINE):
        assert result.returncode == 0, _describe(result)
    # As if the certificates were due.
    result = _run_timer(cluster, "--data", "rotate=leaf", "--data", "rotate_again_after_minutes=0")
    assert result.returncode == 0, _describe(result)
    assert cluster.pids() == before[0]
    assert cluster.served_certificate("kafka1", 9094) != before[1]
