"""Recorded hosts and their replies, for tests/fake."""
