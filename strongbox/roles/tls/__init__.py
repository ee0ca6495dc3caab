"""The tls role: the keystores and truststores on the hosts. The CAs are in the package pki.

Start with `deploy.py`, which inspects a host's stores and writes them. `plan.py` decides what each
needs, `host_keys.py` has the host generate its keys, and `rotation/ca_plan.py` explains a CA
rotation. A broker reloads its stores through `../../java/kafka/tls/RenewedTls.java`.

A revoked certificate goes from `../../workflows/revoke/host_certificates.py` into each host's list
(`host/revocation_file.py`), which `../../java/kafka/tls/CheckedEngine.java` applies to every
connection. Blocking a principal is separate, and belongs to the role access.
"""
