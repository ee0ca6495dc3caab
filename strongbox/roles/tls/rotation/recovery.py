"""Brings back a cluster whose certificates, or the authorities themselves, have expired.

Nobody accepts anybody any more, so there is nothing to spare: every host gets all it needs, then
everything is restarted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

import click
from pyinfra import host

from strongbox.roles.common.operations import barrier, once
from strongbox.roles.tls.deploy import open_keys, refuse_strangers
from strongbox.roles.tls.facts import look, served
from strongbox.roles.tls.operations import key_and_trust_stores
from strongbox.roles.tls.reading import CertificateError, decided, found, now
from strongbox.roles.tls.rotation.deploy import once_for_all, replace_expired
from strongbox.roles.tls.rotation.members import Fleet, load
from strongbox.roles.tls.signing import sign_ca_directory


def outlook(fleet: Fleet, serves: Callable[[], bool]) -> None:
    """Shows once what no longer is accepted, and what will be done.

    :param serves: whether the cluster serves all the same; asked when no authority has expired.
    :raises CertificateError: when nothing has expired, the cluster serves, or the authorities here
        are not the cluster's; nothing was changed.
    """
    # Each host reads its own at the same time as the others; then one puts them together.
    _of_host(host.name, fleet)
    once("recovery", lambda: _outlook(fleet, serves))


def _outlook(fleet: Fleet, serves: Callable[[], bool]) -> None:
    authorities, issued = load(fleet)
    for item in fleet.hosts.values():
        refuse_strangers(item, found(item).stores)
    there = authorities.generations.keys()
    expired = frozenset(name for name in there if authorities.expired(name, now()))
    ended = [line for name in fleet.hosts for line in _of_host(name, fleet)]
    if not expired and not ended:
        raise CertificateError(
            "no host certificate has expired, so there is nothing to recover: run without "
            "rotate=recover to renew what is due, with no restart"
        )
    if not expired and serves():
        raise CertificateError(
            "\n    ".join(
                [
                    "the cluster is available, and rotate=recover would restart all of it at "
                    "once. Run pyinfra INVENTORY deploys/rotate_certs.py without it, which gives "
                    "new certificates to only these:",
                    *ended,
                    "Nothing was changed on any host",
                ]
            )
        )
    lines = [
        *(f"CA {name} has expired and is replaced" for name in sorted(expired)),
        *ended,
        "every host gets valid certificates, then all services restart",
    ]
    lines += [f"expired too: {item.command}" for item in issued if item.ended(now())]
    click.echo("\n".join(["", *lines]), err=True)
    open_keys(fleet.first, there - expired)


def _of_host(name: str, fleet: Fleet) -> list[str]:
    return once(f"ended on {name}", lambda: list(_ended(name, fleet)))


def _ended(name: str, fleet: Fleet) -> Iterator[str]:
    """On disk, or in a process that a killed run has not restarted."""
    certificates = fleet.hosts[name]
    for base, store in found(certificates).stores.items():
        if certificates.stores[base].pem:
            continue  # nobody waits for it
        if store.leaf is None:
            yield f"{name}: {base}: there is no certificate"
        elif now() > store.leaf.not_valid_after_utc:
            yield f"{name}: {base}: expired on {store.leaf.not_valid_after_utc:%Y-%m-%d %H:%M} UTC"
    for port, shown in served(certificates).items():
        if shown.leaf and now() > shown.leaf.not_valid_after_utc:
            yield f"{name}: port {port} presents an expired certificate"


def write_stores(fleet: Fleet) -> None:
    """New authorities where they have expired, and whatever each host lacks."""
    certificates = fleet.hosts[host.name]
    sign_ca_directory(certificates)
    once_for_all(fleet, "TLS: replace expired CAs", replace_expired)
    barrier(name="wait for all hosts: CAs are valid", label="CAs are valid")
    # What deploys/site.py has not made yet has no folder.
    there = found(certificates).stores
    stores = {
        base: store
        for base, store in certificates.stores.items()
        if not store.pem or there[base].keystore
    }
    certificates = replace(certificates, stores=stores)
    key_and_trust_stores(
        name="TLS: keys, certificates and truststores",
        certificates=certificates,
        read=lambda: decided(certificates, look(certificates)),
        foreseen=True,
    )
    barrier(name="wait for all hosts: certificates are in place", label="certificates are in place")
