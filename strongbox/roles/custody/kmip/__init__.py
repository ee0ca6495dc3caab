"""Custody ``kmip``: wraps volume keys with a key manager that speaks KMIP."""
