"""The scripts and probes that the EBS role runs on hosts."""
