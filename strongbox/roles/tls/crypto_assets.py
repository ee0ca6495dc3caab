"""Lists the certificates and keys of hosts, clients and CAs for the key inventory."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import SignatureAlgorithmOID

from strongbox.compliance.check_types import InspectionError
from strongbox.compliance.crypto_assets import Algorithm, Asset, CertificateAsset, KeyKind
from strongbox.pki import cluster_cas, issued_client_certs
from strongbox.pki.certificate_profiles import get_common_name
from strongbox.pki.client_keys import ClientKeys
from strongbox.pki.cluster_cas import CertificateAuthority, ClusterCas, RotationStage
from strongbox.pki.key_services.ca_key_reference import KEY_SERVICE_LABELS
from strongbox.pki.key_services.settings_model import KeyServiceSettings
from strongbox.pki.private_keys import spki_sha256
from strongbox.pki.trust_anchor import REMEDY
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.tls import keystore_diff
from strongbox.roles.tls.expiry_report import RENEW
from strongbox.roles.tls.facts import ObservedHostStores
from strongbox.roles.tls.keystore_planning import get_keystores_at_run_start
from strongbox.roles.tls.store_specs import HostCertificates

_CURVES = {"secp256r1": "P-256", "secp384r1": "P-384", "secp521r1": "P-521"}
_SIGNATURES = {
    oid: name.replace("_WITH_", "-").replace("_", "-")
    for name, oid in vars(SignatureAlgorithmOID).items()
    if isinstance(oid, x509.ObjectIdentifier)
}


def describe_ca_key_location(ca: CertificateAuthority) -> str:
    """Return where a CA's private key is stored."""
    if not ca.reference:
        return f"CA directory, {ca.key_path.name}"
    return f"key {ca.reference.name} in {KEY_SERVICE_LABELS[ca.reference.kind]}"


def describe_ca_key_protection(
    ca: CertificateAuthority, declared: Sequence[KeyServiceSettings] = ()
) -> str:
    """Describe how a CA's private key is protected, without contacting a key service.

    The `ca_key_storage_check` module verifies the protection.
    """
    if not ca.reference:
        return "the CA passphrase (age, scrypt)"
    access = "PIN" if ca.reference.kind == "pkcs11" else "policies"
    return f"the {access} of {ca.reference.describe_location(declared)}"


def make_cert_inventory_entry(
    certificate: x509.Certificate, name: str, purpose: str, place: str, protection: str
) -> CertificateAsset:
    """Build the key inventory's entry for a certificate.

    Every certificate is issued for a new key, so its notBefore date is also the key's creation
    date.
    """
    algorithm, bits = _key_algorithm_and_bits(certificate)
    signature = certificate.signature_algorithm_oid
    return CertificateAsset(
        id=f"x509-{certificate.fingerprint(hashes.SHA256()).hex()}",
        name=name,
        purpose=purpose,
        place=place,
        algorithm=Algorithm(algorithm, "signature"),
        bits=bits,
        material="private-key",
        protection=protection,
        created=certificate.not_valid_before_utc.date(),
        subject=certificate.subject.rfc4514_string(),
        issuer=certificate.issuer.rfc4514_string(),
        not_before=certificate.not_valid_before_utc,
        not_after=certificate.not_valid_after_utc,
        signature=Algorithm(_SIGNATURES.get(signature, signature.dotted_string), "signature"),
    )


def _key_algorithm_and_bits(certificate: x509.Certificate) -> tuple[str, int]:
    try:
        key = certificate.public_key()
    except UnsupportedAlgorithm, ValueError:
        key = None
    if isinstance(key, ec.EllipticCurvePublicKey):
        return f"ECDSA {_CURVES.get(key.curve.name, key.curve.name)}", key.key_size
    if isinstance(key, rsa.RSAPublicKey):
        return f"RSA-{key.key_size}", key.key_size
    oid = certificate.public_key_algorithm_oid
    return _SIGNATURES.get(oid, oid.dotted_string), 0


def list_keystore_inventory_entries(
    certificates: HostCertificates,
    seen: ObservedHostStores,
    cas: ClusterCas,
    protection: str,
) -> Iterator[CertificateAsset]:
    """Yield inventory entries for each keystore's certificate and the external CAs in its chain and
    truststore.

    :param protection: describes how the keystore files are protected.
    :raises InspectionError: after the last entry, if a keystore could not be read.
    """
    own_cas, unreadable = cas.all_certificates(), []
    chained = {
        link
        for ca in cas.all_generations()
        if ca.stage is not RotationStage.RETIRED
        for link in ca.chain
    }
    for base, store in certificates.stores.items():
        observed, name = seen.stores[base], base.rpartition("/")[2]
        if observed.leaf_certificate is None:
            unreadable.append(name)
            continue
        ports = ", ".join(str(listener.port) for listener in store.listeners)
        purpose = f"TLS on port {ports}" if ports else "TLS"
        path = certificates.get_store_paths(base).keystore
        yield replace(
            make_cert_inventory_entry(
                observed.leaf_certificate, f"certificate {name}", purpose, path, protection
            ),
            kind=KeyKind.CERTIFICATE,
            rotation=f"{RENEW} --rotate leaf --rotate-ca {store.spec.ca_name}",
        )
        for ca in (*observed.chain[1:], *observed.trusted):
            if ca not in own_cas and (ca in observed.trusted or ca not in chained):
                label = f"external CA {get_common_name(ca.subject)}"
                use = "trusted CA" if ca in observed.trusted else "intermediate CA"
                asset = make_cert_inventory_entry(ca, label, use, f"store {name}", "its owner")
                yield replace(asset, material="public-key")
    if unreadable:
        raise InspectionError(f"keystore {', '.join(unreadable)} is missing or cannot be read")


def list_ca_inventory_entries(
    cas: ClusterCas, services: Sequence[KeyServiceSettings] = ()
) -> Iterator[CertificateAsset]:
    """Yield an inventory entry for each CA generation that is not retired, and its chain."""
    listed = set()
    for ca in cas.all_generations():
        if ca.stage is not RotationStage.RETIRED:
            asset = make_cert_inventory_entry(
                ca.certificate,
                f"CA {ca.name} g{ca.generation}",
                "signs certificates",
                describe_ca_key_location(ca),
                describe_ca_key_protection(ca, services),
            )
            rotation = f"{RENEW} --rotate ca --rotate-ca {ca.name}"
            if cas.is_rotating(ca.name):  # with rotate=ca, a repeated run would start another
                rotation = f"run `{RENEW}`, which finishes its rotation or lists what it waits for"
            yield replace(asset, is_on_host=False, kind=KeyKind.CA, rotation=rotation)
            for item in (link for link in ca.chain if link not in listed):
                listed.add(item)
                use = "company's root" if item == ca.chain[-1] else "chain to the company's root"
                asset = make_cert_inventory_entry(
                    item,
                    f"CA certificate {get_common_name(item.subject)}",
                    use,
                    f"CA directory, {cluster_cas.CHAINS_FOLDER}",
                    "the trust anchor",
                )
                yield replace(asset, is_on_host=False, material="public-key")


def list_client_cert_inventory_entries(
    cas: ClusterCas, records: TrustedRecords | None = None
) -> Iterator[CertificateAsset]:
    """Yield an inventory entry for the newest certificate of each client bundle.

    :param records: if given, a record that the trust anchor refuses dates no key.
    """
    keys = ClientKeys(records.folder, records.anchor) if records else None
    first_certified = keys.list_first_certifications() if keys else {}
    for client in issued_client_certs.load_issued_cert_records(cas.folder):
        if client.has_certificate:
            name = f"client certificate {client.principal} {client.listener}".strip()
            asset = make_cert_inventory_entry(
                client.certificate, name, "mTLS client", "client bundle", "its holder"
            )
            # A CSR can bring the same key again.
            if first := first_certified.get(spki_sha256(client.certificate)):
                asset = replace(asset, created=min(first, asset.created or first))
            unlisted = records.find_problem(client) if records else ""
            if problem := find_record_problem(client, cas) or unlisted:
                error = (
                    f"its record in {cas.folder / issued_client_certs.FOLDER} {problem}: "
                    f"restore that file, or run `{client.command}`"
                )
                asset = replace(asset, created=None, date_error=error, is_observed=False)
            yield replace(
                asset, is_on_host=False, kind=KeyKind.CERTIFICATE, rotation=client.command
            )


def find_record_problem(client: issued_client_certs.ClientIdentity, cas: ClusterCas) -> str:
    """Return why a client's unsigned record cannot date its key; empty if it can."""
    issuers = {
        ca.name
        for ca in cas.all_generations()
        if keystore_diff.is_issued_by(client.certificate, ca.certificate)
    }
    if not issuers:
        return "is not from a CA of this cluster"
    if client.ca_name not in issuers or get_common_name(client.certificate.subject) != client.name:
        return "holds the certificate of another client or host"
    return ""


def list_certificate_assets(
    certificates: HostCertificates, key_protection: str, with_cluster: bool
) -> Iterator[Asset]:
    """Yield a host's certificates, and if *with_cluster*, first those of the CAs and clients."""
    cas = cluster_cas.load_cluster_cas(certificates.settings.ca_dir, certificates.cluster)
    records = TrustedRecords.locate(cas.folder, certificates.settings.trust_dir)
    if with_cluster:
        yield from list_ca_inventory_entries(cas, certificates.settings.ca_key_services)
        yield from list_client_cert_inventory_entries(cas, records)
    yield from list_keystore_inventory_entries(
        certificates, get_keystores_at_run_start(certificates), cas, key_protection
    )
    if with_cluster and (missing := records.list_missing()):
        raise InspectionError(
            f"{records.anchor} lists a record of {', '.join(missing)}, which {cas.folder} no "
            f"longer has: {REMEDY}"
        )
