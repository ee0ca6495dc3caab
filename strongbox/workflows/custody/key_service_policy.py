"""Renders the minimal permissions for AWS KMS, Vault or KMIP."""

from __future__ import annotations

import json
from functools import partial

from strongbox.custody import kms_policy
from strongbox.custody.kms_policy import KmsKeyPrincipals
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.custody.key_backups import (
    resolve_hostname,
)


def render_policy(
    cluster: Cluster, *, admin_role: str, controller_role: str, host_role: str, part: str, only: str
) -> str:
    """Return the minimal permissions in the key service. The roles are those of AWS IAM.

    :param part: ``key`` or ``controller``, for only that policy.
    :param only: a host, for only its policy.
    """
    settings = cluster.any_host.custody
    boot_unlock_hosts = [
        node.volumes_host
        for node in cluster.nodes.values()
        if node.volumes.unlock == "boot" and not node.volumes.unencrypted
    ]
    if settings.kind != "aws-kms":
        text = settings.render_key_service_setup(cluster.name, boot_unlock_hosts)
        if not text:
            raise OperatorError(
                f"custody_kind is {settings.kind!r}: it uses no key service, so there is no policy "
                "to print"
            )
        return text
    arn = settings.kms_key
    role = partial(kms_policy.fill_account_in_role_arn, arn)
    hosts = {name: role(host_role).replace("{host}", name) for name in boot_unlock_hosts}
    principals = KmsKeyPrincipals(role(admin_role), role(controller_role), hosts)
    host_policies = {
        host: kms_policy.build_host_kms_policy(arn, cluster.name, host) for host in hosts
    }
    key = kms_policy.build_wrapping_key_policy(arn, cluster.name, principals)
    controller = kms_policy.build_operator_kms_policy(arn, cluster.name)
    document: object = {"key": key, "controller": controller, "hosts": host_policies}
    if only:
        name = resolve_hostname(cluster, only)
        if name not in host_policies:
            raise OperatorError(
                f"{only} needs no IAM role, so it has no policy: only hosts with encrypted volumes "
                "and volumes_unlock = 'boot' call KMS"
            )
        document = host_policies[name]
    elif part:
        document = {"key": key, "controller": controller}[part]
    if part != "key":
        return json.dumps(document, indent=2)
    return kms_policy.format_policy_json(key, "set volumes_unlock = 'boot' on fewer hosts")
