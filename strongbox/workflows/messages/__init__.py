"""Reads which message keys the topics still need, and disables a key."""
