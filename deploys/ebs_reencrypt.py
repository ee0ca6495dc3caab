"""Move brokers onto encrypted EBS volumes.

pyinfra INVENTORY deploys/ebs_reencrypt.py

Stops one broker at a time, and only if no partition would fall below min.insync.replicas. The old
volume is kept until you delete it in a separate run with --data ebs_delete_old=VOLUME_ID. See
`strongbox help aws`.
"""

from strongbox.deploys import ebs_reencrypt

ebs_reencrypt()
