"""Settings for connecting to a key service that holds CA keys, and the client that they select.

Endpoints and libraries come only from these settings, never from the CA directory.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from itertools import combinations

from strongbox.pki.key_services.key_service_base import KeyService
from strongbox.pki.key_services.settings_model import KeyServiceSettings


def reject_shared_credentials(declared: Sequence[KeyServiceSettings]) -> None:
    """Raise ValueError if a PKCS#11 token is declared twice, or two Vault servers would be sent the
    same secret.
    """
    for one, other in combinations(declared, 2):
        if one.pkcs11 and other.pkcs11 and one.hsm.may_be_same_token(other.hsm):
            raise ValueError(
                f"the PKCS#11 token {one.hsm} is declared twice, so a wrong PIN would be tried "
                "twice: remove it from tls_ca_old_key_services"
            )
        secrets = {
            item.secret_id_file or item.token_command or item.token_file for item in (one, other)
        }
        addresses = {item.address.rstrip("/") for item in (one, other)}
        if one.vault and other.vault and len(addresses) > len(secrets):
            source = "the output of 'token_command'" if one.token_command else secrets.pop()
            raise ValueError(
                f"{one.address} and {other.address} would both be sent the secret in "
                f"{source}: set another 'token_file' or 'secret_id_file' in "
                "tls_ca_old_key_services"
            )


@cache
def get_key_service_client(settings: KeyServiceSettings) -> KeyService:
    """Return the client for a key service. There is one per process, so that a failed login is not
    repeated.
    """
    # Imported on first use, as most commands read the settings and contact no key service.
    from strongbox.pki.key_services import aws_kms, pkcs11, vault

    if settings.pkcs11:
        return pkcs11.Pkcs11KeyService(settings)
    if settings.vault:
        return vault.VaultTransitKeyService(settings)
    return aws_kms.AwsKmsKeyService(settings)
