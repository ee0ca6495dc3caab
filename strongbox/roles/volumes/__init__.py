"""Encryption at rest: formats, unlocks and mounts LUKS2 and EBS volumes, and manages LUKS keys."""
