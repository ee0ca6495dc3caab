"""Renders the commands with which a Vault administrator sets up message encryption. Pure."""

from __future__ import annotations

import shlex

from strongbox.custody.protocol import CustodyError
from strongbox.custody.vault.policy import IF_NAMES_FREE, render_policy_name_check
from strongbox.roles.messages.kms_vault_policies import build_message_vault_policies
from strongbox.roles.messages.settings import MessagesSettings


def message_policy_name(cluster: str, application: str) -> str:
    """Return the name of an application's Vault policy and AppRole, which Vault keeps in lower
    case.
    """
    return f"strongbox-{cluster}-messages-{application}".lower()


def render_message_vault_setup(cluster: str, settings: MessagesSettings) -> str:
    """Return the `vault` commands that create the topics' keys and the applications' policies, and
    delete the policies of former applications. Empty if no topic has a key in Vault.

    They can be run again, as they create no token or secret ID.
    """
    policies = build_message_vault_policies(settings)
    if not policies:
        return ""
    names = {application: message_policy_name(cluster, application) for application in policies}
    _refuse_shared_names(names)
    mark = f"# Message keys of the cluster {cluster}; written by strongbox."
    lines = [
        "# For an administrator of Vault; bao takes the same commands.",
        *_render_key_commands(settings),
        "",
        render_policy_name_check({name: [(mark,)] for name in names.values()}),
    ]
    for application, name in names.items():
        lines += [
            "",
            f"# For {application}.",
            f"{IF_NAMES_FREE}vault policy write {name} - <<'END'",
            mark,
            f"{policies[application]}END",
            *_render_login_commands(settings, application, name),
        ]
    lines += [
        "",
        "# Withdraws the keys from applications that are no longer declared.",
        "for policy in $(vault policy list -format=table); do case $policy in",
        f"  {'|'.join(names.values())}) ;;",
        f'  {message_policy_name(cluster, "*")}) if vault policy read "$policy" | '
        f'grep -qF {shlex.quote(mark)}; then vault policy delete "$policy"; fi ;;',
        "esac; done",
    ]
    return "\n".join(lines)


def _refuse_shared_names(names: dict[str, str]) -> None:
    owners: dict[str, str] = {}
    for application, name in names.items():
        if (other := owners.setdefault(name, application)) != application:
            raise CustodyError(
                f"messages_topics: {other} and {application} would share the Vault policy {name}, "
                "as Vault ignores case: rename one of them"
            )


def _render_key_commands(settings: MessagesSettings) -> list[str]:
    """Return the commands that select the server, and create the keys that writers use.

    A former key is left out, so that it is not created again after it was deleted.
    """
    connection = settings.operator_connection()
    lines = [f"export VAULT_ADDR={shlex.quote(connection.address)}"]
    if namespace := connection.namespace.strip("/"):
        lines.append(f"export VAULT_NAMESPACE={shlex.quote(namespace)}")
    current = {topic.keys[0] for topic in settings.topics.values()}
    paths = sorted(key.removeprefix("vault:") for key in current if key.startswith("vault:"))
    keys = [path.rsplit("/", 1) for path in paths]
    for mount in dict.fromkeys(mount for mount, _ in keys):
        lines.append(
            f"vault secrets list -format=table | grep -q '^{mount}/ ' || "
            f"vault secrets enable -path={mount} transit"
        )
    return lines + [f"vault write -f {mount}/keys/{name} >/dev/null" for mount, name in keys]


def _render_login_commands(settings: MessagesSettings, application: str, name: str) -> list[str]:
    """Return comments with the commands that give an application its first credential."""
    if not settings.vault_role_id:
        file = settings.vault_token_file.replace("{name}", application)
        return [
            f"# Once, for its {file}:",
            f"#   vault token create -orphan -policy={name} -field=token",
        ]
    role_id = shlex.quote(settings.vault_role_id.replace("{name}", application))
    file = settings.vault_secret_id_file.replace("{name}", application)
    mount = settings.vault_approle.strip("/")
    role = f"{mount if 'auth/' in mount else f'auth/{mount}'}/role/{name}"
    return [
        f"# Once, for its AppRole and {file}:",
        f"#   vault write {role} token_policies={name}",
        f"#   vault write {role}/role-id role_id={role_id}",
        f"#   vault write -f -field=secret_id {role}/secret-id",
    ]
