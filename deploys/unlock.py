"""Unlock and mount the volumes after a reboot, then start the services that are down.

pyinfra INVENTORY deploys/unlock.py

Changes nothing else and formats nothing. Keys are passed on stdin and are not stored unwrapped on
the host. --data skip_hosts=HOST skips a host that does not come back. See
`strongbox help volumes`.
"""

from strongbox.deploys import unlock

unlock()
