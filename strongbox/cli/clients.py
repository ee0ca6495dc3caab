"""``strongbox clients``: issues, lists, renews and forgets the bundles of clients."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click
from rich.console import Console

from strongbox.cli.common import (
    build_table,
    end_with_next_steps,
    inventory_option,
    json_option,
    load_cluster_for_cli,
    print_json,
)
from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import read_cluster_and_inventory
from strongbox.pki.cluster_cas import CaKeyring
from strongbox.pki.issued_client_certs import (
    ClientIdentity,
    DeliveryState,
    load_issued_cert_records,
    load_superseded_certificates,
    skipping_damaged_records,
)
from strongbox.roles.kafka.scram_user_settings import MECHANISMS
from strongbox.runtime.process_secrets import remove_passphrase_from_env
from strongbox.workflows.clients.folders import DEFAULT_OUT, list_record_folders
from strongbox.workflows.clients.revoked_bundles import load_revocations

operator_option = click.option(
    "--operator", is_flag=True, help="NAME is a person or tool that administers the cluster."
)
listener_option = click.option(
    "--listener", default="", help="The bundle is for this one of kafka_listeners, not CLIENT."
)
_BUNDLE_OPTIONS = (
    operator_option,
    listener_option,
    click.option(
        "--out",
        show_default=DEFAULT_OUT,
        type=click.Path(path_type=Path),
        help="Directory in which the folder NAME is created.",
    ),
    click.option(
        "--location",
        default="",
        help="Path of the bundle on the client's machine, for the paths in its files.",
    ),
    click.option(
        "--mechanism",
        type=click.Choice([*MECHANISMS]),
        help="SCRAM mechanism, for a user who has a password for both.",
    ),
    click.option(
        "--days",
        default=None,
        type=click.IntRange(1, 825),
        help="Validity of the certificate. Default: tls_leaf_days.",
    ),
    click.option(
        "--csr",
        metavar="FILE",
        type=click.Path(path_type=Path),
        help="Certify the public key in this CSR; the bundle gets no private key.",
    ),
)


def bundle_options(function: Callable[..., None]) -> Callable[..., None]:
    """Declare the options that `write_bundle` takes."""
    for option in reversed(_BUNDLE_OPTIONS):
        function = option(function)
    return function


def refuse_operator_with_listener(operator: bool, listener: str) -> None:
    if operator and listener:
        raise click.UsageError(
            "operators connect to INTERNAL: leave --listener out when you give --operator"
        )


@click.group()
def clients() -> None:
    """Issue, list, renew and forget client bundles.

    None of these contacts a host. See `strongbox help client-setup`.

    \b
    Example:
      strongbox clients issue billing
    """


@clients.command()
@inventory_option
@click.argument("name")
@bundle_options
def issue(inventory: str, name: str, **options: Any) -> None:
    """Issue a client bundle for an application or operator.

    A bundle is a folder NAME with a private key, a certificate, a truststore and client properties
    for Java and librdkafka. An application becomes the principal User:NAME and connects to the
    CLIENT listener. It may do nothing until access_acls allows it: see
    `strongbox help topics-acls-quotas`. If messages_topics names the application, the bundle also
    configures message encryption.

    With --operator, the principal is User:NAME@operators and connects to the INTERNAL listener. It
    is a super user if NAME is admin or is listed in kafka_super_users.

    With --listener, the bundle follows that listener's authentication. For SCRAM, NAME is one of
    kafka_users, and the properties contain the password. For certificates of an external CA, the
    owner adds their own key and certificate. For OIDC, the owner adds the client secret; NAME can
    also be an e-mail domain, for all its users.

    With --csr, the client keeps its private key. The bundle has certificate.pem in place of a
    keystore. Only the public key is taken from the CSR, whatever names it requests.

    The CA passphrase proves the CA certificates in the truststore. A bundle without a certificate
    can be made without it, with a warning.

    The bundle contains secrets (folder mode 0700, files 0600) and has no other copy. Hand it over
    securely, then delete it; for a client in tls_client_delivery, this command does both. Its
    check.py diagnoses connection problems.

    \b
    Examples:
      strongbox clients issue billing --location /etc/billing/kafka
      strongbox clients issue billing --csr billing.csr
      strongbox clients issue admin --operator
      strongbox clients issue billing --listener PARTNERS
    """
    from strongbox.workflows.clients.issue_bundle import write_bundle

    refuse_operator_with_listener(options["operator"], options["listener"])
    cluster = load_cluster_for_cli(inventory)
    with end_with_next_steps(list_record_folders(cluster)) as steps:
        steps += write_bundle(cluster, inventory, name, renew=False, **options)


@clients.command(name="list")
@inventory_option
@click.option(
    "--superseded",
    "with_superseded",
    is_flag=True,
    help="Add the unexpired certificates that were replaced or forgotten.",
)
@json_option
def list_clients(inventory: str, with_superseded: bool, as_json: bool) -> None:
    """List the bundles that were issued, and when they expire.

    A client without a certificate from the cluster has no serial number and no expiry date.

    \b
    Example:
      strongbox clients list --json
    """
    cluster = load_cluster_for_cli(inventory)
    now = datetime.datetime.now(datetime.UTC)
    is_revoked = load_revocations(cluster)
    described = [
        _describe_bundle(record, now, is_superseded=is_superseded, is_revoked=is_revoked(record))
        for record, is_superseded in _load_bundles(cluster, now, with_superseded=with_superseded)
        if not record.is_prometheus
    ]
    if as_json:
        print_json(described)
    elif described:
        _print_bundle_table(described)
    else:
        click.echo(
            f"no bundle is recorded in {cluster.ca_folder}: see `strongbox clients issue --help`"
        )


def _load_bundles(
    cluster: Cluster, now: datetime.datetime, *, with_superseded: bool
) -> list[tuple[ClientIdentity, bool]]:
    """Return the record of each bundle, and whether it is superseded."""
    bundles = [(record, False) for record in load_issued_cert_records(cluster.ca_folder)]
    if with_superseded:
        superseded = load_superseded_certificates(cluster.ca_folder, now)
        bundles += [(record, True) for record in superseded]
        bundles.sort(key=lambda bundle: (bundle[0].operator, bundle[0].name, bundle[0].listener))
    return bundles


def _describe_bundle(
    record: ClientIdentity, now: datetime.datetime, *, is_superseded: bool, is_revoked: bool
) -> dict[str, object]:
    """Return a bundle as ``--json`` prints it. Without a certificate, its fields are None."""
    certificate, options = record.certificate, record.options
    expiry = certificate.not_valid_after_utc if record.has_certificate else None
    return {
        "name": record.name,
        "operator": record.operator,
        "principal": f"User:{record.principal}",
        "listener": "INTERNAL" if record.operator else record.listener or "CLIENT",
        "serial": expiry and record.serial,
        "issuer": expiry and certificate.issuer.rfc4514_string(),
        "superseded": is_superseded,
        "not_before": expiry and certificate.not_valid_before_utc.isoformat(),
        "not_after": expiry and expiry.isoformat(),
        "days_left": expiry and (expiry - now).days,
        "revoked": is_revoked,
        "own_key": bool(options.key),
        "delivered": options.delivery == DeliveryState.DONE,
        "undelivered": options.undelivered,
        "out": options.out or None,
        "location": options.location or None,
    }


def _print_bundle_table(bundles: Sequence[dict[str, object]]) -> None:
    keys = ("principal", "listener", "days_left", "out", "serial")
    states = ("own_key", "delivered", "undelivered", "superseded", "revoked")
    rows = []
    for bundle in bundles:
        cells = ["" if bundle[key] is None else str(bundle[key]) for key in keys]
        remarks = ", ".join(state.replace("_", " ") for state in states if bundle[state])
        rows.append([*cells, remarks])
    console = Console(highlight=False, markup=False, emoji=False, width=240)
    console.print(build_table(("principal", "listener", "days left", "folder", "serial", ""), rows))


@clients.command()
@inventory_option
@click.argument("name", required=False)
@click.option(
    "--all", "is_all", is_flag=True, help="Renew every listed bundle that is not revoked."
)
@click.option(
    "--due",
    "is_due",
    is_flag=True,
    help="Renew and deliver the due bundles of tls_client_delivery.",
)
@click.option(
    "--new-signing-key",
    is_flag=True,
    help="Also replace writer.pem, the key that signs encrypted messages.",
)
@click.option(
    "--passphrase-file",
    metavar="FILE",
    help="Read the CA passphrase from FILE, not from the declared source.",
)
@bundle_options
def renew(
    inventory: str,
    name: str | None,
    is_all: bool,
    is_due: bool,
    passphrase_file: str | None,
    **options: Any,
) -> None:
    """Replace a client's bundle, the due ones, or all.

    The new bundle has a new key and trusts the current CAs. --out, --location, --days and
    --mechanism keep their previous values unless they are given. The previous certificate stays
    valid until it expires: if its key has leaked, run `strongbox revoke NAME --superseded`.

    A client that was issued with --csr needs --csr again: --all and --due only name it.

    A bundle in tls_client_delivery goes to its delivery command. --due, for a timer or a pipeline,
    renews those that expire soon, need a new CA, were not delivered, or belong to a new writer. It
    only names other due bundles. Commit ca/ and ca-trust/ afterwards, also after a failure.

    --all and --due skip revoked clients, and refuse a record that the trust anchor does not list.
    A bundle that fails does not stop the others, and the exit code is 1.

    \b
    Examples:
      strongbox clients renew billing
      strongbox clients renew --due
      strongbox clients renew --all
    """
    from strongbox.workflows.clients.issue_bundle import write_bundle
    from strongbox.workflows.clients.renew_bundles import renew_all, renew_due

    if [name is not None, is_all, is_due].count(True) != 1:
        raise click.UsageError("give either a client's NAME, --due or --all")
    given = [key.replace("_", "-") for key, value in options.items() if value and key != "days"]
    if name is None and given:
        raise click.UsageError(
            f"--{given[0]} is for one client: leave it out with {'--all' if is_all else '--due'}"
        )
    refuse_operator_with_listener(options["operator"], options["listener"])
    cluster = _load_for_due_renewal(inventory) if is_due else load_cluster_for_cli(inventory)
    settings = cluster.any_host.tls
    if passphrase_file:
        source = {"passphrase_file": passphrase_file, "passphrase_command": None}
        settings = settings.model_copy(update=source)
    options["keyring"] = CaKeyring.from_settings(settings)
    with end_with_next_steps(list_record_folders(cluster)) as steps:
        if is_due:
            failures: list[str] = []
            with skipping_damaged_records(failures.append):
                renew_due(cluster, inventory, options, failures)
        elif name is None:
            renew_all(cluster, inventory, options)
        else:
            steps += write_bundle(cluster, inventory, name, renew=True, **options)


@clients.command()
@inventory_option
@click.argument("name")
@operator_option
@listener_option
def forget(inventory: str, name: str, operator: bool, listener: str) -> None:
    """Remove a client from the list, without revoking it.

    CA rotations no longer wait for it. Without --listener, it is removed for all listeners. To
    block it, see `strongbox revoke`.

    \b
    Example:
      strongbox clients forget billing
    """
    from strongbox.workflows.clients.forget_client import forget_client

    refuse_operator_with_listener(operator, listener)
    cluster = load_cluster_for_cli(inventory)
    with end_with_next_steps(list_record_folders(cluster)):
        forget_client(cluster, name, operator, listener)


def _load_for_due_renewal(inventory: str) -> Cluster:
    """Return the cluster despite invalid settings on which no renewal depends."""
    try:
        return load_cluster_for_cli(inventory)
    except SettingsError:
        cluster = read_cluster_and_inventory(inventory, is_essential=True)[0]
    remove_passphrase_from_env(cluster)
    return cluster
