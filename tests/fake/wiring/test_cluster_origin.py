"""Deploys and reports believe the records of a cluster's origin unless a host contradicts them."""

import json

import pytest

from strongbox.pki import keystores, trust_anchor
from tests.fake.conftest import ended
from tests.support.pki.tls import CLUSTER, make_cluster
from tests.support.recorded.recorded_certificates import NOW, Recorded
from tests.support.recorded.revocations import JOINS

BOTH = {"first-release", "no-takeover"}
EARLIER, FIRST = "2027.1.2.175943+g638c391", "2027.2.1.5+g0123456"
# Recorded hosts have no SSH session, which is what reads their version.
DEPLOY = """
from pyinfra import inventory
from pyinfra.operations import server
from strongbox.engine.run_state import get_connection_state
from strongbox.runtime.deploy_startup import begin_deploy
get_connection_state(inventory.get_host("@fake/kafka3")).last_version = {version!r}
{steps}
"""
CHANGE = "begin_deploy()\nserver.shell('true')"


@pytest.fixture
def recorded(inventory, tmp_path):
    made = Recorded(inventory, tmp_path / "ca")
    made.record()
    for name, value in (("first-release", FIRST), ("no-takeover", "yes")):
        trust_anchor.write_list(tmp_path / "ca-trust" / CLUSTER, "origin", name, [value])
    return made


@pytest.fixture
def run(recorded, pyinfra, tmp_path):
    """Run a deploy, and return its result and the records that are left."""

    def run(version, *options, steps=CHANGE):
        (deploy := tmp_path / "deploy.py").write_text(DEPLOY.format(version=version, steps=steps))
        result = pyinfra(recorded.inventory, str(deploy), *options or ["-y"], approve=True)
        return result, trust_anchor.list_subjects(tmp_path / "ca-trust" / CLUSTER, "origin")

    return run


@pytest.mark.parametrize(
    ("version", "left"), [("2027.1.9.1+g1234567", BOTH), (EARLIER, set()), ("", set())]
)
def test_records_go_once_an_earlier_release_has_changed_a_host(run, version, left):
    result, found = run(version)
    assert found == left and ("ca-trust" in ended(result, 0)) is (not left)


def test_new_host_without_a_version_keeps_the_records(run, recorded):
    del recorded.inventory.data("kafka3")["fake_responses"]
    result, found = run("")
    assert ended(result, 0) and found == BOTH


def test_record_that_names_an_earlier_release_is_not_believed(run, tmp_path):
    trust_anchor.write_list(tmp_path / "ca-trust" / CLUSTER, "origin", "first-release", ["0.1.0"])
    result, found = run(FIRST)
    assert ended(result, 0) and found == set()


def test_dry_run_keeps_the_records(run):
    result, found = run(EARLIER, "--dry")
    assert ended(result, 0) and found == BOTH


def test_records_go_if_the_hosts_are_older_than_the_cas(run, recorded):
    for name, (ca,) in make_cluster(NOW)[0].generations.items():
        path = recorded.authorities.folder / f"{name}-g1.crt"
        path.write_bytes(keystores.encode_pem_certificates([ca.certificate]))
    result, found = run(FIRST, "-y", "--data", f"custody_stale_confirm={CLUSTER}")
    assert ended(result, 0) and found == set()


def test_takeover_deletes_only_its_own_record(run, recorded):
    del recorded.inventory.groups["zookeepers"]
    recorded.inventory.everywhere(kafka_joins=JOINS)
    steps = (  # without `begin_deploy`, which asks the brokers for the takeover's phase
        "from strongbox.engine.run_state import get_run_state\n"
        "from strongbox.wiring.cluster_origin import plan_origin_update\n"
        "plan_origin_update(get_run_state().cluster)\nserver.shell('true')"
    )
    result, found = run(FIRST, steps=steps)
    assert ended(result, 0) and found == {"first-release"}


@pytest.mark.parametrize("version", [FIRST, EARLIER])
def test_verification_asks_the_hosts_and_deletes_nothing(run, recorded, tmp_path, version):
    recorded.inventory.everywhere(evidence_dir=str(tmp_path / "evidence"))
    steps = "from strongbox.deploys.verify import verify\nverify()"
    result, found = run(version, "-y", "--json", steps=steps)
    risks = {it["id"] for it in json.loads(result.stdout)["risks"]}
    assert ("keys-in-sudo-recordings" in risks) is (version == EARLIER) and found == BOTH
