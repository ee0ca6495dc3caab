"""Tests that the key service accepts a host credential and would unwrap the host's LUKS keys.

Runs on hosts (see `engine.bundler`) before systemd-creds seals the credential, and logs in as
`unlock_key_server.py` will at boot. Standard input is JSON, with the key service's client modules
and the credential in base64.
"""

from __future__ import annotations

import base64
import importlib
import json
import sys
from typing import Any

from strongbox.protocol.connection import in_memory_pem_path


def main() -> None:
    request = json.load(sys.stdin)
    modules, identity = (base64.b64decode(request[name]) for name in ("modules", "identity"))
    with in_memory_pem_path(modules) as path, in_memory_pem_path(identity) as credential_path:
        sys.path.insert(0, path)
        verify_host_credential(request, credential_path)


def verify_host_credential(given: dict[str, Any], identity: str) -> None:
    """Exit with an error message unless the key service would unwrap keys for this credential.

    :param identity: path of a private in-memory file with the credential.
    """
    protocol = importlib.import_module("strongbox.roles.custody.protocol")
    module = importlib.import_module(given["module"])
    context = protocol.KeyContext(given["cluster"], given["host"], given["volume"], "volume")
    try:
        module.at_boot(given["settings"], identity).try_out(context)
    except protocol.CustodyError as error:
        sys.exit(
            f"{given['host']}: the credential in volumes_unlock_identity was not installed, "
            f"because the volumes would stay closed after a reboot: {error}"
        )


if __name__ == "__main__":
    main()
