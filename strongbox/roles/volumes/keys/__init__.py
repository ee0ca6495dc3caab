"""Key management for LUKS volumes: rotation, header backup and restore, re-encryption and
crypto-erase.
"""
