"""Crypto-erase a disk before it is decommissioned.

First stop the service, then unmount and close the volume. DISK is the disk's serial number or LUKS
UUID. This cannot be undone. See `strongbox help volume-keys`.

Example:
    pyinfra INVENTORY deploys/erase_volumes.py --data volumes_erase_confirm=DISK
"""

from strongbox.roles.volumes.keys import deploy as keys
from strongbox.runtime.session import begin
from strongbox.wiring import volume_keys


def erase_volumes() -> None:
    keys.erase_volume(volume_keys(begin()))
