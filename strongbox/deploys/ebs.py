"""Create and attach EBS volumes that your own KMS key encrypts.

Run it before `strongbox run site`, and again after declaring a volume. It creates missing volumes
and refuses those that are not encrypted with the key. It never detaches or deletes anything. See
`strongbox help aws`.

Example:
    strongbox run ebs
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.roles.ebs.deploy import provision_ebs_volumes
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.host_context import build_ebs_hosts

NEEDS = DeployNeeds(
    all_hosts="it changes volumes in AWS, and must first see which of them each host uses"
)


def ebs() -> None:
    provision_ebs_volumes(build_ebs_hosts(begin_deploy()))
