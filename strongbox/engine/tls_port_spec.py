"""Describes a service's TLS port and its requirements, for issuing its certificate and for checking
it.
"""

from __future__ import annotations

from dataclasses import dataclass

LOGIN = "kafka-login"  # a value of `Listener.protocol`


@dataclass(frozen=True)
class Listener:
    """A port that is meant to be open, and the TLS requirements that it must enforce.

    :param protocol: ``kafka``, `LOGIN` for Kafka with SASL, ``zookeeper``, ``quorum`` or ``https``.
    :param ca_name: the CA whose certificates it presents and trusts.
    :param name: the name that its users know.
    :param protocols: the TLS versions that it may accept, such as ``TLSv1.3``.
    :param certificate: it requires a client certificate.
    :param for_peers: its clients present the same certificate as the port does.
    :param optional: only some hosts have it open, such as the leader's port.
    :param reached: the ``host:port`` that its users connect to, if that is not the host's.
    :param server_name: the SAN that its clients check, if that is not the host's name.
    :param hybrid: it must refuse every classical key exchange.
    """

    port: int
    protocol: str
    ca_name: str
    name: str = ""
    protocols: tuple[str, ...] = ("TLSv1.3",)
    certificate: bool = True
    for_peers: bool = True
    optional: bool = False
    reached: str = ""
    server_name: str = ""
    hybrid: bool = False
