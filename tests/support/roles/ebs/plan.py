"""EBS volumes and their descriptions, for several test files."""

from strongbox.roles.ebs.aws_resource_types import EbsDisk, Ec2Instance
from strongbox.roles.ebs.plan import EbsRefusedError

ACCOUNT = "123456789012"
ARN = f"arn:aws:kms:eu-central-1:{ACCOUNT}:key/11111111-1111-1111-1111-111111111111"
ROLE = f"arn:aws:iam::{ACCOUNT}:role/provisioner"
INSTANCE = Ec2Instance("i-0123456789abcdef0", "running", "eu-central-1a", ("/dev/xvda",))
DISK = EbsDisk(
    "vol-0123456789abcdef0", "in-use", "eu-central-1a", True, ARN, 100, "gp3", 3000, 125,
    (INSTANCE.id,), "attached", "/dev/sdf",
)  # fmt: skip


def plan_or_refusal(plan, *arguments):
    """Return the plan, or the refusal."""
    try:
        return plan(*arguments)
    except EbsRefusedError as refusal:
        return refusal
