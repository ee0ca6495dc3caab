"""Probes and programs that run on every host, with Python 3.9's standard library only."""
