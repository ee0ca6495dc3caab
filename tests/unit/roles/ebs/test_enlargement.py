"""deploys/ebs.py enlarges volumes, against the simulated AWS."""

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.roles.ebs.aws_error_messages import AwsError
from strongbox.roles.ebs.aws_resource_types import nvme_serial
from strongbox.roles.ebs.plan import EbsRefusedError
from strongbox.roles.ebs.settings import EbsVolume
from tests.support.aws.simulated import SimulatedAws, printed_policy
from tests.support.roles.ebs.simulated_host import SimulatedHost


def provision(broker):
    broker.provision()
    (volume,) = broker.truth()
    broker.cloud.calls.clear()
    return volume


@pytest.fixture
def volume(broker):
    return broker.start_from(provision)


def enlarge(broker, size):
    broker.declare(volumes={"main": EbsVolume(size_gib=size)})
    broker.provision()


def size_on_host(broker, volume):
    return next(it.size >> 30 for it in broker.observe().disks if it.serial == nvme_serial(volume))


@pytest.mark.parametrize("seed", range(3))
def test_enlargement_ends_when_the_host_sees_the_new_size(seed, monkeypatch, tmp_path):
    cloud = SimulatedAws(seed)
    cloud.patch(monkeypatch)
    broker = SimulatedHost(cloud, monkeypatch, tmp_path)
    volume = provision(broker)
    enlarge(broker, 20)
    assert size_on_host(broker, volume) == 20
    assert cloud.timeline.current["modification"][volume]["ModificationState"] == "optimizing"
    assert "strongbox run site" in broker.messages[-1]
    broker.provision()
    assert (cloud.changes, cloud.denied) == (["ModifyVolume"], [])


def test_killed_enlargement_is_finished_without_a_second_modify_volume_request(
    cloud, broker, volume
):
    cloud.timeline.lag_s["modification"] = 30
    assert broker.is_killed(lambda: enlarge(broker, 20), 1)
    assert size_on_host(broker, volume) == 8
    broker.provision()
    assert (size_on_host(broker, volume), cloud.changes) == (20, ["ModifyVolume"])


def test_enlargement_succeeds_after_a_lost_modify_volume_response(cloud, broker, volume):
    cloud.fail_next("ModifyVolume", after_effect=True)
    enlarge(broker, 20)
    assert size_on_host(broker, volume) == 20


def test_volume_that_is_still_optimizing_is_refused_before_any_modification(cloud, broker, volume):
    enlarge(broker, 20)
    cloud.calls.clear()
    with pytest.raises(EbsRefusedError, match="cannot grow to 30 GiB while AWS is still optimiz"):
        enlarge(broker, 30)
    assert "ModifyVolume" not in {call.operation for call in cloud.calls}
    cloud.settle()
    broker.provision()
    assert size_on_host(broker, volume) == 30


def test_modification_rate_limit_error_says_when_to_retry(cloud, broker, volume):
    cloud.ec2.optimize_s = 100
    for size in range(9, 13):
        enlarge(broker, size)
        cloud.settle()
    with pytest.raises(AwsError, match=r"RateExceeded: Wait for \d+ seconds: run again after"):
        enlarge(broker, 13)
    cloud.clock.sleep(24 * 3600)
    broker.provision()
    assert size_on_host(broker, volume) == 13


def test_failed_volume_modification_is_reported_and_retried_by_the_next_run(cloud, broker, volume):
    cloud.ec2.modification_failures.append("Out of capacity.")
    with pytest.raises(AwsError, match="could not be enlarged to 20 GiB: Out of capacity: it"):
        enlarge(broker, 20)
    cloud.settle()
    cloud.timeline.lag_s["modification"] = 3
    broker.provision()
    assert size_on_host(broker, volume) == 20


def test_run_fails_if_the_host_never_sees_the_enlarged_volume_size(
    cloud, broker, volume, monkeypatch
):
    monkeypatch.setattr("strongbox.roles.ebs.operations.host_error", OperationError)
    cloud.admin("ec2").modify_volume(VolumeId=volume, Size=20)
    cloud.disks.size_gib[nvme_serial(volume)] = 8
    with pytest.raises(OperationError, match="the host does not see that size"):
        enlarge(broker, 20)
    assert cloud.changes == []


def test_volume_larger_than_declared_is_used_with_a_hint(cloud, broker, volume, monkeypatch):
    monkeypatch.setattr("strongbox.roles.ebs.operations.should_print_changes", lambda: True)
    enlarge(broker, 7)
    assert any(
        "it has 8 GiB, and never shrinks: raise size_gib" in line for line in broker.messages
    )
    assert cloud.changes == []


def test_modification_permissions_are_needed_only_for_enlarging(cloud, broker, volume):
    cloud.provisioner.policy = printed_policy("Volumes", "The key")
    broker.provision()
    assert cloud.denied == []
    with pytest.raises(AwsError, match="describe_volumes_modifications was denied"):
        enlarge(broker, 20)
