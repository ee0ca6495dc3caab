"""Restore a damaged LUKS header from its encrypted backup.

pyinfra INVENTORY deploys/restore_header.py --data volumes_restore=HOST/VOLUME

Refuses to replace an intact header. See `strongbox help volume-keys`.
"""

from strongbox.deploys import restore_header

restore_header()
