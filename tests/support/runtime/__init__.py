"""Inventories for tests of the connection to hosts."""
