"""Declarations for tests of the inventory."""
