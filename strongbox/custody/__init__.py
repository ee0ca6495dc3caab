"""Key management for volumes: wraps and unwraps LUKS keys with age, AWS KMS, Vault or KMIP.

Start with `protocol.py`, the interface that each key service implements. `key_backups.py` stores
the recovery keys and header backups.
"""
