"""Reassign partitions to balance brokers, racks and disks.

pyinfra INVENTORY deploys/move_partitions.py

Run it after adding brokers. --data move_off=HOST drains a broker, running or not, and removes it
from the cluster. --data move_cancel=True cancels reassignments in progress. Repeat the command to
finish an interrupted run. See `strongbox help scaling`.
"""

from strongbox.deploys import move_partitions

move_partitions()
