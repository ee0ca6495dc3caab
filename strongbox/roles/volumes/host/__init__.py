"""Code of the volumes role that runs on hosts: disk probes, formatting, mounting and key
changes.
"""
