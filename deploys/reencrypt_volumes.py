"""Re-encrypt one LUKS volume online with a new volume key.

pyinfra INVENTORY deploys/reencrypt_volumes.py --data volumes_reencrypt_confirm=HOST/VOLUME

This rewrites all data, which takes long. After a power cut, run deploys/unlock.py and then repeat
the command. See `strongbox help volume-keys`.
"""

from strongbox.deploys import reencrypt_volumes

reencrypt_volumes()
