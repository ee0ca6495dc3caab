"""The ports of key services for lab hosts, and a KMIP server.

``python -m tests.support.key_services.lab_key_servers FOLDER``

The server listens until terminated. Once it is ready, the custody settings are printed as JSON, and
a host's credential is in FOLDER/kmip.identity.
"""

from __future__ import annotations

import json
import signal
import sys
from pathlib import Path

from tests.support.key_services.kmip import Platform

KMIP, VAULT = 8210, 8211


def main(folder: Path) -> None:
    with Platform(folder, listen=("0.0.0.0", KMIP)) as platform:
        own, private_key = platform.certificate("kafka")
        identity = folder / "kmip.identity"
        identity.touch(0o600)
        identity.write_text(Path(own).read_text() + Path(private_key).read_text())
        kmip = {
            "custody_kmip_servers": [f"127.0.0.1:{KMIP}"],
            "custody_kmip_key": platform.create("kafka"),
            "custody_kmip_ca_file": platform.ca_file,
            "custody_kmip_certificate": own,
            "custody_kmip_private_key": private_key,
        }
        print(json.dumps(kmip), flush=True)
        signal.pause()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    main(Path(sys.argv[1]))
