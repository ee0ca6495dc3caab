"""Host hardening: keeps memory off the disks, and service files private.

Memory could reach a disk through swap, core dumps or hibernation.
"""
