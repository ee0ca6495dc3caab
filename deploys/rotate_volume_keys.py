"""Rotate the keyslot keys of LUKS volumes, one host at a time and without restarts.

pyinfra INVENTORY deploys/rotate_volume_keys.py

--data volumes_rotate=machine (the default), recovery or all selects the keys. The LUKS volume key
does not change: deploys/reencrypt_volumes.py replaces that. Repeat the command to finish an
interrupted run. See `strongbox help volume-keys`.
"""

from strongbox.deploys import rotate_volume_keys

rotate_volume_keys()
