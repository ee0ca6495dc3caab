"""Declared clusters."""
