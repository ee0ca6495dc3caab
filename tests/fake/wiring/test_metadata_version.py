"""A run compares Kafka's archive with the cluster's finalised metadata.version."""

import pytest

from strongbox.protocol.kafka_api import ObservedQuorum
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.recorded.inventory import controllers

_PRECHECK = """\
from pyinfra import host
from strongbox.runtime.deploy_startup import get_cluster_in_current_phase
from strongbox.wiring import get_host_context
from strongbox.wiring.prechecks.metadata_version_precheck import (
    refuse_archives_below_metadata_version,
)

refuse_archives_below_metadata_version(get_host_context(get_cluster_in_current_phase(), host.name))
"""


@pytest.fixture
def precheck(inventory, pyinfra, tmp_path):
    def run(version, level, *words, **versions_by_host):
        controllers(101, 102, 103)(inventory)
        quorum = ObservedQuorum(101, [], [], level=level) if level else None
        for members in inventory.groups.values():
            for name, data in members:
                own = versions_by_host.get(name.removeprefix("@fake/"), version)
                data["kafka_archive"] = f"https://repo.example/kafka_2.13-{own}.tgz"
                data["kafka_archive_sha512"] = "0" * 128
                data["fake_responses"] = {
                    "controller_probes.probe_controller": answer({"quorum": quorum}),
                    "probe_properties_file": answer({}),
                }
        (tmp_path / "step.py").write_text(_PRECHECK)
        return pyinfra(inventory, str(tmp_path / "step.py"), "--dry", *words)

    return run


@pytest.mark.parametrize(
    ("version", "level", "fix"),
    [("3.9.2", 22, "use Kafka 4.4"), ("4.4.0", 34, "needs a newer strongbox")],
)
def test_archive_below_the_finalised_level_is_refused(precheck, version, level, fix):
    ended(precheck(version, level), 1, "and 3 more: kafka_archive is older", fix)


@pytest.mark.parametrize(("version", "level"), [("3.9.2", 21), ("4.4.0", 33), ("3.9.2", None)])
def test_archive_passes_at_the_finalised_level_or_without_a_leader(precheck, version, level):
    ended(precheck(version, level), 0)


def test_one_brokers_older_archive_is_refused_in_a_run_without_the_controllers(precheck):
    result = precheck("4.4.0", 33, "--limit", "@fake/kafka2", kafka2="3.9.2")
    ended(result, 1, "@fake/kafka2: kafka_archive is older")
