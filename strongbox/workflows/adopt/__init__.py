"""Inspects an existing Kafka cluster before a takeover."""
