"""Renews all client bundles, or those that are due."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from strongbox.custody.protocol import CustodyError
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.printing import print_line
from strongbox.operator_io.suggested_commands import (
    rewrite_commands,
)
from strongbox.operator_io.text import count_with_noun
from strongbox.pki.issued_client_certs import (
    OWN_KEY,
    ClientIdentity,
    load_issued_cert_records,
)
from strongbox.roles.clients.client_bundle import (
    ClientCertIssuer,
    resolve_bundle_install_path,
)
from strongbox.roles.clients.delivery import (
    DeliveryError,
    find_delivery_problem,
    find_renewal_reason,
    remove_abandoned_staging_folders,
)
from strongbox.roles.tls.crypto_assets import find_record_problem
from strongbox.wiring.bundle_roles import find_role_change
from strongbox.workflows.clients.issue_bundle import write_bundle
from strongbox.workflows.clients.revoked_bundles import list_revoked, load_revocations

_MAX_CERTIFICATES_SHOWN = 10


def _find_refusal(item: ClientIdentity, issuer: ClientCertIssuer) -> str:
    """Return why a bundle may be renewed only by name; empty if its record can be believed."""
    records = issuer.records
    if records.is_suspended(item.bundle_name):
        return (
            f"was revoked or forgotten, so {records.anchor} suspends its renewal: if it should "
            f"have a new key, and its destination is safe, run `{item.command}`"
        )
    problem = find_record_problem(item, issuer.cas) if item.has_certificate else ""
    if problem := problem or records.find_problem(item):
        return (
            f"its record {problem}: restore it from Git or, if you did issue it, run "
            f"`{item.command}`"
        )
    return ""


def _find_reason(
    cluster: Cluster,
    item: ClientIdentity,
    issuer: ClientCertIssuer,
    fraction: float,
    location: str | None,
) -> str:
    reason = find_renewal_reason(item, issuer, fraction, location)
    if reason or not item.options.role:
        return reason
    return find_role_change(cluster, item)


def _separate_own_keys(
    cluster: Cluster, issuer: ClientCertIssuer, fraction: float | None
) -> tuple[list[ClientIdentity], list[str]]:
    """Name the clients that keep their key. Return the records of the others, and any failures.

    :param fraction: name only those that are due by this tls_renew_fraction.
    """
    listed, is_revoked = issuer.keys.list_own_key_bundles(), load_revocations(cluster)
    records = load_issued_cert_records(cluster.ca_folder)
    # Revoking a client by name removes its record, too.
    missing = listed.intersection(issuer.records.list_missing())
    others = []
    failures = [
        f"{name}: keeps its own key, and its record is gone: restore {cluster.ca_folder} from Git, "
        "or issue it again with --csr"
        for name in sorted(missing)
    ]
    for item in records:
        name = item.bundle_name
        if is_revoked(item) or not (name in listed or item.options.key):
            others.append(item)
            continue
        command = replace(item, options=replace(item.options, key=OWN_KEY)).command
        if problem := issuer.records.find_problem(item):
            failures.append(
                f"{name}: its record {problem}: restore it from Git or, with a CSR from its owner, "
                f"run `{command}`"
            )
        elif name in cluster.any_host.tls.client_delivery:
            failures.append(f"{name}: keeps its own key: remove it from tls_client_delivery")
        elif fraction is None or (reason := _find_reason(cluster, item, issuer, fraction, None)):
            due = "" if fraction is None else f"{reason}, but it "
            print_line(
                f"{name}: {due}keeps its own key: ask for a CSR, and run "
                f"`{rewrite_commands(command)}`"
            )
    return others, failures


def renew_all(cluster: Cluster, inventory: str, options: dict[str, Any]) -> None:
    is_revoked = load_revocations(cluster)
    selected = []
    issuer = ClientCertIssuer.from_settings(cluster.any_host.tls, cluster.name)
    renewable, failures = _separate_own_keys(cluster, issuer, None)
    for item in renewable:
        if item.is_prometheus:
            command = rewrite_commands(item.command)
            print_line(f"{item.principal}: is no bundle: renew it with `{command}`")
        elif is_revoked(item):
            print_line(f"{item.principal}: is revoked, so it is not renewed")
        elif refusal := _find_refusal(item, issuer):
            failures.append(f"{item.principal}: {refusal}")
        else:
            selected.append(item)
    _renew_each(cluster, inventory, selected, options, failures)


def renew_due(
    cluster: Cluster, inventory: str, options: dict[str, Any], failures: list[str]
) -> None:
    remove_abandoned_staging_folders()
    settings, revoked = cluster.any_host.tls, list_revoked(cluster)
    issuer = replace(
        ClientCertIssuer.from_settings(settings, cluster.name), keyring=options["keyring"]
    )
    records = {record.bundle_name: record for record in load_issued_cert_records(cluster.ca_folder)}
    renewable, refusals = _separate_own_keys(cluster, issuer, settings.renew_fraction)
    failures += refusals
    failures += [
        f"{name}: is in tls_client_delivery, but not in `strongbox clients list`: create its first "
        f"bundle with `strongbox clients issue {name}`, or correct or remove the entry"
        for name in settings.client_delivery
        if name not in records and name.partition("/")[0] not in revoked
    ]
    selected, is_revoked = [], load_revocations(cluster)
    for item in renewable:
        name = item.bundle_name
        declared = settings.client_delivery.get(name)
        location = resolve_bundle_install_path(Path(), declared.location) if declared else None
        if is_revoked(item):
            print_line(f"{name}: is revoked, so it is not renewed")
        elif declared and (refusal := _find_refusal(item, issuer)):
            failures.append(f"{name}: {refusal}")
        elif declared and (problem := find_delivery_problem(declared)):
            # Also if it is not due: earlier releases recorded such a delivery as done.
            failures.append(f"{name}: {problem}; then run `{item.command}`")
        elif reason := _find_reason(cluster, item, issuer, settings.renew_fraction, location):
            if declared:
                print_line(f"{name}: {reason}")
                selected.append(item)
            else:
                # Renewing it would end the warnings, although nobody has installed the bundle.
                command = rewrite_commands(item.command)
                print_line(
                    f"{name}: {reason}, but it is not in tls_client_delivery: run `{command}`"
                )
    _renew_each(cluster, inventory, selected, options | {"is_unattended": True}, failures)


def _renew_each(
    cluster: Cluster,
    inventory: str,
    selected: Sequence[ClientIdentity],
    options: dict[str, Any],
    refusals: Sequence[str],
) -> None:
    """Renew as many of the bundles as possible, then raise for the others and for *refusals*."""
    renewed, failures = 0, [*refusals]
    is_brief = len(selected) > _MAX_CERTIFICATES_SHOWN
    for item in selected:
        own: dict[str, Any] = options | {"operator": item.operator, "listener": item.listener}
        try:
            write_bundle(cluster, inventory, item.name, renew=True, is_brief=is_brief, **own)
            renewed += 1
        except DeliveryError as error:
            failures.append(f"{item.bundle_name}: {error}")
        except (OperatorError, CustodyError) as error:
            failures.append(f"{item.principal}: {error}; then run `{item.command}`")
    print_line(f"{count_with_noun(renewed, 'bundle')} renewed")
    if failures:
        raise OperatorError("\n".join(failures))
