"""Code of the Connect role that runs on hosts, with Python's standard library only."""
