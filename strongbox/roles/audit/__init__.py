"""The audit log: records events on each host, retains them, and forwards them to a SIEM.

Start with `files.py`, which renders what a host gets. The programs that run there are in the folder
host.
"""
