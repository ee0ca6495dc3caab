"""Host hardening: keeps memory off the disks, and service files private.

Memory could reach a disk through swap, core dumps or hibernation.

Start with `deploy.py`. `plan.py` decides what changes in the kernel and in swap, or refuses the
host.
"""
