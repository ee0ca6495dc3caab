"""Keeps CA private keys in an HSM, Vault or AWS KMS instead of in files."""
