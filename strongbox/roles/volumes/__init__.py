"""Encryption at rest: formats, unlocks and mounts LUKS2 and EBS volumes, and manages LUKS keys.

Start with `plan.py`, which decides whether a disk is formatted, opened or refused. `operations.py`
carries that out, and `keys/plan.py` plans key rotation.
"""
