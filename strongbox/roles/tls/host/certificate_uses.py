"""Reads the client certificates that a host's services have seen: see CertificatesInUse.java."""

from __future__ import annotations

import re
from dataclasses import dataclass

from strongbox.engine.host.path_probes import open_nofollow
from strongbox.roles.tls.host.revocation_file import UNITS

_MAX_BYTES = 4 << 20  # about 25,000 certificates
_LINE = re.compile(r"([^\t]*)\t" * 5 + r"\t".join([r"([0-9]{1,15})"] * 4))


@dataclass(frozen=True)
class CertificateUse:
    """The use of one certificate on one listener. Times count from the epoch.

    :param address: of the latest connection; empty for Connect's REST API.
    :param last_used_ms: when a connection was last opened or closed.
    :param connections: how many are open.
    """

    listener: str
    subject: str
    issuer: str
    serial: str
    address: str
    not_before: int
    not_after: int
    last_used_ms: int
    connections: int


def parse_certificate_uses(text: str) -> list[CertificateUse]:
    return [
        CertificateUse(
            match[1], match[2], match[3], match[4], match[5], *map(int, match.groups()[5:])
        )
        for match in filter(None, map(_LINE.fullmatch, text.split("\n")[:-1]))
    ]


def read_certificate_uses() -> tuple[CertificateUse, ...]:
    uses = []
    for unit in UNITS:
        try:
            with open_nofollow(f"/run/strongbox-{unit}/certificates-in-use") as file:
                content = file.read(_MAX_BYTES) or b""
        except OSError:  # the service is stopped, or is from an earlier release
            continue
        uses += parse_certificate_uses(content.decode(errors="replace"))
    return tuple(uses)
