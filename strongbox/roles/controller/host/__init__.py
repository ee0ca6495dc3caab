"""Code of the controller role that runs on hosts, with Python's standard library only."""
