"""Reads the PKCS#12 stores that strongbox writes."""

from cryptography.hazmat.primitives.serialization import pkcs12


def parse_pkcs12_certificates(data, password):
    """Return the certificates in a PKCS#12 store, the private key's certificate first."""
    store = pkcs12.load_pkcs12(data, password.encode())
    own = [store.cert.certificate] if store.cert else []
    return tuple(own + [entry.certificate for entry in store.additional_certs])
