"""Run as a program, this is `tls_tunnel` for a host that must present a certificate.

It first reads a line with the place of the pinned key, and the fingerprints that the run trusts. It
then announces the certificate that it will present, as TLS can verify only a known one.
"""

from __future__ import annotations

import base64
import json
import sys
from pathlib import Path

from strongbox.engine.host.disk_identity import ROOT_DISK_IDENTITY, locate_volume_identity
from strongbox.engine.host.identity_files import (
    MEMORY_FOLDER,
    ON_ROOT_DISK,
    ON_VOLUME,
    extract_certificate,
)
from strongbox.engine.host.probe_helpers import CallError
from strongbox.engine.host.tls_tunnel import answer_through_tunnel
from strongbox.engine.host.tpm_identity import locate_tpm_identity
from strongbox.engine.host.tpm_state import find_tpm_fault

ANNOUNCEMENT = b"identity:"


def _locate_identity(place: str, trusted: list[str]) -> Path:
    if place == ON_VOLUME:
        return locate_volume_identity(trusted)
    if place == ON_ROOT_DISK:
        return Path(ROOT_DISK_IDENTITY)
    try:
        return locate_tpm_identity()
    except CallError as error:
        raise CallError(find_tpm_fault() or str(error)) from None


def _answer_with_identity() -> None:
    try:
        path = _locate_identity(*json.loads(sys.stdin.buffer.readline()))
        certificate = extract_certificate(path.read_bytes())
    except CallError as error:
        sys.exit(str(error))
    except OSError as error:
        sys.exit(f"{error.filename or MEMORY_FOLDER}: {error.strerror}")
    sys.stdout.buffer.write(ANNOUNCEMENT + base64.b64encode(certificate) + b"\n")
    sys.stdout.flush()
    answer_through_tunnel(str(path))


if __name__ == "__main__":
    _answer_with_identity()
