"""Creates, attaches and re-encrypts AWS EBS volumes that are encrypted under a KMS key."""
