"""Tags make no host of an instance that the inventory does not list."""

import ast
from types import SimpleNamespace

import pytest

from strongbox.roles.ebs.aws_error_messages import AwsError
from strongbox.roles.ebs.aws_resource_types import Ec2Instance
from strongbox.roles.ebs.ec2_host_discovery import NUMBER, ROLE, discover_cluster_hosts

LISTED = {"kafka1": "i-1", "connect1": "i-2"}


def discover(tagged, listed):
    instances = [
        Ec2Instance(name, "running", "a", tags={ROLE: role, NUMBER: number})
        for name, role, number in tagged
    ]
    aws = SimpleNamespace(list_cluster_instances=lambda _: instances)
    return [host.name for host in discover_cluster_hosts(aws, "payments", listed)]


def test_listed_instances_are_found_even_if_another_is_gone():
    assert discover([("i-1", "broker", "1")], LISTED) == ["kafka1"]


@pytest.mark.parametrize(
    ("instance", "number", "listed"),
    [("i-1", "1", {}), ("i-9", "2", LISTED), ("i-9", "1", LISTED), ("i-2", "2", LISTED)],
    ids=["empty list", "added", "replaced", "worker as broker"],
)
def test_instance_that_is_not_listed_for_its_tags_is_refused_with_the_list(
    instance, number, listed
):
    tagged, name = [(instance, "broker", number)], f"kafka{number}"
    with pytest.raises(AwsError, match=f"does not list {instance} as {name}: ") as refusal:
        discover(tagged, listed)
    printed = ast.literal_eval(str(refusal.value).partition("_INSTANCES = ")[2])
    assert printed == listed | {name: instance}
    assert discover(tagged, printed) == [name]
