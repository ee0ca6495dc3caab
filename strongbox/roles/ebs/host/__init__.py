"""The EBS role's code that runs on hosts."""
