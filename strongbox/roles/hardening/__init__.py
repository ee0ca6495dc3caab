"""Host hardening: keeps memory off the disks (swap, core dumps, hibernation) and service files
private.
"""
