"""Creates the key of a new CA generation in a key service."""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from pathlib import Path

from pyinfra import logger

from strongbox.operator_io import atomic_write
from strongbox.pki import private_keys
from strongbox.pki.key_services import ca_key_reference
from strongbox.pki.key_services.ca_key_reference import KeyReference
from strongbox.pki.key_services.key_service_base import (
    KeyService,
    KeyServiceError,
    KeyServiceUnavailableError,
    make_remote_signing_key,
)
from strongbox.pki.key_services.settings import get_key_service_client
from strongbox.pki.key_services.settings_model import KeyServiceSettings
from strongbox.pki.private_keys import KeyType, PrivateKey


def create_ca_key_in_service(
    path: Path, cluster: str, settings: KeyServiceSettings, key_type: KeyType
) -> tuple[KeyReference, PrivateKey]:
    """Create a CA key in an HSM, Vault or KMS, and record the key's name in the file *path*.

    The file is written first, so that a killed command leaves no unrecorded key. If it exists,
    creation resumes with the key that it names.
    """
    service = get_key_service_client(settings)
    if path.exists() and not service.find(ca_key_reference.read_key_reference(path, cluster).name):
        abandon_uncertified_ca_key(
            path, cluster, [settings]
        )  # KMS may hold the key without its alias
    if path.exists():
        ref = ca_key_reference.read_key_reference(path, cluster)
    else:
        ref = ca_key_reference.generate_key_reference(path, cluster, settings.kind)
        _require_service_reachable(service, ref.name)
        atomic_write.create_atomically(path, ref.encode_json(), 0o644)
        try:
            service.create(ref.name, key_type)
        except KeyServiceError as error:
            if not isinstance(error, KeyServiceUnavailableError):
                path.unlink()
            raise
    info = service.find(ref.name)
    public_key = info.public_key if info else None
    if (
        not info
        or not public_key
        or private_keys.detect_key_type(public_key) is not key_type
        or info.exposure
    ):
        why = " and ".join(info.exposure) if info else "is missing"
        why = why or f"is not of type {key_type} or cannot sign"
        raise KeyServiceError(
            f"the key {ref.name} in {service} {why}, so no CA is created with it: remove {path} "
            "and run again"
        )
    return ref, make_remote_signing_key(service, ref.name, public_key)


def _require_service_reachable(service: KeyService, name: str) -> None:
    """Raise if the key service is unreachable, before a key that could not be created is recorded
    in the CA directory.

    Other errors, such as missing permissions, are left to the request that creates the key.
    """
    try:
        service.find(name)
    except KeyServiceError as error:
        if isinstance(error, KeyServiceUnavailableError):
            raise


def abandon_uncertified_ca_key(
    path: Path, cluster: str, declared: Sequence[KeyServiceSettings]
) -> None:
    """Set aside the ``.key.json`` file of a CA key that never got a certificate, and log how to
    destroy the key in its key service.
    """
    unused = ca_key_reference.read_key_reference(path, cluster)
    path.rename(f"{path}.unused-{secrets.token_hex(4)}")
    logger.warning(
        f"an interrupted run may have left the unused key {unused.name}: "
        f"{format_key_destroy_instructions(unused, declared, unfinished=True)}"
    )


def format_key_destroy_instructions(
    key: KeyReference, declared: Sequence[KeyServiceSettings], unfinished: bool = False
) -> str:
    """Return instructions to destroy a key, with a command for each declared service that may hold
    it.
    """
    services = [get_key_service_client(item) for item in declared if item.kind == key.kind]
    if commands := [service.destroy_command(key.name, unfinished) for service in services]:
        return f"destroy it with: {' or: '.join(commands)}"
    return (
        f"destroy {key.name} in {ca_key_reference.KEY_SERVICE_LABELS[key.kind]}, if it still exists"
    )
