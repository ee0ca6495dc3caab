"""The migration of a cluster from ZooKeeper to KRaft, and its rollback.

Start with `plan.py`, which decides the next phase. `deploy.py` has the steps.
"""
