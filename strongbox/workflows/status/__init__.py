"""Observes a running cluster, and derives the findings of ``strongbox status``."""
