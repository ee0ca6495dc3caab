"""Encoded replies of Kafka."""
