"""Client bundles: the certificates, properties and scripts that applications get.

Start with `client_bundle.py`, which creates a bundle. This role runs on the operator's machine, and
changes no host.
"""
