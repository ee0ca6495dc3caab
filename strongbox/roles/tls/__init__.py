"""The tls role: the cluster's CAs, and the keystores and truststores on its hosts.

Start with `deploy.py`, which inspects a host's stores and writes them. `plan.py` decides what each
needs, and `rotation/deploy.py` has the stages of a rotation.
"""
