"""Builds the record of a disk's erasure, with the copies of its keys that may remain."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from strongbox.operator_io import git
from strongbox.protocol.operator_attribution import current_operator_name
from strongbox.roles.volumes.erasure_log import ErasureRecord, KeyCopy
from strongbox.roles.volumes.files import LuksVolume, VolumesHost
from strongbox.roles.volumes.keys.crypto_erase import list_backup_files
from strongbox.roles.volumes.luks2_header import LuksHeader
from strongbox.version import get_running_version

_METHOD = (
    "cryptographic erasure: the first 16 MiB, which hold both LUKS2 headers and all keyslots, were "
    "overwritten with random bytes and then with zeros, and read back as zeros. The encrypted data "
    "was not overwritten"
)


def build_unfinished_record(
    volume: LuksVolume, found: LuksHeader, keys: VolumesHost, was_replaced: bool
) -> ErasureRecord:
    """Return what is known of a disk before it is erased.

    :param was_replaced: the volume's key backups are kept, as they are or may be another disk's.
    """
    store, context = keys.key_backup_store, volume.make_encryption_context("header")
    backups = [*store.list_recovery_keys(context), *store.list_header_backups(context)]
    backups = [] if was_replaced else backups
    wrapped = [token.wrapped for token in found.keyslots_and_tokens.tokens if token.wrapped]
    wrapped += (backup.wrapped for backup in backups)
    return ErasureRecord(
        cluster=volume.cluster,
        volume=volume.name,
        device=volume.device,
        serial=found.serial,
        luks_uuid=volume.uuid,
        had_luks_header=bool(found.claimed),
        was_replaced=was_replaced,
        method=_METHOD,
        operator=current_operator_name(),
        started=_format_now(),
        deleted_key_backups=() if was_replaced else tuple(list_backup_files(volume, store)),
        wrapping_keys=tuple(sorted({f"{key.scheme} {key.key_id}" for key in wrapped})),
    )


def complete_record(record: ErasureRecord, volume: LuksVolume, keys: VolumesHost) -> ErasureRecord:
    """Return the record of an erasure that has just been completed."""
    return replace(
        record,
        # The unfinished record is not signed, so it supplies nothing that is known here.
        cluster=volume.cluster,
        device=volume.device,
        luks_uuid=volume.uuid,
        method=_METHOD,
        finished=_format_now(),
        finished_by=current_operator_name(),
        host_decommissioned=keys.settings.decommission,
        remaining_key_copies=tuple(_list_remaining_copies(volume, keys)),
        strongbox=get_running_version(),
    )


def _format_now() -> str:
    return datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds")


def _list_remaining_copies(volume: LuksVolume, keys: VolumesHost) -> Iterator[KeyCopy]:
    yield _search_git_history(Path(keys.records_dir, volume.host, volume.volume).resolve())
    if kept := list_backup_files(volume, keys.key_backup_store):
        yield KeyCopy(
            where="this cluster folder",
            state="unknown",
            detail=f"the volume's key backups were kept ({', '.join(kept)}); a header backup "
            "that was made from this disk, as an .unused one may be, still opens it",
        )
    yield KeyCopy(
        where="other copies of the cluster folder",
        state="unknown",
        detail="clones and backups keep the encrypted header and the wrapped recovery key",
    )
    yield KeyCopy(
        where="printed recovery keys",
        state="unknown",
        detail="one opens the disk together with a copy of its header",
    )
    yield KeyCopy(
        where="disk snapshots",
        state="unknown",
        detail="each holds the data, and a header with a wrapped machine key",
    )
    yield KeyCopy(
        where="wrapping key",
        state="remains",
        detail=f"it unwraps those copies, and was not destroyed ({keys.custody().describe()})",
    )
    if keys.settings.unlock == "boot":
        yield KeyCopy(
            where="the host's access to the key service",
            state="remains",
            detail="it unwraps the machine key in a copy of the header, until it is revoked there",
        )


def _search_git_history(backups: Path) -> KeyCopy:
    """Return the commits of this clone that stored key backups in a folder."""
    where = "Git history"
    if not (root := git.find_work_tree(backups)):
        return KeyCopy(where, "unknown", "the key backups were not in a Git work tree")
    try:
        words = ("log", "--all", "--full-history", "--diff-filter=AM", "--format=%H", "--")
        commits = git.run_git(root, "--literal-pathspecs", *words, backups).decode().split()
    except git.GitError as error:
        return KeyCopy(where, "unknown", str(error))
    path = backups.relative_to(root)
    if not commits:
        return KeyCopy(where, "unknown", f"no commit of this clone has key backups in {path}")
    return KeyCopy(where, "remains", f"key backups in {path}: commits {', '.join(commits)}")
