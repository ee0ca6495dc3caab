"""Install operating system updates, including Java, one host at a time.

pyinfra INVENTORY deploys/patch_hosts.py

A service is stopped only if the cluster stays available without it. A host reboots if it is not
running its newest kernel, or with --data patch_reboot=True; its volumes are then unlocked again.
Repeat the command to finish an interrupted run. See `strongbox help restarts`.
"""

from strongbox.deploys import patch_hosts

patch_hosts()
