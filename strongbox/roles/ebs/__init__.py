"""Creates, attaches and re-encrypts AWS EBS volumes that are encrypted under a KMS key.

Start with `deploy.py`. `plan.py` decides what changes in AWS, and `reencryption_plan.py` how a
volume is replaced by an encrypted copy.
"""
