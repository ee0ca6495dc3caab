"""Manages Kafka's topics, ACLs and quotas as declared, and revokes principals."""
