"""Inventory of EC2 instances, discovered by tags: pyinfra inventories/aws.py deploys/site.py

Adapt this example. STRONGBOX_CLUSTER and AWS_REGION select the cluster. Credentials come from boto3
(AWS_PROFILE, or the role of the instance that runs this). See `strongbox help aws`.
"""

import os as _os

from strongbox.roles.ebs import ec2_host_discovery
from strongbox.roles.ebs.aws_client import EbsAwsClient
from strongbox.roles.ebs.aws_resource_types import VolumeRef

_CLUSTER = _os.environ.get("STRONGBOX_CLUSTER", "payments")
_REGION = _os.environ.get("AWS_REGION", "eu-central-1")
# The instance of each host, such as {"kafka1": "i-0123456789abcdef0"}. Tags alone make no host: a
# command that finds another tagged instance stops, and prints the line to put here.
_INSTANCES: dict[str, str] = {}
# Volume sizes in GiB. A broker stores its partitions on the volumes other than `main`.
_VOLUMES = {
    "controller": {"main": 50},
    "zookeeper": {"main": 50},
    "broker": {"main": 50, "data1": 500},
    "worker": {"main": 50},
}
# "ebs", or "luks" for LUKS on top of EBS. Choose before the volumes are formatted.
_ENCRYPTION = "ebs"
# The ID setting and offset of each role. Brokers and controllers share one ID space.
_NUMBERED = {
    "controller": ("controller_id", 1000),
    "zookeeper": ("zookeeper_id", 0),
    "broker": ("kafka_broker_id", 0),
}

# A read-only client: loading the inventory must not change anything.
_aws = EbsAwsClient(_REGION, dry=True)
_account, _partition = _aws.get_caller_account()
_found = ec2_host_discovery.discover_cluster_hosts(_aws, _CLUSTER, _INSTANCES)
_disks = _aws.list_volumes(_CLUSTER)


def _host(item: ec2_host_discovery.DiscoveredHost) -> tuple[str, dict[str, object]]:
    sizes = _VOLUMES[item.role]
    identifier, base = _NUMBERED.get(item.role, ("", 0))
    return (
        item.name,
        {
            "ssh_hostname": item.address,
            "ssh_user": "admin",
            **({identifier: base + item.number} if identifier else {}),
            **({"kafka_rack": item.zone} if item.role == "broker" else {}),
            "common_cluster": _CLUSTER,
            "common_hostname": item.dns,
            "common_addresses": [item.address],
            "ebs_instance": item.instance,
            "ebs_region": _REGION,
            "ebs_key_administrators": [f"arn:{_partition}:iam::{_account}:role/security"],
            "ebs_key_users": [f"arn:{_partition}:iam::{_account}:role/kafka-provisioner"],
            "ebs_volumes": {name: {"size_gib": size} for name, size in sizes.items()},
            "volumes_host": item.volumes_host,
            "volumes_layout": ec2_host_discovery.build_volumes_layout(
                sizes,
                lambda name: _disks.get(VolumeRef(_CLUSTER, item.volumes_host, name), []),
                encryption=_ENCRYPTION,
            ),
        },
    )


def _voters(role: str) -> list[tuple[str, dict[str, object]]]:
    """Return a role's own hosts, and the brokers whose tag strongbox:also names it."""
    identifier, base = _NUMBERED[role]
    return [_host(item) for item in _found if item.role == role] + [
        (item.name, {identifier: base + item.number}) for item in _found if role in item.also
    ]


controllers = _voters("controller")
zookeepers = _voters("zookeeper")
brokers = [_host(_item) for _item in _found if _item.role == "broker"]
connect = [_host(_item) for _item in _found if _item.role == "worker"]
