"""Creates the key of a new CA generation in a key service."""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from pathlib import Path

from pyinfra import logger

from strongbox.roles.common import files
from strongbox.roles.tls import keys
from strongbox.roles.tls.key_services import reference
from strongbox.roles.tls.key_services.reference import KeyReference
from strongbox.roles.tls.key_services.service import (
    KeyServiceAwayError,
    KeyServiceError,
    remote_key,
)
from strongbox.roles.tls.key_services.settings import KeyServiceSettings, connect
from strongbox.roles.tls.keys import KeyType, PrivateKey


def create_key(
    path: Path, cluster: str, settings: KeyServiceSettings, key_type: KeyType
) -> tuple[KeyReference, PrivateKey]:
    """Create a key, or finish the one that *path* names. The file comes first, so that a killed
    command leaves no key without a record."""
    service, resumes = connect(settings), path.exists()
    named = (
        reference.read(path, cluster) if resumes else reference.new(path, cluster, settings.kind)
    )
    if not resumes:
        files.write_new(path, named.encode(), 0o644)
    if not (resumes and service.find(named.name)):
        try:
            service.create(named.name, key_type)
        except KeyServiceError as error:
            if not isinstance(error, KeyServiceAwayError):
                path.unlink()
            raise
    found = service.find(named.name)
    public_key = found.public_key if found else None
    if not found or not public_key or keys.type_of(public_key) is not key_type or found.exposure:
        why = " and ".join(found.exposure if found else ()) or f"is not of type {key_type}"
        raise KeyServiceError(
            f"the key {named.name} in {service} {why}, so no CA is created with it: remove {path} "
            "and run again"
        )
    return named, remote_key(service, named.name, public_key)


def set_aside(path: Path, cluster: str, declared: Sequence[KeyServiceSettings]) -> None:
    """Give up a key that has no certificate, and say how to destroy it."""
    unused = reference.read(path, cluster)
    path.rename(f"{path}.unused-{secrets.token_hex(4)}")
    logger.warning(
        f"an interrupted run may have left the unused key {unused.name}: "
        f"{destroy_commands(unused, declared)}"
    )


def destroy_commands(key: KeyReference, declared: Sequence[KeyServiceSettings]) -> str:
    commands = [connect(it).destroy_command(key.name) for it in declared if it.kind == key.kind]
    return f"destroy it with: {' or: '.join(commands) or f'the tools of its {key.kind} service'}"
