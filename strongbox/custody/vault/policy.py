"""Renders the commands with which a Vault administrator sets up a cluster's key and policies.

A policy allows only associated data with the prefix that the cluster's keys, or one host's machine
keys, share. Vault refuses parameters that a policy does not list, which rules out batch requests.
"""

from __future__ import annotations

import base64
import json
import shlex
from collections.abc import Mapping, Sequence
from typing import Protocol

from strongbox.custody.protocol import CustodyError, KeyContext
from strongbox.custody.vault.connection import VaultConnection
from strongbox.custody.vault.custody import encode_associated_data

#: Precedes each command that must not run if `render_policy_name_check` has found a conflict.
IF_NAMES_FREE = '[ -z "$taken" ] && '


class _VaultKeys(Protocol):
    """The part of `VaultSettings` that policies depend on."""

    vault_key: str
    vault_old_keys: tuple[str, ...]

    @property
    def vault_connection(self) -> VaultConnection: ...


def render_vault_setup(cluster: str, hosts: Sequence[str], settings: _VaultKeys) -> str:
    """Return the `vault` commands that create a cluster's transit key, policies and AppRoles.

    :param hosts: the names of the hosts that unlock their own volumes.
    """
    wrapping_key, connection = settings.vault_key, settings.vault_connection
    namespace = connection.namespace.strip("/")
    approle_namespace, approle = connection.approle_location
    if hosts and approle_namespace != namespace:
        raise CustodyError(
            f"custody_vault_approle is in the namespace {approle_namespace}, but the hosts' roles "
            "must be in the namespace of their policies: name that only in custody_vault_namespace"
        )
    mount, _, name = wrapping_key.rpartition("/")
    key = f"{mount}/keys/{name}"
    # These policies cannot grant access to a key in another namespace.
    namespace_prefix = f"{namespace}/" if namespace else ""
    old_keys = (item for item in settings.vault_old_keys if item.startswith(namespace_prefix))
    decrypt_keys = [wrapping_key, *(item.removeprefix(namespace_prefix) for item in old_keys)]
    cluster_prefix = _associated_data_glob(KeyContext(cluster, "", "", ""), "host")
    operator = vault_role_name(cluster)
    prefixes = {operator: cluster_prefix} | {
        vault_role_name(cluster, host): _associated_data_glob(
            KeyContext(cluster, host, "", "volume")
        )
        for host in hosts
    }
    paths = ['"{}/decrypt/{}"'.format(*item.rsplit("/", 1)) for item in decrypt_keys]
    patterns = {
        policy: [(path, f'"{prefix}"') for path in paths] for policy, prefix in prefixes.items()
    }
    lines = [
        "# For an administrator of Vault; bao takes the same commands.",
        connection.render_exports(),
        "",
        f"vault secrets enable -path={mount} transit  # unless already enabled",
        f"vault write {key} type=aes256-gcm96 derived=false exportable=false "
        "allow_plaintext_backup=false",
        f"vault write {key}/config deletion_allowed=false",
        "",
        "# Makes the audit log show the host and volume of each request (base64, not hashed).",
        # Only the root namespace has audit devices.
        f"{'VAULT_NAMESPACE= ' if namespace else ''}vault audit list  # must show a device",
        f"vault secrets tune -audit-non-hmac-request-keys=associated_data {mount}",
        "",
        render_policy_name_check(patterns),
        "",
        "# For the operators who run the deploys.",
        f"{IF_NAMES_FREE}vault policy write {operator} - <<'END'",
        render_transit_policy_rule("encrypt", wrapping_key, [cluster_prefix]),
        *(render_transit_policy_rule("decrypt", item, [cluster_prefix]) for item in decrypt_keys),
        f'path "{key}" {{ capabilities = ["read"] }}  # its dates, for verifications',
        "END",
    ]
    if hosts:
        lines += [
            "",
            f"vault auth enable -path={approle} approle  # unless already enabled",
        ]
    for host in hosts:
        name = vault_role_name(cluster, host)
        host_prefix = prefixes[name]
        lines += [
            "",
            f"# For {host}: its own machine keys, and no recovery keys.",
            f"{IF_NAMES_FREE}vault policy write {name} - <<'END'",
            *(render_transit_policy_rule("decrypt", item, [host_prefix]) for item in decrypt_keys),
            "END",
            f"{IF_NAMES_FREE}vault write auth/{approle}/role/{name} token_policies={name} "
            "token_type=batch token_ttl=10m",
            f"{IF_NAMES_FREE}vault write auth/{approle}/role/{name}/role-id role_id={name}",
            "# The file is for volumes_unlock_identity = 'secrets/{host}'.",
            f"{IF_NAMES_FREE}(umask 077; mkdir -p secrets; vault write -f -field=secret_id "
            f"auth/{approle}/role/{name}/secret-id >secrets/{host})",
        ]
    return "\n".join(lines)


def render_policy_name_check(policies: Mapping[str, Sequence[Sequence[str]]]) -> str:
    """Return the shell that keeps commands after `IF_NAMES_FREE` from replacing others' policies.

    Names are ambiguous: ``strongbox-a-b`` may be of the cluster ``a-b``, or of a host of ``a``.

    :param policies: by name, the alternatives by which the cluster's own policy is recognised.
        Each is a series of texts that the policy has in that order.
    """
    lines = ["# No policy is written if one of these names is taken by another cluster.", "taken="]
    for name, alternatives in policies.items():
        own = "|".join(f"*{'*'.join(map(shlex.quote, texts))}*" for texts in alternatives)
        lines.append(
            f"case $(vault policy read {name} 2>/dev/null) in ''|{own}) ;; "
            f'*) taken="$taken {name}" ;; esac'
        )
    lines.append(
        '[ -z "$taken" ] || echo "No policy is written, as another cluster or key has$taken: use '
        'another namespace or policy name, or delete the policy if it is unused" >&2'
    )
    return "\n".join(lines)


def render_revocation(cluster: str, host: str, settings: _VaultKeys) -> str:
    """Return a line of shell that deletes a host's AppRole with its secret IDs, and its policy,
    without which its remaining tokens allow nothing.
    """
    connection, name = settings.vault_connection, vault_role_name(cluster, host)
    commands = (
        *connection.render_exports().splitlines(),
        f"vault delete auth/{connection.approle_location[1]}/role/{name}",
        f"vault policy delete {name}",
    )
    return " && ".join(commands)


def vault_role_name(cluster: str, host: str = "") -> str:
    """Return ``strongbox-CLUSTER-HOST``, the name of a host's Vault policy, AppRole and role ID.

    Without a host, return ``strongbox-CLUSTER``, the name of the operator's policy.
    """
    return "-".join(filter(None, ("strongbox", cluster, host)))


def render_transit_policy_rule(
    action: str, key: str, data: Sequence[str], denied: Sequence[str] = ()
) -> str:
    """Return the ``path`` block of a Vault policy that allows encrypting or decrypting with a key.

    :param data: the allowed values of ``associated_data``.
    :param denied: the values that are denied nevertheless.
    """
    mount, _, name = key.rpartition("/")
    parameter = {"encrypt": "plaintext", "decrypt": "ciphertext"}[action]
    denied_line = f'  denied_parameters = {{ "associated_data" = {json.dumps(denied)} }}\n'
    return f"""path "{mount}/{action}/{name}" {{
  capabilities = ["update"]
  allowed_parameters = {{
    "{parameter}" = []
    "associated_data" = {json.dumps(data)}
  }}
{denied_line if denied else ""}}}"""


def _associated_data_glob(context: KeyContext, free: str = "volume") -> str:
    """Return a Vault policy glob for the base64 associated data of a set of wrapped keys.

    :param context: the cluster, host, purpose and volume that identify a key.
    :param free: the first field of *context* that may have any value; the fields before it must
        match.
    """
    text = encode_associated_data(context)
    fixed = text.partition(f'{free}":"')[0]
    # Base64 encodes three bytes at a time. The bytes cut off here are the same in every context.
    return f"{base64.b64encode(fixed[: len(fixed) // 3 * 3].encode()).decode()}*"
