"""Proves CAs by opening their keys, for a directory that gets a new trust anchor."""

from __future__ import annotations

import datetime

from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import (
    CaError,
    CaKeyring,
    CertificateAuthority,
    ClusterCas,
    KeyFileRefusedError,
    RotationStage,
    format_ca_key_binding_label,
)
from strongbox.pki.key_services.key_service_base import (
    KeyMissingError,
    get_key_service_of_key,
)
from strongbox.pki.trust_anchor import RESTORE, TrustError


def prove_ca_by_keys(
    cas: ClusterCas, name: CaName, keyring: CaKeyring, now: datetime.datetime
) -> list[CertificateAuthority]:
    """Prove and return a CA's issuing generation, its successor and all that are trusted."""
    issuing = cas.get_newest_at_rotation_stage(name, RotationStage.ISSUING)
    successor = cas.get_pending_successor(name)
    trusted = cas.trusted_certificates(name, now)
    in_use = [
        ca
        for ca in cas.generations[name]
        if ca in (issuing, successor) or ca.certificate in trusted
    ]
    for ca in in_use:
        prove_generation_by_key(ca, cas.cluster, keyring)
    return in_use


def prove_generation_by_key(ca: CertificateAuthority, cluster: str, keyring: CaKeyring) -> None:
    """Raise unless the passphrase or a key service yields a key that was created for this CA."""
    try:
        label = keyring.get_key_binding_label(ca)
    except KeyMissingError, KeyFileRefusedError:
        raise
    except CaError as error:
        raise type(error)(
            f"{error}. {ca.path.name} is not trusted until its key can be decrypted. If the "
            f"passphrase is correct and no file was lost, {RESTORE}"
        ) from None
    if label not in ("", format_ca_key_binding_label(cluster, ca.name, ca.generation)):
        raise TrustError(f"{ca.key_path} is a copy of another CA's key: {RESTORE}")
    # Otherwise anyone who once had the PIN could import a key of their own, and use it later.
    service = get_key_service_of_key(keyring.get_private_key(ca))
    if service and service.has_one_role and ca.reference:
        info = service.find(ca.reference.name)
        if info and info.exposure:
            raise TrustError(
                f"the key {ca.reference.name} in {service} {' and '.join(info.exposure)}, "
                f"so it does not prove {ca.path.name}: {RESTORE}. If that CA is yours, "
                "replace it like a lost key (`strongbox help ca-keys`)"
            )
