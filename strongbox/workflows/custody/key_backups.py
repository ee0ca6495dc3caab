"""Lists the volumes' key backups, and unwraps a recovery key."""

from __future__ import annotations

from typing import Any

from strongbox.custody import recovery_key_format
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import KeyContext
from strongbox.custody.recovery_key_format import RecoveryKey, RecoveryKeyError
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError


def resolve_hostname(cluster: Cluster, host: str) -> str:
    """Return the host name of the volumes for an inventory name. Any other name, such as a removed
    host's, is unchanged.
    """
    node = cluster.nodes.get(host)
    return node.volumes_host if node else host


def _list_volume_key_contexts(cluster: Cluster, records: KeyBackupStore) -> list[KeyContext]:
    """Return the cluster, host and volume name of each LUKS volume that is declared or has key
    backups.
    """
    declared_volumes = {
        KeyContext(cluster.name, node.volumes_host, volume, "")
        for node in cluster.nodes.values()
        for volume, item in node.volumes.layout.items()
        if item.encryption == "luks"
    }
    all_volumes = declared_volumes | set(records.list_backed_up_volumes(cluster.name))
    return sorted(all_volumes, key=lambda item: (item.host, item.volume))


def describe_key_backups(cluster: Cluster, records: KeyBackupStore) -> list[dict[str, Any]]:
    """Return the newest backups of each volume, as ``custody show --json`` prints them."""
    volumes: list[dict[str, Any]] = []
    for context in _list_volume_key_contexts(cluster, records):
        recoveries = records.list_recovery_keys(context)
        headers = records.list_header_backups(context)
        volumes.append(
            {
                "host": context.host,
                "volume": context.volume,
                "recovery_key_epoch": recoveries[0].epoch if recoveries else None,
                "header_backup_epoch": headers[0].epoch if headers else None,
                "wrapped_as_declared": records.is_current(context)
                if recoveries or headers
                else None,
            }
        )
    return volumes


def unwrap_recovery_key(
    cluster: Cluster, host: str, volume: str, epoch: int | None
) -> tuple[KeyContext, int, RecoveryKey]:
    """Return a volume's recovery key, after what it is for and its epoch: by default the newest."""
    settings = cluster.any_host.custody
    backend = settings.create_key_wrapper()
    context = KeyContext(cluster.name, resolve_hostname(cluster, host), volume, "recovery")
    backups = KeyBackupStore(settings.records_dir, backend).list_recovery_keys(context)
    matches = [item for item in backups if epoch in (None, item.epoch)]
    if not matches:
        raise OperatorError(
            f"there is no {context} in {settings.records_dir}"
            + (f" with epoch {epoch}" if backups else "")
            + ": `strongbox custody show -i INVENTORY` lists the key backups"
        )
    try:
        key = recovery_key_format.parse_recovery_key(
            backend.unwrap(matches[0].wrapped, context).decode("ascii", "replace")
        )
    except RecoveryKeyError:
        raise OperatorError(
            f"the key backup of the {context} does not contain a valid recovery key: "
            f"restore {matches[0].path} from version control"
        ) from None
    return context, matches[0].epoch, key
