"""Recovers a cluster whose host certificates or CAs have expired.

The nodes already reject each other, so there is no availability to preserve: every host gets valid
stores, then all services restart.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

import click
from pyinfra import host

from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.operations import barrier, once_per_run
from strongbox.pki.cluster_cas import ClusterCas
from strongbox.pki.name_constraints import describe_forbidden_names
from strongbox.roles.tls.ca_chain import FORBIDDEN_NAME_FIX
from strongbox.roles.tls.deploy import preload_ca_private_keys, require_ca_dir_matches_host
from strongbox.roles.tls.facts import fetch_keystores_uncached, fetch_port_handshakes
from strongbox.roles.tls.keystore_planning import (
    CertificateError,
    get_keystores_at_run_start,
    get_renewal_reference_time,
    plan_host_keystore_actions,
)
from strongbox.roles.tls.operations import write_key_and_trust_stores
from strongbox.roles.tls.rotation.deploy import recover_expired_cas, run_once_on_operator_machine
from strongbox.roles.tls.rotation.operations import _announce_unused_cas
from strongbox.roles.tls.rotation.participants import (
    RotationHosts,
    list_unused_ca_generations,
    load_cas_and_clients,
)
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.roles.tls.trust_anchor_update import update_trust_anchor


def plan_expiry_recovery(rotation: RotationHosts, serves: Callable[[], bool]) -> None:
    """Check that a recovery is needed, and print once what has expired and what will be done.

    :param serves: returns whether the cluster is still available; called only if no CA has expired.
    :raises CertificateError: if nothing has expired, the cluster is available, or the CA directory
        does not match the hosts. Nothing has been changed then.
    """
    # All hosts read their own stores in parallel; then one of them combines the results.
    _get_cached_expired_cert_lines(host.name, rotation)
    once_per_run("recovery", lambda: _check_and_print_recovery_plan(rotation, serves))


def _check_and_print_recovery_plan(rotation: RotationHosts, serves: Callable[[], bool]) -> None:
    cas, issued = load_cas_and_clients(rotation)
    for item in rotation.hosts.values():
        require_ca_dir_matches_host(item, get_keystores_at_run_start(item).stores)
    ca_names = cas.generations.keys()
    expired = frozenset(
        name for name in ca_names if cas.is_issuer_expired(name, get_renewal_reference_time())
    )
    for item in rotation.hosts.values():
        _reject_forbidden_names(item, cas)
    expired_lines = [
        line for name in rotation.hosts for line in _get_cached_expired_cert_lines(name, rotation)
    ]
    if not expired and not expired_lines:
        raise CertificateError(
            "no host certificate has expired, so there is nothing to recover: run without "
            "rotate=recover to renew what is due, with no restart"
        )
    if not expired and serves():
        raise CertificateError(
            "\n    ".join(
                [
                    "the cluster is available, and rotate=recover would restart all of it at "
                    "once. Run `strongbox run rotate-certs` without it, which gives new "
                    "certificates to only these:",
                    *expired_lines,
                    "Nothing was changed on any host",
                ]
            )
        )
    lines = [
        *(f"CA {name} has expired and is replaced" for name in sorted(expired)),
        *expired_lines,
        "every host gets valid certificates, then all services restart",
    ]
    lines += [
        f"expired too: {item.command}"
        for item in issued
        if item.is_expired(get_renewal_reference_time())
    ]
    click.echo("\n".join(["", *lines]), err=True)
    for name in sorted(expired):
        warn_of_destructive_change(f"this run replaces CA {name}", ("rotate=recover",))
    _announce_unused_cas(list_unused_ca_generations(rotation))
    preload_ca_private_keys(rotation.first, ca_names - expired)


def _reject_forbidden_names(certificates: HostCertificates, cas: ClusterCas) -> None:
    now, observed = get_renewal_reference_time(), get_keystores_at_run_start(certificates).stores
    for base in filter(certificates.presents_ca_chain, observed):
        spec = certificates.stores[base].spec
        if cas.is_issuer_expired(spec.ca_name, now):
            continue
        for ca in (
            cas.get_host_cert_issuer(spec.ca_name, now),
            cas.get_pending_successor(spec.ca_name),
        ):
            if ca and (forbidden := describe_forbidden_names(ca.chain, [spec])):
                raise CertificateError(
                    f"{certificates.name}: {base}: {forbidden}: {FORBIDDEN_NAME_FIX}. Nothing was "
                    "changed on any host"
                )


def _get_cached_expired_cert_lines(name: str, rotation: RotationHosts) -> list[str]:
    return once_per_run(f"ended on {name}", lambda: list(_describe_expired_certs(name, rotation)))


def _describe_expired_certs(name: str, rotation: RotationHosts) -> Iterator[str]:
    """Yield a line for each missing or expired certificate in a host's keystores or on its ports.

    A port can still present an expired one if a killed run did not restart the service.
    """
    certificates = rotation.hosts[name]
    for base, store in get_keystores_at_run_start(certificates).stores.items():
        if certificates.stores[base].pem:
            continue  # the cluster's availability does not depend on non-Java processes
        if store.leaf_certificate is None:
            yield f"{name}: {base}: there is no certificate"
        elif get_renewal_reference_time() > store.leaf_certificate.not_valid_after_utc:
            expiry = store.leaf_certificate.not_valid_after_utc
            yield f"{name}: {base}: expired on {expiry:%Y-%m-%d %H:%M} UTC"
    for port, handshake in fetch_port_handshakes(certificates).items():
        if handshake.leaf and get_renewal_reference_time() > handshake.leaf.not_valid_after_utc:
            yield f"{name}: port {port} presents an expired certificate"


def replace_expired_cas_and_stores(rotation: RotationHosts) -> None:
    """Replace expired CAs, then write this host's missing or invalid stores, and wait for all
    hosts.
    """
    certificates = rotation.hosts[host.name]
    update_trust_anchor(certificates)
    run_once_on_operator_machine(rotation, "TLS: replace expired CAs", recover_expired_cas)
    barrier(name="wait for all hosts: CAs are valid", label="CAs are valid")
    # Skip non-Java stores that deploys/site.py has not created yet: their folders do not exist.
    existing = get_keystores_at_run_start(certificates).stores
    stores = {
        base: store
        for base, store in certificates.stores.items()
        if not store.pem or existing[base].keystore
    }
    certificates = replace(certificates, stores=stores)
    write_key_and_trust_stores(
        name="TLS: keys, certificates and truststores",
        certificates=certificates,
        read=lambda: plan_host_keystore_actions(
            certificates, fetch_keystores_uncached(certificates)
        ),
        expects_change=True,
    )
    barrier(name="wait for all hosts: certificates are in place", label="certificates are in place")
