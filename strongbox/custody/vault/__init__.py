"""Wraps volume keys with the transit engine of Vault or OpenBao (``custody_kind = "vault"``)."""
