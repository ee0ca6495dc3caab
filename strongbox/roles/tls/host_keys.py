"""Has a host generate the keys of its keystores, and certifies them with the cluster's own CAs.

1. One call generates the keys beside their keystores, and returns a CSR for each.
2. Only the public key is taken from a CSR. The certificate is built from the declaration.
3. The host joins key and certificate, as for an external CA (`operations`).

A key that an interrupted run left is never certified: the next run replaces or deletes it.
"""

from __future__ import annotations

import datetime
from collections.abc import Mapping, Sequence

from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from pyinfra import host

from strongbox.engine.host_calls import host_call
from strongbox.pki import keystores
from strongbox.pki.cluster_cas import CaKeyring, ClusterCas
from strongbox.pki.csr_validation import UndeclaredCsrError, read_csr_public_key
from strongbox.pki.external_ca import Chain
from strongbox.pki.private_keys import KeyType, PublicKey, detect_key_type
from strongbox.roles.tls.host.openssl_calls import create_keys
from strongbox.roles.tls.plan import StoreDecision

_RSA_EXPONENT = 65537


def certify_new_host_keys(
    due: Mapping[str, StoreDecision], cas: ClusterCas, keyring: CaKeyring, now: datetime.datetime
) -> dict[str, Chain]:
    """Generate a key on the current host for each keystore, and return the chain to install.

    :raises HostCallError: if the host could not generate the keys.
    :raises OperatorError: if its reply is refused, or a CA cannot issue.
    """
    if not due:
        return {}
    key_types = {
        keystores.next_key_path(base): decision.desired.spec.key_type.value
        for base, decision in due.items()
    }
    requests = host_call(create_keys, key_types).run_on(host)
    current = [item.current_certificate for item in due.values() if item.current_certificate]
    in_use = [item.public_key() for item in (*cas.all_certificates(), *current)]
    public_keys = {}
    for base, decision in due.items():
        request = requests.get(keystores.next_key_path(base), b"")
        public_keys[base] = _read_new_key(base, request, decision.desired.spec.key_type, in_use)
        in_use.append(public_keys[base])
    chains = {}
    for base, public_key in public_keys.items():
        desired = due[base].desired
        issuer = cas.get_host_cert_issuer(desired.spec.ca_name, now)
        leaf = keyring.issue_certificate_for_key(
            desired.spec, public_key, issuer, desired.lifetime, now
        )
        chains[base] = (leaf, *desired.get_intermediates(issuer.certificate))
    return chains


def _read_new_key(
    base: str, request: bytes, key_type: KeyType, in_use: Sequence[object]
) -> PublicKey:
    """Return the public key of a host's CSR, if it has the declared type and is not in use."""
    try:
        public_key = read_csr_public_key(request)
        if detect_key_type(public_key) is not key_type:
            raise UndeclaredCsrError(f"is not for a key of the type {key_type}")
        if isinstance(public_key, RSAPublicKey) and public_key.public_numbers().e != _RSA_EXPONENT:
            raise UndeclaredCsrError(f"is for an RSA key whose exponent is not {_RSA_EXPONENT}")
        if public_key in in_use:
            raise UndeclaredCsrError("is for a key that is already in use")
    except UndeclaredCsrError as error:
        raise UndeclaredCsrError(
            f"its CSR for {base} {error}, so nothing was signed for it. The host's openssl is "
            "faulty, or the host is compromised: examine it, then run again"
        ) from None
    return public_key
