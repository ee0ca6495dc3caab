"""Authenticates the CA directory with its trust anchor, and keeps the anchor up to date.

A directory of data formats 1 to 5 has no anchor until it is converted. Meanwhile its manifests and
keys yield one in memory: see `signed_directory_manifest`.
"""

from __future__ import annotations

import datetime
import os
import shlex
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from cryptography import x509

from strongbox.operator_io import atomic_write, git
from strongbox.operator_io.links import refuse_links
from strongbox.operator_io.text import abbreviate
from strongbox.roles.tls.pki import (
    external_ca,
    issued_client_certs,
    signed_directory_manifest,
    trust_anchor,
)
from strongbox.roles.tls.pki.certificate_profiles import CaName
from strongbox.roles.tls.pki.cluster_cas import (
    CHAINS_FOLDER,
    CaKeyring,
    ClusterCas,
    RotationStage,
    load_cluster_cas,
)
from strongbox.roles.tls.pki.trust_anchor import SIGN, TrustAnchor, TrustError
from strongbox.roles.tls.settings import TlsSettings

HOW_TO_CONVERT = "run deploys/site.py with the CA passphrase and without --limit"
#: A file in the CA directory, which shows that it has had an anchor.
FORMAT_FILE = "format"


@dataclass(frozen=True)
class CaDirectory:
    """A cluster's CA directory. Only one without an anchor makes *keyring* open a key."""

    cas: ClusterCas
    keyring: CaKeyring
    now: datetime.datetime

    @classmethod
    def load(cls, settings: TlsSettings, cluster: str, now: datetime.datetime) -> CaDirectory:
        cas = load_cluster_cas(settings.ca_dir, cluster)
        return cls(cas, CaKeyring.from_settings(settings), now)

    @property
    def anchor_path(self) -> Path:
        return trust_anchor.locate_anchor(self.cas.folder, self.keyring.trust_dir)

    def read_anchor(self, names: Collection[CaName] = tuple(CaName)) -> TrustAnchor | None:
        """Return the anchor, or None if the directory was never converted.

        :raises TrustError: if the anchor is gone, or does not cover the named CAs' files.
        """
        # Files would be written and deleted wherever a link leads.
        for subfolder in (CHAINS_FOLDER, external_ca.FOLDER, issued_client_certs.FOLDER):
            refuse_links(self.cas.folder, self.cas.folder / subfolder, TrustError)
        if anchor := trust_anchor.read_anchor(self.anchor_path):
            for name in self.cas.generations.keys() & names:
                signed_directory_manifest.reject_inconsistent_ca_stages(self.cas, name)
            anchor.require_listed(trust_anchor.list_required_entries(self.cas, self.now, names))
        elif self.has_had_anchor() or _is_in_git_history(self.anchor_path):
            raise self.make_missing_anchor_error()
        return anchor

    def has_had_anchor(self) -> bool:
        """Return whether the directory's own files show that it was converted."""
        has_chain = any(ca.chains for ca in self.cas.all_generations())  # no manifest covers them
        return has_chain or (self.cas.folder / FORMAT_FILE).exists()

    def make_missing_anchor_error(self) -> TrustError:
        return TrustError(
            f"the trust anchor {self.anchor_path} is missing, though this cluster has one: run "
            f"`git pull`, or restore it from Git. Only if it is lost, run `{SIGN} --anchor-lost`"
        )

    def require_anchor_lost(self) -> None:
        """Raise unless Git has no copy of the anchor, which alone knows what was retired."""
        path, root = self.anchor_path, git.find_work_tree(self.anchor_path)
        if not root:
            return
        missing = f"the trust anchor {path} is missing"
        try:
            commit = _find_newest_commit_with(path)
            is_shallow = b"true" in git.run_git(root, "rev-parse", "--is-shallow-repository")
        except git.GitError as error:
            raise TrustError(f"{missing}, and Git may have it, but {error}") from None
        base = Path.cwd() if root == git.find_work_tree(Path()) else root
        command = shlex.join(["git"] if base == Path.cwd() else ["git", "-C", str(root)])
        if commit:
            name = shlex.quote(os.path.relpath(path.resolve(), base))
            raise TrustError(
                f"{missing}, but Git has it, and a new one could trust a retired CA again: find "
                f"out who removed it, and run `{command} checkout {commit} -- {name}`"
            )
        if is_shallow:
            raise TrustError(
                f"{missing}, and this clone lacks the history that may have it: run `{command} "
                "fetch --unshallow`, then run again"
            )

    def authenticate(
        self, names: Collection[CaName] = tuple(CaName), trusted: Collection[x509.Certificate] = ()
    ) -> TrustAnchor:
        """Return an anchor that covers the named CAs' files, or raise. Writes nothing.

        :param trusted: the CA certificates that hosts trust, which can prove a manifest.
        """
        if anchor := self.read_anchor(names):
            return anchor
        entries = {*trust_anchor.list_required_entries(self.cas, self.now, names)}
        unproven: dict[str, str] = {}
        for name in (name for name in self.cas.generations if name in names):
            manifest = signed_directory_manifest.load_manifest_covering_ca_dir(
                self.cas, name, self.now
            ).authenticate(self.keyring, trusted)
            entries |= {f"lost {ca.id}" for ca in manifest.lost_key_generations}
            if manifest.signed:
                entries |= {
                    entry for entry in manifest.signed.entries if entry.startswith("output ")
                }
            else:
                unproven |= manifest.external_root_and_writer_entries
        return TrustAnchor(self.anchor_path, frozenset(entries), tuple(unproven.values()))

    def count_manifests(self) -> int:
        folder, names = self.cas.folder, self.cas.generations
        return sum(signed_directory_manifest.manifest_path(folder, name).exists() for name in names)

    def list_lost_key_ids(self) -> set[str]:
        if anchor := trust_anchor.read_anchor(self.anchor_path):
            return {
                entry.removeprefix("lost ") for entry in anchor.entries if entry.startswith("lost ")
            }
        read = signed_directory_manifest.read_ca_manifest
        manifests = (read(self.cas, name, self.now) for name in self.cas.generations)
        return {ca.id for manifest in manifests for ca in manifest.lost_key_generations}

    def list_entries(self, anchor: TrustAnchor) -> dict[str, str]:
        """Return the entries for all that the directory holds, with the lost keys of *anchor*."""
        used = (ca for ca in self.cas.all_generations() if ca.stage is not RotationStage.RETIRED)
        lost = {f"lost {ca.id}": f"the loss of the key of {ca.id}" for ca in used}
        return (
            trust_anchor.list_required_entries(self.cas, self.now)
            | trust_anchor.list_output_entries(self.cas.folder)
            | {entry: text for entry, text in lost.items() if entry in anchor.entries}
        )

    def add_entries(self, entries: trust_anchor.Entries) -> None:
        """Add entries that the anchor lacks.

        Does nothing in data formats 1 to 4: only the hosts can show that no manifest was deleted.
        """
        anchor = self.read_anchor() if entries else None
        if anchor.describe_unlisted(entries) if anchor else entries and self.count_manifests():
            self.update_anchor(entries)

    def update_anchor(
        self, added: Iterable[str] = (), proven: TrustAnchor | None = None
    ) -> TrustAnchor:
        """Add entries, and drop those whose files are gone. Converts a directory without an anchor.

        :param proven: the result of `authenticate`, if the caller accepts what it leaves unproven.
        """
        with self.lock():
            anchor = self.read_anchor() or proven or self.authenticate()
            if anchor.unproven and not proven:
                raise TrustError(
                    f"{self.cas.folder} has no trust anchor, and nothing proves "
                    f"{abbreviate([*anchor.unproven])}: {HOW_TO_CONVERT}, or `{SIGN}`"
                )
            entries = anchor.entries.intersection(self.list_entries(anchor)).union(added)
            self.write_anchor(entries)
        return replace(anchor, entries=entries)

    def write_anchor(self, entries: Iterable[str]) -> None:
        """Write the anchor, then remove what it replaces. The directory must be locked."""
        folder = self.cas.folder
        trust_anchor.write_anchor(self.anchor_path, entries)
        if not (folder / FORMAT_FILE).exists():
            issued_client_certs.move_absolute_paths_out_of_records(folder)
            atomic_write.write_atomically(folder / FORMAT_FILE, b"6\n", 0o644)
        for path in folder.glob("*.manifest*.json"):
            path.unlink()

    @contextmanager
    def lock(self) -> Iterator[None]:
        """Keep another command from dropping the entry that this one adds."""
        busy = TrustError(f"another command is changing {self.anchor_path}: run this again")
        try:
            with atomic_write.lock_folder(self.cas.folder, busy):
                yield
        except OSError as error:
            raise TrustError(
                f"{error.filename or self.anchor_path}: {error.strerror}: check permissions, free "
                "space and tls_trust_dir, then run the same command again to finish"
            ) from None


def _is_in_git_history(anchor: Path) -> bool:
    """Whether the anchor was ever committed, which restoring an old CA directory cannot hide."""
    with suppress(git.GitError):  # the hosts' markers show it too
        return bool(_find_newest_commit_with(anchor))
    return False


def _find_newest_commit_with(anchor: Path) -> str:
    """Return the last commit that changed the anchor and did not remove it; empty if none did."""
    if not (root := git.find_work_tree(anchor)):
        return ""
    ask, folder = partial(git.run_git, root, "--literal-pathspecs"), anchor.resolve()
    options = ("--full-history", "--date-order", "--ignore-missing")  # HEAD may have no commit
    commits = ask("rev-list", *options, "HEAD", "--", folder).decode().split()
    return next(
        (commit for commit in commits if ask("ls-tree", commit, folder / trust_anchor.MAIN_FILE)),
        "",
    )
