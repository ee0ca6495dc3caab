"""The arguments and results of `peer_tls_port_scan.scan_peer_ports`.

A rejection is a TLS alert, or a connection that is closed after data was sent. A result is None if
the port neither accepted nor rejected the attempt, for example because its host is too busy.
"""

from __future__ import annotations

from dataclasses import dataclass

#: Stands for the CA of a self-signed certificate.
NO_CA = "nobody"


@dataclass(frozen=True)
class ScanTarget:
    """A port of another host, with the tests to run against it.

    :param only_13: the port must accept only TLS 1.3.
    :param refusals: whether to also try the connections that the port must reject.
    :param plaintext: whether to try a connection without TLS. If a ZooKeeper quorum port allows
        that, the server waits for the rest of the greeting and serves nobody else, so only one host
        of each service tries it.
    :param roots: an external CA's root certificates, in PEM, to validate the port's chain against.
    """

    host: str
    name: str
    port: int
    protocol: str
    ca_name: str
    only_13: bool
    refusals: bool
    plaintext: bool
    roots: str = ""


@dataclass(frozen=True)
class Attempt:
    """Whether a port accepted a client, and how that showed."""

    let_in: bool | None
    why: str


@dataclass(frozen=True)
class Handshake(Attempt):
    """An attempt with TLS.

    :param version: empty if the port rejected the handshake, and None if it did not respond.
    :param certificate: the port's, in DER.
    """

    version: str | None = None
    cipher: str = ""
    certificate: bytes = b""


@dataclass(frozen=True)
class OtherCaAttempt(Attempt):
    """An attempt with a client certificate from a CA that the port must not trust."""

    ca_name: str


@dataclass(frozen=True)
class UnreachablePort:
    """:param absent: why no connection could be made."""

    absent: str


@dataclass(frozen=True)
class PortScan:
    """The results of the tests of a port that accepts connections.

    :param met: the attempt of a client without a certificate.
    :param untrusted: why the port's chain does not lead to the external CA's roots, or empty.
    :param plain: the attempt without TLS; None if it was not requested, like ``other``.
    :param sent_hellos: whether the remaining fields were tested.
    :param old: the version negotiated for a ClientHello with an old version; empty if rejected.
    :param weak: the same for one with only weak ciphers.
    :param group: the key exchange group that the port prefers; empty if it named none.
    :param classical: if that group is hybrid, what the port negotiates without hybrid groups.
    """

    met: Handshake
    untrusted: str | None = None
    plain: Attempt | None = None
    other: OtherCaAttempt | None = None
    sent_hellos: bool = False
    old: str | None = None
    weak: str | None = None
    group: str = ""
    classical: str | None = None
