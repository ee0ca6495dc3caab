"""Follows the mirroring between two clusters."""
