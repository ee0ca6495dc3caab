"""Installs operating system updates, reboots hosts, and checks for overdue security updates.

Start with `operations.py`, which installs the updates. The deploy `patch-hosts` takes the hosts in
turn.
"""
