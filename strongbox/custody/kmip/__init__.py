"""Wraps volume keys with a key manager that speaks KMIP (``custody_kind = "kmip"``)."""
