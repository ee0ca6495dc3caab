"""Tests that the key service accepts a host credential and would unwrap the host's LUKS keys.

Runs on hosts before systemd-creds seals the credential, and logs in as `boot.unlock_key_server`
will at boot.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Mapping
from dataclasses import dataclass

from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.connection import in_memory_pem_path


@dataclass(frozen=True)
class CredentialTrial:
    """The volume whose key is asked for, and the key service's client.

    :param module: the client's module, and *settings* its arguments; see `BootUnwrapConfig`.
    """

    cluster: str
    host: str
    volume: str
    module: str
    settings: Mapping[str, object]


def try_credential(trial: CredentialTrial, modules: bytes, credential: bytes) -> None:
    """Raise `CallError` unless the key service would unwrap keys for this credential.

    :param modules: a zip file with the key service's client.
    """
    with in_memory_pem_path(modules) as path, in_memory_pem_path(credential) as credential_path:
        sys.path.insert(0, path)
        try_credential_file(trial, credential_path)


def try_credential_file(trial: CredentialTrial, path: str) -> None:
    protocol = importlib.import_module("strongbox.custody.protocol")
    client = importlib.import_module(trial.module)
    context = protocol.KeyContext(trial.cluster, trial.host, trial.volume, "volume")
    try:
        client.at_boot(trial.settings, path).try_out(context)
    except protocol.CustodyError as error:
        raise CallError(
            "the credential in volumes_unlock_identity was not installed, because the volumes "
            f"would stay closed after a reboot: {error}"
        ) from None
