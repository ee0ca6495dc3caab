"""Audit code that runs on hosts: the forwarder, the retention job and the probes."""
