"""Writes the CSRs with which a company signs the cluster's CAs, for ``strongbox ca request``."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.inventory.cluster import Cluster
from strongbox.operator_io import atomic_write
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.printing import print_line
from strongbox.pki import private_keys
from strongbox.pki.cluster_cas import CertificateAuthority
from strongbox.pki.name_constraints import (
    add_subject_constraints,
    format_name,
    propose_name_constraints,
)
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls import ca_chain
from strongbox.roles.tls.crypto_assets import describe_ca_key_location, describe_ca_key_protection
from strongbox.roles.tls.keystore_diff import find_extension
from strongbox.workflows.ca.server_certificates import (
    list_server_stores,
    list_specs,
    list_unretired,
    load_directory,
)


def _describe_request(
    ca: CertificateAuthority, constraints: x509.NameConstraints, settings: TlsSettings
) -> str:
    own = ca.certificate
    key_id = find_extension(own, x509.SubjectKeyIdentifier)
    assert key_id is not None
    protection = describe_ca_key_protection(ca, settings.ca_key_services)
    return f"""\
Request for a subordinate CA certificate: {ca.id}.csr

Purpose              Issues TLS certificates within one Apache Kafka cluster
Subject              {own.subject.rfc4514_string()}
Key                  {private_keys.detect_key_type(own.public_key())}
Key SHA-256          {private_keys.spki_sha256(own)}
Key identifier       {key_id.digest.hex(":")}
Key storage          {describe_ca_key_location(ca)}; protected by {protection}
Basic constraints    CA:TRUE, path length 0 (critical)
Key usage            keyCertSign, cRLSign (critical)
Extended key usage   serverAuth
Name constraints     Not critical; subjects are directoryName subtrees, with O encoded first
Permitted names      {", ".join(map(format_name, constraints.permitted_subtrees or ()))}
Excluded names       {", ".join(map(format_name, constraints.excluded_subtrees or ())) or "none"}
Validity             Any; the key is replaced by {own.not_valid_after_utc:%Y-%m-%d}
Issued certificates  Valid for {settings.leaf_days} days by default; no CRL or OCSP is published

This CA already exists, so please keep the CSR's key identifier, and its subject with the same
order and encoding. If the subject must change, allow path length 1: the CA then certifies its
present subject under the new one. Please return the intermediate CAs and the root too.

This CA also signs client certificates, which must not be valid elsewhere. Please keep both the
extended key usage, for Go and OpenSSL, and the constraints on subjects, for Java. If the name
constraints must be critical, Go clients that trust only your root cannot connect to this cluster.

{textwrap.fill(ca_chain.REMAINING_CLIENTS, 97)}
"""


def write_ca_requests(
    cluster: Cluster, names: Sequence[str], out: Path, permitted: Sequence[x509.GeneralName]
) -> None:
    """Write a CSR and a text for each named CA; by default, for those that sign servers."""
    directory = load_directory(cluster)
    stores = list_server_stores(cluster)
    usable = [ca for ca in list_unretired(directory) if list_specs(cluster, stores, ca)]
    newest = {str(ca.name): ca for ca in usable}
    choices = newest | {ca.id: ca for ca in usable}
    files = {}
    for name in names or newest:
        ca = choices.get(name)
        if not ca:
            raise OperatorError(
                f"{name!r} is no CA that signs servers: choose from {', '.join(choices)}"
            )
        specs = list_specs(cluster, stores, ca)
        constraints = propose_name_constraints(specs, permitted)
        constraints = add_subject_constraints(constraints, ca.certificate, specs)
        key = directory.keyring.get_private_key(ca.require_within_validity(directory.now))
        request = ca_chain.build_ca_request(ca.certificate, key, constraints)
        files[f"{ca.id}.csr"] = request.public_bytes(Encoding.PEM)
        files[f"{ca.id}.txt"] = _describe_request(ca, constraints, cluster.any_host.tls).encode()
    folder = out / cluster.name
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            atomic_write.write_atomically(folder / name, content, 0o644)
            print_line(folder / name)
    except OSError as error:
        raise OperatorError(f"{folder}: {error.strerror}: choose another --out") from None
    print_line(
        "next: send these to your PKI team, then run `strongbox ca import FILE...` with the signed "
        "certificates, the intermediate CAs and the root",
        err=True,
    )
