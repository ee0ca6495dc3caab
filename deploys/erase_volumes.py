"""Crypto-erase a disk that is being decommissioned. This cannot be undone.

pyinfra INVENTORY deploys/erase_volumes.py --data volumes_erase_confirm=DISK

DISK is the serial number or LUKS UUID. First stop the service, then unmount and close the volume.
See `strongbox help volume-keys`.
"""

from strongbox.deploys import erase_volumes

erase_volumes()
