"""The scripts in a client bundle, which need only Python's standard library."""
