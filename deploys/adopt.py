"""Move an existing Kafka cluster onto these brokers, one phase per run.

pyinfra INVENTORY deploys/adopt.py

The new brokers join the cluster, become partition leaders, then take over all replicas.
--data adopt_rollback=True rolls back one phase. --data adopt_replace=NUMBER drains one old broker.
Repeat the command to finish an interrupted run. See `strongbox help adopt`.
"""

from strongbox.deploys import adopt

adopt()
