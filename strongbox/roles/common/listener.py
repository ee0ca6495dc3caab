"""A port of a service, as its role, whoever asks for certificates and a verification know it."""

from __future__ import annotations

from dataclasses import dataclass

LOGIN = "kafka-login"  # a protocol


@dataclass(frozen=True)
class Listener:
    """A port that is meant to be open, and what it must demand.

    :param protocol: ``kafka``, `LOGIN` where users log in to it, ``zookeeper``, ``quorum`` or
        ``https``.
    :param authority: whose certificates it has and trusts.
    :param name: as its users know it.
    :param protocols: versions of TLS that it may speak, such as ``TLSv1.3``.
    :param certificate: whoever connects must have one.
    :param for_peers: they show the same certificate as the port does.
    :param optional: only some hosts have it open, such as the leader's port.
    :param reached: ``host:port`` for its users, if that is not the host's.
    :param server_name: the SAN that its clients check, if that is not the host's name.
    :param hybrid: it must refuse every classical key exchange.
    """

    port: int
    protocol: str
    authority: str
    name: str = ""
    protocols: tuple[str, ...] = ("TLSv1.3",)
    certificate: bool = True
    for_peers: bool = True
    optional: bool = False
    reached: str = ""
    server_name: str = ""
    hybrid: bool = False
