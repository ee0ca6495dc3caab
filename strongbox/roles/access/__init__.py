"""Manages Kafka's topics, ACLs and quotas as declared, and revokes principals.

Start with `deploy.py`. `plan.py` decides what is created, changed or deleted.
`../../engine/approval.py` holds a run to the destructive changes of its approved plan.
"""
