"""Issues or renews one client's bundle, and delivers it if that is declared."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from strongbox.inventory.cluster import Cluster
from strongbox.operator_io import atomic_write
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.printing import print_advice, print_line
from strongbox.operator_io.shell_syntax import _find_unexpanded_home
from strongbox.pki import issued_client_certs
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.client_csr import load_client_public_key
from strongbox.pki.client_keys import hash_public_key
from strongbox.pki.cluster_cas import CaKeyring
from strongbox.pki.issued_client_certs import (
    ClientIdentity,
    DeliveryState,
    IssuedRecordError,
)
from strongbox.pki.keystores import certificate_fingerprint
from strongbox.pki.private_keys import PublicKey
from strongbox.pki.settings import ClientDelivery
from strongbox.roles.access import revocation_list
from strongbox.roles.clients import client_bundle, delivery
from strongbox.roles.clients.client_bundle import Bundle, BundleClient, ClientCertIssuer, ScramLogin
from strongbox.roles.clients.oauth_config import OAuthClientConfig
from strongbox.roles.clients.standalone.own_key import CERTIFICATE
from strongbox.roles.kafka.scram_user_settings import MECHANISMS, read_scram_password
from strongbox.roles.tls.keystore_diff import summarize_certificate
from strongbox.runtime.process_secrets import remove_passphrase_from_env
from strongbox.wiring.bundle_roles import is_declared_reader
from strongbox.wiring.host_context import listener_addresses
from strongbox.wiring.message_encryption_config import ApplicationEncryption
from strongbox.wiring.shared_role_inputs import (
    build_oauth_client_config,
    choose_bundle_compression,
    external_auth_apps_by_listener,
    principal_clash_problem,
)
from strongbox.workflows.clients.folders import DEFAULT_OUT
from strongbox.workflows.messages.signing_key_steps import list_signing_key_setup_steps

_CSR_STEPS = (
    "confirm the public key's SHA-256 with its owner, before you hand over the bundle",
    f"have the owner combine the private key with {CERTIFICATE}, also after each renewal: see "
    "`strongbox help client-setup`",
)
_NOW_READER = (
    "it is now a reader's bundle: librdkafka cannot write with it, and refuses "
    "enable.idempotence=false in admin clients: see `strongbox help client-setup`"
)


@dataclass(frozen=True)
class _PreviousBundle:
    """What a bundle takes over from the one that it renews. A first bundle gets the defaults.

    :param record: the client's entry in the list of issued certificates.
    :param out: the directory in which the bundle's folder is created.
    :param mechanism: Kafka's name of the previous bundle's SCRAM mechanism.
    :param is_location_unknown: nothing shows where the client kept the previous bundle.
    """

    record: ClientIdentity | None
    out: Path
    mechanism: str = ""
    is_location_unknown: bool = False


def write_bundle(
    cluster: Cluster,
    inventory: str,
    name: str,
    *,
    renew: bool,
    operator: bool,
    listener: str,
    out: Path | None,
    location: str,
    mechanism: str | None,
    days: int | None,
    keyring: CaKeyring | None = None,
    new_signing_key: bool = False,
    csr: Path | None = None,
    is_brief: bool = False,
    is_unattended: bool = False,
) -> Sequence[str]:
    """Issue or renew a client's bundle, deliver it if that is declared, and print what it holds.

    Return the steps that are left for a client that keeps its key.

    :param keyring: shared by several calls, so that each CA key is opened once.
    :param csr: the file with the CSR of a client that keeps its private key.
    :param is_brief: do not print the certificate's fields.
    :param is_unattended: never turn a writer's bundle into a reader's. Brokers may still have the
        former ACLs, and the application may have settings that conflict with a transactional ID.
    """
    with _wait_for_other_issuers(cluster.ca_folder):
        requested = BundleClient(name, operator, listener)
        principal = issued_client_certs.format_client_principal(name, operator)
        bundle_name = issued_client_certs.format_bundle_name(principal, listener)
        declared = _find_declared_delivery(
            cluster, bundle_name, is_path_given=bool(out or location)
        )
        if renew:
            previous = _load_previous_bundle(cluster, requested, out=out, location=location)
        else:
            previous = _PreviousBundle(record=None, out=out or Path(DEFAULT_OUT))
        recipient = _describe_recipient(cluster, requested, mechanism, kept=previous.mechanism)
        had_writers_bundle = bool(previous.record and not previous.record.options.role)
        if is_unattended and had_writers_bundle:
            recipient = replace(recipient, is_reader=False)
        if declared:
            _require_deliverable(bundle_name, recipient, has_csr=bool(csr))

        issuer = _create_issuer(cluster, keyring)
        notes: list[str] = []
        if csr:
            public_key = _load_csr_key(recipient, csr)
            notes += _check_csr_key(public_key, csr, principal, issuer)
            recipient = replace(recipient, public_key=public_key)
        record_problem = _check_previous_record(issuer, previous.record, is_out_given=bool(out))
        authenticate = partial(issuer.authenticate, CaName.CLIENTS)
        application = ApplicationEncryption(cluster, principal, proven=authenticate)
        if new_signing_key:
            _require_writer(principal, application)
        signing_keys = application.list_public_signing_keys()

        create = partial(
            client_bundle.create_bundle,
            client=recipient,
            issuer=issuer,
            bootstrap=listener_addresses(cluster, _choose_listener(requested)),
            days=days,
            renew=renew,
        )
        if declared:
            remove_passphrase_from_env(cluster)
            recorded = issued_client_certs.find_issued_cert_record(
                cluster.ca_folder, name, operator, listener
            )
            bundle = _create_and_deliver(
                create, declared, issuer, application, recorded, new_signing_key=new_signing_key
            )
        else:
            key_files = partial(application.build_bundle_files, issuer, new_key=new_signing_key)
            bundle = create(previous.out, location=location, more=key_files)

        if recipient.is_reader and had_writers_bundle:
            notes.append(_NOW_READER)
        notes += list_signing_key_setup_steps(application, inventory, signing_keys)
        notes += _list_bundle_notes(
            record_problem,
            new_compression="" if renew else recipient.compression,
            has_replaced_signing_key=new_signing_key and bool(signing_keys),
        )
    _print_bundle(
        bundle,
        recipient,
        is_delivered=bool(declared),
        is_location_unknown=previous.is_location_unknown,
        is_brief=is_brief,
    )
    for line in notes:
        print_advice(f"  {line}")
    return _CSR_STEPS if csr else ()


def _load_previous_bundle(
    cluster: Cluster, client: BundleClient, *, out: Path | None, location: str
) -> _PreviousBundle:
    """Return what a renewal keeps. `out` and `location` are the command's options."""
    record = _find_client_to_renew(cluster.ca_folder, client.name, client.operator, client.listener)
    saved_options = record.options
    out = out or Path(saved_options.out or DEFAULT_OUT)
    bundle_folder = out / client.name
    is_location_known = saved_options.out or location or bundle_folder.exists()
    mechanism = saved_options.mechanism or client_bundle.read_bundle_mechanism(bundle_folder)
    return _PreviousBundle(
        record, out, mechanism=mechanism, is_location_unknown=not is_location_known
    )


def _require_deliverable(bundle_name: str, recipient: BundleClient, *, has_csr: bool) -> None:
    if recipient.outside or has_csr or isinstance(recipient.login, OAuthClientConfig):
        raise OperatorError(
            f"the owner of {bundle_name} adds a key or client secret to its bundle, which a "
            "delivery would overwrite: remove it from tls_client_delivery"
        )


def _create_issuer(cluster: Cluster, keyring: CaKeyring | None) -> ClientCertIssuer:
    issuer = ClientCertIssuer.from_settings(cluster.any_host.tls, cluster.name)
    return replace(issuer, keyring=keyring or issuer.keyring)


def _check_previous_record(
    issuer: ClientCertIssuer, record: ClientIdentity | None, *, is_out_given: bool
) -> str:
    """Refuse a recorded output folder that is not trusted. Return any other problem of a record."""
    if not record:
        return ""
    if not is_out_given:
        issuer.require_signed_output_folder(record)
    return issuer.records.find_problem(record)


def _require_writer(principal: str, application: ApplicationEncryption) -> None:
    if not application.writes:
        raise OperatorError(
            f"{principal} is no writer in messages_topics, so it has no signing key: leave out "
            "--new-signing-key"
        )


def _choose_listener(client: BundleClient) -> str:
    if client.operator:
        return "INTERNAL"
    return client.listener or "CLIENT"


@contextmanager
def _wait_for_other_issuers(ca_folder: Path) -> Iterator[None]:
    """Let parallel commands take turns, as each reads and then changes the trust anchor."""
    # The CA directory itself is locked for each single change.
    shared = ca_folder.parent
    with ExitStack() as stack:
        try:
            stack.enter_context(atomic_write.lock_folder(shared, BlockingIOError()))
        except BlockingIOError:
            print_line(f"waiting for another command that uses {shared}", err=True)
            stack.enter_context(atomic_write.lock_folder(shared))
        except OSError:
            pass  # issuing says what is wrong with the CA directory
        yield


def _find_declared_delivery(
    cluster: Cluster, bundle_name: str, *, is_path_given: bool
) -> ClientDelivery | None:
    """Return the bundle's entry in tls_client_delivery, and refuse one that cannot be followed."""
    declared = cluster.any_host.tls.client_delivery.get(bundle_name)
    if not declared:
        return None
    if is_path_given:
        raise OperatorError(
            f"tls_client_delivery says where the bundle of {bundle_name} goes: leave out --out "
            "and --location, or remove that entry"
        )
    if problem := delivery.find_delivery_problem(declared):
        raise OperatorError(f"{bundle_name} is not issued: {problem}")
    if home := _find_unexpanded_home(declared.command):
        print_line(
            f"warning: {bundle_name}: its command in tls_client_delivery gets {home} unchanged, as "
            f"no shell runs it. Unless it expands that itself, the private key lands in a folder "
            f"named {home}: write the full path, and delete that folder, "
            f"{shlex.quote(str(Path.cwd() / home))}",
            err=True,
        )
    return declared


def _describe_recipient(
    cluster: Cluster, requested: BundleClient, mechanism: str | None, kept: str
) -> BundleClient:
    """Add how the client authenticates and writes, according to the cluster's settings."""
    name, operator, listener = requested.name, requested.operator, requested.listener
    login = (
        _resolve_sasl_credentials(cluster, name, listener, mechanism, kept) if listener else None
    )
    own_key = not login and _uses_external_certificate(cluster, name, listener)
    is_mtls_application = not (operator or login or own_key)
    problem = principal_clash_problem(cluster, name) if is_mtls_application else ""
    if problem:
        raise OperatorError(problem)
    principal = issued_client_certs.format_client_principal(name, operator)
    compression = choose_bundle_compression(cluster, principal)
    is_reader = bool(is_declared_reader(cluster, principal))
    return BundleClient(name, operator, listener, login, own_key, compression, is_reader=is_reader)


def _load_csr_key(recipient: BundleClient, csr: Path) -> PublicKey:
    if not recipient.gets_certificate:
        raise OperatorError(
            f"the cluster issues no certificates for {recipient.listener}, by kafka_listeners: "
            "leave out --csr"
        )
    return load_client_public_key(csr)


def _list_bundle_notes(
    record_problem: str, new_compression: str, has_replaced_signing_key: bool
) -> list[str]:
    notes = []
    if record_problem:
        notes.append(f"its previous record {record_problem}: check the lifetime and the location")
    if new_compression:
        notes.append(
            f"it compresses with {new_compression}: if a consumer cannot read that, such as "
            f"KafkaJS, remove {client_bundle.COMPRESSION}"
        )
    if has_replaced_signing_key:
        notes.append(
            "readers accept the previous signing key until you remove it: see "
            "`strongbox help messages`"
        )
    return notes


def _print_bundle(
    bundle: Bundle,
    recipient: BundleClient,
    *,
    is_delivered: bool,
    is_location_unknown: bool,
    is_brief: bool,
) -> None:
    print_line(f"{'delivered' if is_delivered else bundle.folder}: {bundle.principal}")
    if bundle.place != str(bundle.folder):
        print_line(f"  for use in {bundle.place}")
        if bundle.in_doubt:
            print_line(f"  {client_bundle.guessed_install_path_warning(bundle.folder)}")
    elif is_location_unknown:
        print_line(
            "  for use in that folder, as the previous bundle's location was not recorded: if it "
            "was elsewhere, renew it again with --location"
        )
    if isinstance(bundle.login, OAuthClientConfig):
        print_line(f"  {bundle.login.next_step_hint}")
    elif recipient.outside:
        print_line(f"  put its key and certificate into {client_bundle.OWN}: see the properties")
    elif recipient.gets_certificate and not is_brief:
        fingerprint = certificate_fingerprint(bundle.certificate)
        for line in summarize_certificate(bundle.certificate):
            # The key's digest follows, and must not be mistaken for the certificate's.
            if not (recipient.public_key and fingerprint in line):
                print_line(f"  {line}")


def _check_csr_key(
    public_key: PublicKey, csr: Path, principal: str, issuer: ClientCertIssuer
) -> list[str]:
    """Refuse a revoked key. Return the lines to print about any other."""
    key, keys = hash_public_key(public_key), issuer.keys
    blocked = revocation_list.load(keys.folder, keys.anchor).principals
    if owner := keys.find_revoked_owner(key, blocked, issuer.now):
        raise OperatorError(
            f"{csr} is for a key of {owner} that was revoked, so it is not certified again: ask "
            "for a CSR for a newly generated key"
        )
    notes = [f"SHA-256 of its public key, to confirm with the owner: {key}"]
    owners = {
        certified.principal for certified in keys.list_certified(issuer.now) if certified.key == key
    }
    if principal in owners:
        notes.append("warning: this key was certified before: after a leak, use a new one")
    if others := ", ".join(sorted(owners - {principal})):
        notes.append(f"warning: this is also the key of {others}: check that the CSR is right")
    return notes


def _create_and_deliver(
    create: Callable[..., Bundle],
    declared: ClientDelivery,
    issuer: ClientCertIssuer,
    application: ApplicationEncryption,
    previous: ClientIdentity | None,
    *,
    new_signing_key: bool,
) -> Bundle:
    """Create a bundle in a temporary folder, and deliver it.

    A writer gets a new signing key only on request, as its readers must be updated first.
    """
    # A writer's first bundle has no key to keep, nor has that of a forgotten one.
    is_first_of_writer = bool(application.writes) and not previous
    new_key = new_signing_key or is_first_of_writer
    ca_folder = issuer.cas.folder
    local = delivery.find_local_output_folder(previous)
    previous_folder = Path(local, previous.name) if previous and local else None
    if previous and application.writes and not new_key:
        replace_key = f"run `{previous.command} --new-signing-key`, and update its readers"
        if (
            previous.options.delivery == DeliveryState.PENDING_KEY
            or not application.list_public_signing_keys()
        ):
            raise delivery.DeliveryError(
                f"{application.name} still needs a new signing key: {replace_key}"
            )
        is_key_local = previous_folder and (previous_folder / client_bundle.SIGNING_KEY).exists()
        if not (is_key_local or declared.signing_key_command):
            raise delivery.DeliveryError(
                f"the signing key of {application.name} is not on this machine: set its "
                f"signing_key_command in tls_client_delivery, or {replace_key}"
            )
    with delivery.open_staging_folder(ca_folder) as staging:
        return create(
            staging,
            location=declared.location,
            former=previous_folder,
            more=partial(
                application.build_bundle_files,
                issuer,
                new_key=new_key,
                key_command=declared.signing_key_command,
            ),
            deliver=partial(
                delivery.deliver_and_record,
                declared,
                ca_folder,
                new_key,
                trust_dir=issuer.keyring.trust_dir,
            ),
        )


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
        raise OperatorError(
            f"{listener} is not in kafka_listeners, which declares {names}: give --listener a "
            "declared listener, or leave the option out for the CLIENT listener"
        )
    if declared_listener.provider:
        return build_oauth_client_config(declared_listener, name)
    if not declared_listener.login:
        return None
    if name not in settings.users:
        raise OperatorError(
            f"{name} is not in kafka_users, so {listener} would refuse it: declare it there, then "
            "run `strongbox run site`"
        )
    user = settings.users[name]
    mechanism = mechanism or next(
        (declared for declared in user.mechanisms if MECHANISMS[declared] == kept), None
    )
    chosen_mechanism = mechanism or user.mechanisms[0]
    if chosen_mechanism not in user.mechanisms or (not mechanism and len(user.mechanisms) > 1):
        raise OperatorError(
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

    :raises OperatorError: if the listener declares its applications, and `name` is not among them.
    """
    applications = external_auth_apps_by_listener(cluster).get(listener)
    if applications is not None and name not in applications:
        raise OperatorError(
            f"{name} is not among the applications of {listener} in kafka_listeners, so it would "
            "be refused: declare it there, then run `strongbox run site`"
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
        raise OperatorError(
            f"{error} (for a new or forgotten client, use `strongbox clients issue`)"
        ) from None
