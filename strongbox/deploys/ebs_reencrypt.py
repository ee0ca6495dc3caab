"""Move brokers to encrypted EBS volumes.

Handles one broker at a time, and only when it is safe to stop. The old volume is kept until a
separate run names it in ebs_delete_old. See `strongbox help aws`.

Examples:
    pyinfra INVENTORY deploys/ebs_reencrypt.py
    pyinfra INVENTORY deploys/ebs_reencrypt.py --data ebs_delete_old=vol-0123456789abcdef0
"""

from functools import partial

from pyinfra import host

from strongbox.roles.ebs.deploy import reencrypt
from strongbox.roles.ebs.operations import Service
from strongbox.roles.kafka.operations import KAFKA, come_up, gate, in_sync_command
from strongbox.runtime.session import begin
from strongbox.wiring import ebs_hosts, site


def ebs_reencrypt() -> None:
    cluster = begin()
    brokers = site(cluster, host.name).brokers
    reencrypt(
        ebs_hosts(cluster),
        {
            name: Service(
                unit="kafka",
                gate=partial(gate, name, brokers),
                come_up=partial(come_up, node, "start"),
                in_sync=in_sync_command(node),
            )
            for name, node in brokers.items()
        },
        cluster.nodes[host.name].ebs.delete_old,
        partial(KAFKA.leader, brokers),
    )
