"""Converts the cipher suite scan of `probes/suites.py` into cryptographic inventory
entries. Pure.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from pydantic import BaseModel, ValidationError

from strongbox.compliance.crypto_assets import Algorithm, KeyExchange, Listing, Protocol
from strongbox.engine.listener import Listener
from strongbox.protocol.tls_hello import HYBRID_GROUPS
from strongbox.roles.evidence.model import Expected

_PURPOSES = {"quorum": "ZooKeeper quorum", "zookeeper": "ZooKeeper clients", "https": "HTTPS"}


class _Version(BaseModel):
    """The cipher suites and key exchange groups that a port accepts with one TLS version."""

    suites: list[str]
    groups: list[str]


class _Port(BaseModel):
    """The TLS versions that a port accepts, or the reason why it could not be scanned."""

    versions: dict[str, _Version] = {}
    absent: str = ""
    error: str = ""


def question(declared: Expected) -> dict[str, Any]:
    """Return the input for `probes/suites.py`: the host's own ports."""
    return {
        "ports": [
            {"name": declared.hostname, "port": item.port, "protocol": item.protocol}
            for item in declared.listeners
        ]
    }


def key_exchange(versions: Collection[str], groups: Collection[str]) -> KeyExchange:
    """Return whether a port's key exchange is classical, offers hybrid or is hybrid only.

    :param groups: the accepted groups of TLS 1.3. Older versions have no hybrid groups.
    """
    hybrid = {*groups} & {*HYBRID_GROUPS.values()}
    if not hybrid:
        return KeyExchange.CLASSICAL
    is_only = hybrid == {*groups} and {*versions} == {"1.3"}
    return KeyExchange.HYBRID_ONLY if is_only else KeyExchange.OFFERS_HYBRID


def port_assets(declared: Expected, said: Mapping[str, Any]) -> Listing:
    """Return an inventory entry for each TLS version that each of the host's ports accepts.

    A port that could not be probed is listed with its declared versions.
    """
    answers = said.get("ports")
    if not isinstance(answers, list) or len(answers) != len(declared.listeners):
        answers = [{"error": said.get("error") or "the probe result is invalid"}]
        answers *= len(declared.listeners)
    listing = Listing()
    for listener, answer in zip(declared.listeners, answers, strict=True):
        listing += _of_port(declared.name, listener, answer)
    return listing


def _of_port(host: str, listener: Listener, answer: object) -> Listing:
    try:
        port = _Port.model_validate(answer)
    except ValidationError:
        port = _Port()
    if port.absent and listener.optional:
        return Listing()
    unprobed = {
        protocol.removeprefix("TLSv"): _Version(suites=[], groups=[])
        for protocol in listener.protocols
    }
    groups = [group for version in port.versions.values() for group in version.groups]
    assets = tuple(
        Protocol(
            id=f"tls-{name}-{host}:{listener.port}",
            name=f"TLS {name}",
            purpose=_PURPOSES.get(listener.protocol, f"listener {listener.name}".strip()),
            place=f"port {listener.port}",
            is_observed=bool(port.versions),
            family="tls",
            version=name,
            suites=tuple(version.suites),
            groups=tuple(
                Algorithm(group, "kem" if group in HYBRID_GROUPS.values() else "key-agree")
                for group in version.groups
            ),
            key_exchange=key_exchange(port.versions, groups) if port.versions else None,
        )
        for name, version in (port.versions or unprobed).items()
    )
    reason = port.absent or port.error or "the probe result is invalid"
    gaps = () if port.versions else (f"port {listener.port} could not be probed: {reason}",)
    return Listing(assets, gaps)
