"""Converts what earlier releases stored in a cluster folder. Only `strongbox ca sign` calls it."""
