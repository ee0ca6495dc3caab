"""``strongbox messages``: manages settings, policies and keys of end-to-end message encryption."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NoReturn

import click

from strongbox.cli.command_group import CliError, echo_advice
from strongbox.cli.common import inventory_option, load_cluster_for_cli
from strongbox.custody.kms_policy import LIMIT, fill_account_in_role_arn, format_policy_json
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.progress import stop_progress
from strongbox.operator_io.suggested_commands import (
    rewrite_commands,
)
from strongbox.pki import issued_client_certs
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.issued_client_certs import RecordedBundleOptions
from strongbox.pki.trust_anchor import TrustAnchor
from strongbox.roles.clients import client_bundle
from strongbox.roles.clients.client_bundle import ClientCertIssuer
from strongbox.roles.messages.kms_vault_policies import build_message_kms_statements
from strongbox.roles.messages.settings import MessagesSettings, validate_message_key_name
from strongbox.roles.messages.vault_setup import render_message_vault_setup
from strongbox.wiring.message_encryption_config import (
    ApplicationEncryption,
    find_volume_setting_using_key,
    read_bundle_location,
    record_recipients,
)
from strongbox.workflows.messages.signing_key_steps import list_signing_key_setup_steps

# This package's own copy of the Python message library. It is not installed at the top level,
# where it would overwrite the files of kafka-strongbox-messages.
_LIBRARIES = Path(__file__).parents[1] / "_libraries"
_ADMIN_CLIENT = Path("clients/admin", client_bundle.LIBRDKAFKA)
_MAX_POLICY_SIZE = LIMIT - 2_500  # leaves room for the statements of the key's administrators
_TOO_MANY = (
    "give some of the topics another key, or declare topics that have the same writers and "
    "readers as one prefix ending in '*'"
)


@click.group()
def messages() -> None:
    """Manage end-to-end encryption of messages by applications.

    The setting messages_topics declares the encrypted topics. See `strongbox help messages`.

    \b
    Example:
      strongbox messages keys
    """


@messages.command()
@inventory_option
@click.argument("name")
@click.option(
    "--out",
    show_default="where it was issued",
    type=click.Path(path_type=Path),
    help="Directory that contains the bundle NAME.",
)
@click.option(
    "--location",
    default="",
    help="Path of the bundle on the client's machine, if the bundle is not here.",
)
def settings(inventory: str, name: str, out: Path | None, location: str) -> None:
    """Print messages.properties for the application NAME.

    Use it to update a bundle after messages_topics or a writer's signing key has changed; the rest
    of the bundle stays valid. The output contains no secret.

    \b
    Example:
      strongbox messages settings billing >messages.properties
    """
    cluster = load_cluster_for_cli(inventory)
    application = ApplicationEncryption(
        cluster, name, proven=partial(_authenticate_writer_keys, cluster)
    )
    if not (application.writes or application.reads):
        raise CliError(
            f"messages_topics has no topic that {name} writes or reads: correct the name, or add "
            "it to a topic's writers or readers"
        )
    # The entry for the CLIENT listener comes first.
    issued = (
        record
        for record in issued_client_certs.load_issued_cert_records(cluster.ca_folder)
        if record.principal == name
    )
    identity = next(issued, None)
    saved_options = identity.options if identity and not out else RecordedBundleOptions()
    folder = (out or Path(saved_options.out or "clients")) / (identity.name if identity else name)
    bundle_path = location or read_bundle_location(folder) or saved_options.location
    if not bundle_path and _is_used_in_place(folder):  # a redirection has emptied its settings
        bundle_path = str(folder.absolute())
    signing_keys = application.list_public_signing_keys()
    if application.writes and not signing_keys:
        raise CliError(
            f"{name} has no signing key yet: run `strongbox clients issue -i INVENTORY {name}`, "
            "with --listener if it does not use the CLIENT listener"
        )
    if application.writes and not bundle_path:
        raise CliError(f"no bundle in {folder}: pass --location with its path on {name}'s machine")
    place = client_bundle.resolve_bundle_install_path(folder, bundle_path)
    properties = application.render_properties(place)
    if history := record_recipients(cluster):
        echo_advice(f"strongbox: commit {history}, from which reports name recipients", err=True)
    click.echo(properties, nl=False)
    for line in list_signing_key_setup_steps(application, inventory, signing_keys):
        echo_advice(f"strongbox: {line}", err=True)


def _is_used_in_place(bundle: Path) -> bool:
    """Return whether a bundle exists and has its own folder's paths, not those of --location."""
    file = bundle / client_bundle.LIBRDKAFKA
    return file.exists() and f"={bundle.absolute()}/".encode() in read_file(file)


def _authenticate_writer_keys(cluster: Cluster) -> TrustAnchor:
    issuer = ClientCertIssuer.from_settings(cluster.any_host.tls, cluster.name)
    return issuer.authenticate(CaName.CLIENTS)


@messages.command()
@inventory_option
@click.option(
    "--role",
    default="arn:aws:iam::ACCOUNT:role/{name}",
    show_default=True,
    help="IAM role of each application. {name} is replaced by the application's name, "
    "and ACCOUNT by the account of the key.",
)
def policy(inventory: str, role: str) -> None:
    """Print the KMS or Vault permissions for writers and readers.

    For AWS KMS, prints statements to add to the key policy, listed by ARN if there are several
    keys. They allow each application only its own topics. For Vault, prints the commands that
    create the keys, write a policy for each application, and delete those of former applications.

    \b
    Example:
      strongbox messages policy
    """
    cluster = load_cluster_for_cli(inventory)
    declared_topics = cluster.message_encryption_settings
    statements = build_message_kms_statements(
        declared_topics,
        lambda arn, name: fill_account_in_role_arn(arn, role).replace("{name}", name),
    )
    commands = render_message_vault_setup(cluster.name, declared_topics)
    if not (statements or commands):
        raise CliError("messages_topics has no key in AWS KMS or Vault: no policy is needed")
    texts = {
        arn: format_policy_json(key_statements, _TOO_MANY, _MAX_POLICY_SIZE)
        for arn, key_statements in statements.items()
    }
    members = ",\n".join(f'"{arn}": {text}' for arn, text in texts.items())
    kms = f"{{{members}}}" if len(texts) > 1 else "".join(texts.values())
    if kms and commands:
        kms = f"# Add these statements to the KMS key policies.\ncat <<'END'\n{kms}\nEND\n"
    click.echo("\n".join(filter(None, (kms, commands))))


@messages.command()
@inventory_option
@click.argument("topics", nargs=-1, metavar="[TOPIC]...")
@click.option(
    "--client",
    type=click.Path(path_type=Path),
    help="librdkafka.properties of a bundle that may read the topics. Default: that of admin in "
    "clients/, or else of a reader of all these topics.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def keys(inventory: str, topics: Sequence[str], client: Path | None, as_json: bool = False) -> None:
    """List the keys that the records of topics still need.

    Reads all records of the topics, without decrypting them. The default is the topics in
    messages_topics. You can name others, such as mirrored topics, or `'*'` for all topics.

    Exits with 1 if a topic has plaintext that messages_topics does not allow.

    \b
    Examples:
      strongbox messages keys
      strongbox messages keys '*'
    """
    message_settings = load_cluster_for_cli(inventory).message_encryption_settings
    names = topics or [*message_settings.topics]
    if not names:
        raise CliError("messages_topics is empty: name a topic, or '*' for all topics")
    client = client or _find_local_bundle(message_settings, names)
    _run_topic_scanner(
        "messages.key_usage", inventory, client, message_settings, names=names, as_json=as_json
    )


def _find_local_bundle(settings: MessagesSettings, topics: Sequence[str]) -> Path:
    """Return the client properties of admin, unless only a reader of all topics has some here."""
    declared = [settings.find_topic_settings(topic) for topic in topics]
    readers = set.intersection(*(set(topic.readers if topic else ()) for topic in declared))
    if _ADMIN_CLIENT.exists():
        return _ADMIN_CLIENT
    for reader in sorted(readers):
        file = Path("clients", reader, client_bundle.LIBRDKAFKA)
        if _is_used_in_place(file.parent):
            echo_advice(f"strongbox: reading as {reader}, with {file}", err=True)
            return file
    return _ADMIN_CLIENT


@messages.command()
@inventory_option
@click.argument("key")
@click.argument("version", type=click.IntRange(min=1), default=None, required=False)
@click.option(
    "--client",
    default=str(_ADMIN_CLIENT),
    show_default=True,
    type=click.Path(path_type=Path),
    help="librdkafka.properties of an operator's bundle, for reading the topics.",
)
@click.option(
    "--token-file",
    default="~/.vault-token",
    show_default=True,
    help="File with the Vault token, as `vault login` writes it.",
)
@click.option(
    "--erase",
    default="",
    metavar="KEY",
    help="Repeat KEY to disable it even though records still need it. They become unreadable.",
)
@click.option("--dry", "--dry-run", "dry", is_flag=True, help="Only show what would be done.")
def disable(
    inventory: str,
    key: str,
    version: int | None,
    client: Path,
    token_file: str,
    erase: str,
    dry: bool,
) -> None:
    """Disable a key in AWS KMS or Vault unless a record needs it.

    Write KEY and VERSION as `strongbox messages keys` shows them. In Vault, all versions up to
    VERSION are disabled, or all existing versions if it is omitted.

    The command first reads all topics of the cluster, because mirrored, dead-letter and Kafka
    Streams topics need keys too. Check other clusters yourself with `strongbox messages keys`.
    Nothing is deleted, and the output says how to undo the change.

    In AWS it needs kms:DescribeKey and kms:DisableKey. In Vault it needs `read` on MOUNT/keys/NAME,
    and `update` on that key's `config` and `rotate`.

    \b
    Example:
      strongbox messages disable vault:transit/orders 3 --dry
    """
    cluster = load_cluster_for_cli(inventory)
    try:
        validate_message_key_name(key)
    except ValueError as error:
        raise CliError(f"{key}: {error}") from None
    if erase not in ("", key):
        raise CliError(
            f"--erase must repeat the key {key}, to confirm that its records become unreadable"
        )
    if user := find_volume_setting_using_key(cluster, key):
        raise CliError(
            f"{key} is also used by {user}: disabling it would prevent unlocking volumes, so "
            "nothing was disabled. Use separate keys for volumes and messages"
        )
    _run_topic_scanner(
        "messages.disable_key",
        inventory,
        client,
        cluster.message_encryption_settings,
        key=key,
        version=version or 0,
        token_file=token_file,
        erase=bool(erase),
        dry=dry,
    )


def _run_topic_scanner(
    module: str, inventory: str, client: Path, settings: MessagesSettings, **arguments: object
) -> NoReturn:
    """Run the topic-scanning `module` in a subprocess with the message settings, and exit with its
    code.
    """
    # Omit defaults: a default is not always valid as an explicit value.
    declared = settings.model_dump_json(exclude_defaults=True)
    issue = rewrite_commands("strongbox clients issue -i INVENTORY --operator admin")
    files = {client: f"create it with `{issue}`, or name another bundle's file with --client"}
    run_module_and_exit(module, files, declared=declared, client=str(client), **arguments)


def run_module_and_exit(module: str, files: Mapping[Path, str], **asked: object) -> NoReturn:
    """Run a module of `workflows` that reads topics in a subprocess, and exit with its exit code.

    :param files: the files that the module needs, each with a hint on how to create it.
    :param asked: keyword arguments for the module, passed as JSON on standard input.
    """
    problems = [f"{file} is missing: {fix}" for file, fix in files.items() if not file.exists()]
    if problems:
        raise CliError("\n".join(problems))
    argv = [sys.executable, "-m", f"strongbox.workflows.{module}"]
    python_path = os.pathsep.join(filter(None, [str(_LIBRARIES), os.getenv("PYTHONPATH")]))
    environment = os.environ | {"PYTHONPATH": python_path}
    stop_progress()  # the module shows its own
    sys.exit(subprocess.run(argv, input=json.dumps(asked), text=True, env=environment).returncode)
