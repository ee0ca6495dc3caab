"""Reads from the hosts how far a migration to KRaft or a takeover is."""
