"""Unattended unlocking of LUKS volumes at boot, with keys that a key service unwraps for
the host.
"""
