"""Searches the audit log and verifies its hash chains, for ``strongbox audit``."""
