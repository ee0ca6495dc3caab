"""What an administrator of Vault permits to a cluster, as commands to paste.

A policy allows associated data only with the beginning that all keys of the cluster, or the host's
own machine keys, have. Vault refuses every parameter that is not named, so batches as well.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Sequence
from typing import TYPE_CHECKING

from strongbox.roles.custody.protocol import KeyContext
from strongbox.roles.custody.vault.custody import associated_data

if TYPE_CHECKING:
    from strongbox.roles.custody.vault.settings import Vault


def commands(cluster: str, hosts: Sequence[str], settings: Vault) -> str:
    """:param hosts: names of those that open their volumes by themselves."""
    wraps, approle = settings.vault_key, settings.vault_approle
    namespace = settings.vault_namespace.strip("/")
    mount, _, name = wraps.rpartition("/")
    key = f"{mount}/keys/{name}"
    # Nobody gets rights on a key of another namespace from here.
    inside = f"{namespace}/" if namespace else ""
    old = (item for item in settings.vault_old_keys if item.startswith(inside))
    decrypt = [wraps, *(item.removeprefix(inside) for item in old)]
    whole = _beginning(KeyContext(cluster, "", "", ""), "host")
    operator = role(cluster)
    lines = [
        "# For an administrator of Vault; bao takes the same commands.",
        f"export VAULT_ADDR={settings.vault_address}",
        *([f"export VAULT_NAMESPACE={namespace}"] if namespace else []),
        "",
        f"vault secrets enable -path={mount} transit  # unless already enabled",
        f"vault write {key} type=aes256-gcm96 derived=false exportable=false "
        "allow_plaintext_backup=false",
        f"vault write {key}/config deletion_allowed=false",
        "",
        "# Makes the audit log show the host and volume of each request (base64, not hashed).",
        # Only the root namespace has any.
        f"{'VAULT_NAMESPACE= ' if namespace else ''}vault audit list  # must show a device",
        f"vault secrets tune -audit-non-hmac-request-keys=associated_data {mount}",
        "",
        "# For the operators who run the deploys.",
        f"vault policy write {operator} - <<'END'",
        path("encrypt", wraps, [whole]),
        *(path("decrypt", item, [whole]) for item in decrypt),
        f'path "{key}" {{ capabilities = ["read"] }}  # its dates, for deploys/verify.py',
        "END",
    ]
    if hosts:
        lines += [
            "",
            f"vault auth enable -path={approle} approle  # unless already enabled",
        ]
    for host in hosts:
        name, own = role(cluster, host), _beginning(KeyContext(cluster, host, "", "volume"))
        lines += [
            "",
            f"# For {host}: its own machine keys, and no recovery keys.",
            f"vault policy write {name} - <<'END'",
            *(path("decrypt", item, [own]) for item in decrypt),
            "END",
            f"vault write auth/{approle}/role/{name} token_policies={name} "
            "token_type=batch token_ttl=10m",
            f"vault write auth/{approle}/role/{name}/role-id role_id={name}",
            "# The file is for volumes_unlock_identity = 'secrets/{host}'.",
            "(umask 077; mkdir -p secrets; vault write -f -field=secret_id "
            f"auth/{approle}/role/{name}/secret-id >secrets/{host})",
        ]
    return "\n".join(lines)


def role(cluster: str, host: str = "") -> str:
    """Name of a policy: the host's, whose role has the same name and id, or the operator's."""
    return "-".join(filter(None, ("strongbox", cluster, host)))


def path(action: str, key: str, data: Sequence[str], denied: Sequence[str] = ()) -> str:
    """Of a policy: what may be done with a key.

    :param data: associated data for which it may be, and those for which it may not.
    """
    mount, _, name = key.rpartition("/")
    parameter = {"encrypt": "plaintext", "decrypt": "ciphertext"}[action]
    never = f'  denied_parameters = {{ "associated_data" = {json.dumps(denied)} }}\n'
    return f"""path "{mount}/{action}/{name}" {{
  capabilities = ["update"]
  allowed_parameters = {{
    "{parameter}" = []
    "associated_data" = {json.dumps(data)}
  }}
{never if denied else ""}}}"""


def _beginning(context: KeyContext, free: str = "volume") -> str:
    """What associated data begins with in base64, up to the value of the field *free*."""
    text = associated_data(context)
    fixed = text.partition(f'{free}":"')[0]
    # Base64 writes three bytes at a time; what is cut off here is the same everywhere.
    return f"{base64.b64encode(fixed[: len(fixed) // 3 * 3].encode()).decode()}*"
