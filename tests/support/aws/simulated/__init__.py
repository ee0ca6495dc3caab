"""EC2, KMS and STS for tests, as strict by default as AWS's documentation allows.

moto speaks the wire protocols. This package keeps the resources, and adds what moto lacks:

- Every call is evaluated against the IAM table in docs/aws.md and the key's policy (`iam`).
- Changes take time, and a response can be older than the previous one (`timeline`).
- Calls are throttled, and lists come in short, unordered pages (`limits`).
- CreateVolume honours its client token. A KMS key that EC2 may not use fails later (`ec2`).
- ModifyVolume has states and a rate limit, and the instance sees the size late (`ec2`).
- A volume stays attached, as `busy`, until its instance releases it (`ec2`).
- Unwritten blocks are random, and NVMe names come in any order (`disks`).

In this process, where waiting takes no time and a seed repeats a run::

    aws = SimulatedAws(seed=1)
    aws.patch(monkeypatch)      # every EbsAwsClient now talks to it
    instance = aws.launch({"strongbox:cluster": "payments"})

For other processes::

    with SimulatedAws().serve() as aws:
        subprocess.run(["pyinfra", ...], env=os.environ | aws.environment())

It does not verify signatures; tests/support/aws/fake_kms.py does, for the client that hosts use.
"""

from tests.support.aws.simulated.cloud import ACCOUNT, REGION, Call, SimulatedAws
from tests.support.aws.simulated.iam import allow, deny, printed_policy

__all__ = ["ACCOUNT", "REGION", "Call", "SimulatedAws", "allow", "deny", "printed_policy"]
