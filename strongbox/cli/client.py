"""``strongbox client``: issues an application's or operator's credentials and settings bundle."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from functools import partial
from pathlib import Path

import click

from strongbox.cli.common import CliError, inventory_option, load_cluster_for_cli
from strongbox.cli.messages import list_signing_key_setup_steps, warn_of_unsigned_roots_and_keys
from strongbox.inventory.cluster import Cluster
from strongbox.roles.clients import client_bundle
from strongbox.roles.clients.client_bundle import BundleClient, ClientCertIssuer, ScramLogin
from strongbox.roles.clients.oauth_config import OAuthClientConfig
from strongbox.roles.kafka.scram_user_settings import MECHANISMS, read_scram_password
from strongbox.roles.tls.keystore_diff import summarize_certificate
from strongbox.roles.tls.pki import issued_client_certs
from strongbox.roles.tls.pki.certificate_profiles import CaName
from strongbox.roles.tls.pki.cluster_cas import has_passphrase_or_key_service
from strongbox.roles.tls.pki.issued_client_certs import (
    ClientIdentity,
    IssuedRecordError,
    RecordedBundleOptions,
)
from strongbox.wiring import (
    build_oauth_client_config,
    choose_bundle_compression,
    external_auth_apps_by_listener,
    listener_addresses,
    principal_clash_problem,
)
from strongbox.wiring.message_encryption_config import ApplicationEncryption


@click.command()
@inventory_option
@click.argument("name")
@click.option("--operator", is_flag=True,
              help="Issue it for a person or tool that administers the cluster.")  # fmt: skip
@click.option("--out", show_default="clients", type=click.Path(path_type=Path),
              help="Directory in which the folder NAME is created.")  # fmt: skip
@click.option("--listener", default="",
              help="Connect to this one of kafka_listeners instead of CLIENT.")  # fmt: skip
@click.option("--mechanism", type=click.Choice([*MECHANISMS]),
              help="SCRAM mechanism, for a user who has a password for both.")  # fmt: skip
@click.option("--days", default=None, type=click.IntRange(1, 825),
              help="Validity of the certificate. Default: tls_leaf_days.")  # fmt: skip
@click.option("--renew", is_flag=True,
              help="Replace an existing bundle. --out, --location, --days and --mechanism keep "
              "their previous values unless they are given.")  # fmt: skip
@click.option("--location", default="",
              help="Path of the bundle on the client's machine, for the paths in "
              "its files.")  # fmt: skip
@click.option("--forget", is_flag=True,
              help="Remove NAME from the list of issued certificates, so that CA rotations no "
              "longer wait for it; with --listener, for that listener only. This does not "
              "revoke it.")  # fmt: skip
def client(
    inventory: str,
    name: str,
    operator: bool,
    out: Path | None,
    listener: str,
    mechanism: str | None,
    days: int | None,
    renew: bool,
    location: str,
    forget: bool,
) -> None:
    """Issue a client bundle for an application or operator.

    A bundle is a folder NAME with a private key, a certificate, a truststore and client properties
    for Java and librdkafka. An application becomes the principal User:NAME and connects to the
    CLIENT listener. It may do nothing until access_acls allows it: see `strongbox help rights`. If
    messages_topics names the application, the bundle also configures message encryption.

    With --operator, the principal is User:NAME@operators and connects to the INTERNAL listener. It
    is a super user if NAME is admin or is listed in kafka_super_users.

    With --listener, the bundle follows that listener's authentication. For SCRAM, NAME is one of
    kafka_users, and the properties contain the password. For certificates of an external CA, the
    owner adds their own key and certificate. For OIDC, the owner adds the client secret; NAME can
    also be an e-mail domain, for all its users.

    The CA passphrase proves the CA certificates in the truststore. A bundle without a certificate
    can be made without it, with a warning.

    The bundle contains secrets (folder mode 0700, files 0600) and has no other copy. Hand it over
    securely, then delete it. Its check.py diagnoses connection problems.

    \b
    Examples:
      strongbox client -i inventories/prod.py billing
      strongbox client -i inventories/prod.py admin --operator
      strongbox client -i inventories/prod.py billing --listener PARTNERS
      strongbox client -i inventories/prod.py billing --renew
    """
    if forget and renew:
        raise click.UsageError(
            "--forget and --renew exclude each other: use --renew to replace the bundle, or "
            "--forget to remove the client from the list of issued certificates"
        )
    if operator and listener:
        raise click.UsageError(
            "operators connect to INTERNAL: leave --listener out when you give --operator"
        )
    cluster = load_cluster_for_cli(inventory)
    folder = cluster.ca_folder
    if forget:
        _remove_from_issued_list(
            folder, name, operator, listener, external_auth_apps_by_listener(cluster)
        )
        return
    previous = _find_client_to_renew(folder, name, operator, listener) if renew else None
    saved_options = previous.told if previous else RecordedBundleOptions()
    is_out_given, out = bool(out), out or Path(saved_options.out or "clients")
    is_location_unknown = renew and not (saved_options.out or location or (out / name).exists())
    kept = saved_options.mechanism or (
        client_bundle.read_bundle_mechanism(out / name) if renew else ""
    )
    login = (
        _resolve_sasl_credentials(cluster, name, listener, mechanism, kept) if listener else None
    )
    own_key = not login and _uses_external_certificate(cluster, name, listener)
    if not (operator or login or own_key) and (problem := principal_clash_problem(cluster, name)):
        raise CliError(problem)
    issuer = ClientCertIssuer.from_settings(cluster.any_host.tls, cluster.name)
    has_certificate = not own_key and (not login or login.certificate)
    if not (has_certificate or has_passphrase_or_key_service(cluster.any_host.tls)):
        issuer = replace(issuer, unanchored=True)
        click.echo(
            "strongbox: the CA certificates in this bundle are not proven, as the CA passphrase is "
            "not available: provide it, or run deploys/verify.py before you hand over the bundle",
            err=True,
        )
    if previous and not is_out_given:
        issuer.require_signed_output_folder(previous)
    proven = partial(issuer.load_verified_ca_manifest, CaName.CLIENTS)
    application = ApplicationEncryption(
        cluster, issued_client_certs.format_client_principal(name, operator), proven=proven
    )
    signing_keys = application.list_public_signing_keys()
    bundle = client_bundle.create_bundle(
        out,
        BundleClient(
            name,
            operator,
            listener,
            login,
            own_key,
            choose_bundle_compression(cluster, application.name),
        ),
        issuer,
        bootstrap=listener_addresses(cluster, "INTERNAL" if operator else listener or "CLIENT"),
        location=location,
        days=days,
        renew=renew,
        more=partial(application.build_bundle_files, issuer),
    )
    if application.reads or not operator:
        warn_of_unsigned_roots_and_keys(proven())
    notes = list_signing_key_setup_steps(application, inventory, signing_keys)
    click.echo(f"{bundle.folder}: {bundle.principal}")
    if bundle.place != str(bundle.folder):
        click.echo(f"  for use in {bundle.place}")
        if bundle.in_doubt:
            click.echo(f"  {client_bundle.guessed_install_path_warning(bundle.folder)}")
    elif is_location_unknown:
        click.echo(
            "  for use in that folder, as the previous bundle's location was not recorded: if it "
            "was elsewhere, renew it again with --location"
        )
    if isinstance(bundle.login, OAuthClientConfig):
        click.echo(f"  {bundle.login.next_step_hint}")
    elif own_key:
        click.echo(f"  put its key and certificate into {client_bundle.OWN}: see the properties")
    elif login is None or login.certificate:
        for line in summarize_certificate(bundle.certificate):
            click.echo(f"  {line}")
    for line in notes:
        click.echo(f"  {line}")


def _resolve_sasl_credentials(
    cluster: Cluster, name: str, listener: str, mechanism: str | None, kept: str
) -> ScramLogin | OAuthClientConfig | None:
    """Return the SCRAM or OIDC credentials with which `name` authenticates on `listener`.

    Return None if the listener authenticates by certificate only.

    :param kept: Kafka's name of the renewed bundle's mechanism, which is the default.
    """
    settings = cluster.kafka
    assert settings is not None
    declared_listener = next(
        (item for item in settings.client_listeners[1:] if item.name == listener), None
    )
    if declared_listener is None:
        names = ", ".join(settings.listeners) or "no listeners"
        raise CliError(
            f"{listener} is not in kafka_listeners, which declares {names}: give --listener a "
            "declared listener, or leave the option out for the CLIENT listener"
        )
    if declared_listener.provider:
        return build_oauth_client_config(declared_listener, name)
    if not declared_listener.login:
        return None
    if name not in settings.users:
        raise CliError(
            f"{name} is not in kafka_users, so {listener} would refuse it: declare it there, then "
            "run deploys/site.py"
        )
    user = settings.users[name]
    mechanism = mechanism or next((it for it in user.mechanisms if MECHANISMS[it] == kept), None)
    chosen_mechanism = mechanism or user.mechanisms[0]
    if chosen_mechanism not in user.mechanisms or (not mechanism and len(user.mechanisms) > 1):
        raise CliError(
            f"the bundle must use one of the SCRAM mechanisms that {name} has in kafka_users: give "
            + " or ".join(f"--mechanism {item}" for item in user.mechanisms)
        )
    return ScramLogin(
        MECHANISMS[chosen_mechanism],
        read_scram_password(name, user, chosen_mechanism),
        declared_listener.certificate,
    )


def _uses_external_certificate(cluster: Cluster, name: str, listener: str) -> bool:
    """Return whether `name` authenticates on `listener` with a certificate from an external CA.

    :raises CliError: if the listener declares its applications, and `name` is not among them.
    """
    applications = external_auth_apps_by_listener(cluster).get(listener)
    if applications is not None and name not in applications:
        raise CliError(
            f"{name} is not among the applications of {listener} in kafka_listeners, so it would "
            "be refused: declare it there, then run deploys/site.py"
        )
    return applications is not None


def _find_client_to_renew(
    folder: Path, name: str, operator: bool, listener: str = ""
) -> ClientIdentity:
    """Return the client's entry in the list of issued certificates, or raise an error if it has
    none.

    Renewal requires an entry: a mistyped name would create a new client, which the next CA rotation
    would wait for, and a different listener would change how an application connects.
    """
    try:
        (identity,) = issued_client_certs.load_certs_issued_to_principal(
            folder, issued_client_certs.format_client_principal(name, operator), listener
        )
        return identity
    except IssuedRecordError as error:
        raise CliError(f"{error} (for a new or forgotten client, leave out --renew)") from None


def _remove_from_issued_list(
    folder: Path, name: str, operator: bool, listener: str = "", outside: Collection[str] = ()
) -> None:
    """Remove a client from the list of issued certificates, and print which credentials stay valid.

    :param listener: remove only the entry for this listener; empty for all listeners.
    :param outside: the listeners that accept certificates from external CAs.
    """
    principal = issued_client_certs.format_client_principal(name, operator)
    listener_filter = {"": None, "CLIENT": ""}.get(listener, listener)
    removed = issued_client_certs.load_certs_issued_to_principal(folder, principal, listener_filter)
    try:
        issued_client_certs.delete_issued_cert_records(folder, name, operator, listener_filter)
    except OSError as error:
        raise CliError(
            f"{error.filename}: {error.strerror}; the client's record was not removed: make the CA "
            "directory writable, then run again"
        ) from None
    for identity in removed:
        scope = f" for {identity.listener}" if identity.listener else ""
        click.echo(
            f"{principal} was removed from the list of issued certificates{scope}. "
            f"{_describe_remaining_access(identity, outside)}"
        )


def _describe_remaining_access(identity: ClientIdentity, outside: Collection[str]) -> str:
    """Return a sentence on how long a client can still authenticate after its removal from the list
    of issued certificates.
    """
    if identity.operator or identity.is_mtls_application:
        return (
            "Its certificate stays valid until "
            f"{identity.certificate.not_valid_after_utc:%Y-%m-%d}: if somebody else may have the "
            "key, see `strongbox revoke`"
        )
    if identity.listener in outside:
        return (
            "It can authenticate until it is removed from the applications of "
            f"{identity.listener} in kafka_listeners, and deploys/site.py runs"
        )
    return (
        "Its password works until the user is removed from kafka_users, and deploys/site.py runs "
        "with kafka_users_complete = True"
    )
