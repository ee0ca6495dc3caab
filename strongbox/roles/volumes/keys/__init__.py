"""Manages LUKS keys: rotation, header backup and restore, re-encryption and crypto-erase."""
