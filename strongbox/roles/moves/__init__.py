"""Partition reassignment: rebalances replicas and decommissions brokers.

Start with `deploy.py`. `plan.py` chooses the replicas' places, and `executor.py` moves them.
"""
