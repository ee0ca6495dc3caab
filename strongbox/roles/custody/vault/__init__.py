"""Custody ``vault``: wraps volume keys with the transit engine of Vault or OpenBao."""
