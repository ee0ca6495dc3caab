"""Encryption at rest: formats, unlocks and mounts a host's LUKS2 and EBS volumes, and manages LUKS
keys.
"""
