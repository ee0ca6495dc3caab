"""Code of the broker role that runs on hosts, with Python's standard library only."""
