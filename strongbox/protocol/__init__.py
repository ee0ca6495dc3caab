"""Clients of Kafka's and ZooKeeper's wire protocols, with the standard library only."""
