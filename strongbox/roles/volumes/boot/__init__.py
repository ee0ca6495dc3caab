"""Unlocks LUKS volumes unattended at boot, with keys that a key service unwraps for the host."""
