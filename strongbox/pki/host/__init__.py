"""The part of the PKI that also runs on hosts, with Python 3.9's standard library."""
