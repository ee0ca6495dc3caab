"""Rewraps all key backups for the current recipients or wrapping key."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from strongbox.custody import age
from strongbox.custody.key_backup_file import KeyBackupError
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.new_holders import describe_new_holders
from strongbox.custody.protocol import Custody, CustodyAway, CustodyError, KeyContext
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.printing import print_advice, print_line


def rewrap_key_backups(cluster: Cluster) -> None:
    """Rewrap the key backups of all volumes, and say which could not be checked."""
    settings = cluster.any_host.custody
    wrapper = settings.create_key_wrapper()
    records = KeyBackupStore(settings.records_dir, wrapper)
    contexts = records.list_backed_up_volumes(cluster.name)
    wrapped = []
    for context in contexts:
        with suppress(KeyBackupError):  # reported below
            backups = (*records.list_recovery_keys(context), *records.list_header_backups(context))
            wrapped += [item.wrapped for item in backups]
    for line in describe_new_holders(wrapper, wrapped):
        print_advice(line, err=True)
    changed = _rewrap_volumes(records, contexts, settings.records_dir)
    labelled = sum(key.scheme == age.SCHEME and wrapper.is_current(key) for key in wrapped)
    if labelled and not _has_recipients_identity(wrapper):
        print_line(
            f"strongbox: {labelled} key backups are labelled as current but were not checked, "
            "and anyone can change a label: run this again with the identity of a listed "
            "recipient",
            err=True,
        )
    elif not changed:
        print_line("nothing to do: every key backup is wrapped as declared")


def _rewrap_volumes(records: KeyBackupStore, contexts: Sequence[KeyContext], folder: str) -> int:
    """Return how many key backups were rewrapped. Raise at the end if some could not be."""
    changed, failed, is_unreachable = 0, [], False
    for context in contexts:
        try:
            count = records.rewrap(context)
        except (KeyBackupError, CustodyError) as error:
            failed.append(str(error))
            if is_unreachable := isinstance(error, CustodyAway):
                break  # each further request would wait for a timeout too
            continue
        if count:
            print_line(f"{context.host} {context.volume}: {count} key backups rewrapped")
        changed += count
    if failed:
        removal_hint = f", or delete the folders of permanently removed volumes from {folder}"
        failed.append(
            f"{changed} key backups were rewrapped; run the command again to "
            f"finish{'' if is_unreachable else removal_hint}"
        )
        raise OperatorError("\n".join(dict.fromkeys(failed)))
    if changed:
        print_line(
            "strongbox: disk snapshots from before a volume's re-encryption or replacement become "
            "unreadable without the former age identity or wrapping key: keep it as long as such "
            "snapshots (see `strongbox help backup`)",
            err=True,
        )
    return changed


def _has_recipients_identity(wrapper: Custody) -> bool:
    try:
        return bool(wrapper.opened_as())
    except CustodyError:
        return False
