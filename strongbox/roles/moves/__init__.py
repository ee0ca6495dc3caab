"""Partition reassignment: rebalances replicas and decommissions brokers."""
