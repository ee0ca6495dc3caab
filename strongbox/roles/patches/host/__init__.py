"""Code of the patches role that runs on hosts, with Python's standard library only."""
