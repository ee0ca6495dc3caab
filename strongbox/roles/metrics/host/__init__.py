"""Metrics code that runs on hosts, with Python 3.9's standard library only."""
