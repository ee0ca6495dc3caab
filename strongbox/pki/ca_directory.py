"""Authenticates the CA directory with its trust anchor, and keeps the anchor up to date."""

from __future__ import annotations

import datetime
import os
import shlex
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from strongbox.operator_io import atomic_write, git
from strongbox.operator_io.links import refuse_links
from strongbox.pki import external_ca, issued_client_certs, private_keys, trust_anchor
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import (
    CHAINS_FOLDER,
    CaKeyring,
    CertificateAuthority,
    ClusterCas,
    RotationStage,
    load_cluster_cas,
)
from strongbox.pki.settings import TlsSettings
from strongbox.pki.trust_anchor import RESTORE, SIGN, TrustAnchor, TrustError

#: A file in the CA directory, which shows that it has had an anchor.
FORMAT_FILE = "format"


class UnconvertedDirectoryError(TrustError):
    """The CA directory has no trust anchor, and nothing on this machine shows that it had one."""


@dataclass(frozen=True)
class CaDirectory:
    """A cluster's CA directory. Authenticating it opens no key."""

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

    def authenticate(self, names: Collection[CaName] = tuple(CaName)) -> TrustAnchor:
        """Return the trust anchor.

        :raises TrustError: if there is none, or it does not cover the named CAs' files.
        """
        # Files would be written and deleted wherever a link leads.
        for subfolder in (CHAINS_FOLDER, external_ca.FOLDER, issued_client_certs.FOLDER):
            refuse_links(self.cas.folder, self.cas.folder / subfolder, TrustError)
        anchor = self._require_anchor()
        for name in self.cas.generations.keys() & names:
            reject_inconsistent_ca_stages(self.cas, name)
        anchor.require_listed(trust_anchor.list_required_entries(self.cas, self.now, names))
        return anchor

    def _require_anchor(self) -> TrustAnchor:
        if anchor := trust_anchor.read_anchor(self.anchor_path):
            return anchor
        if self.has_had_anchor() or _is_in_git_history(self.anchor_path):
            raise self.make_missing_anchor_error()
        raise UnconvertedDirectoryError(
            f"{self.cas.folder} has no trust anchor, as an earlier release wrote it: run `git "
            f"pull`, or convert it with `{SIGN}` and commit the result"
        )

    def has_had_anchor(self) -> bool:
        """Return whether the directory's own files show that it has had an anchor."""
        has_chain = any(ca.chains for ca in self.cas.all_generations())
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

    def list_lost_key_ids(self) -> set[str]:
        entries = self._require_anchor().entries
        return {entry.removeprefix("lost ") for entry in entries if entry.startswith("lost ")}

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
        """Add entries that the anchor lacks."""
        if entries and self.authenticate().describe_unlisted(entries):
            self.update_anchor(entries)

    def update_anchor(self, added: Iterable[str] = ()) -> TrustAnchor:
        """Add entries, and drop those whose files are gone."""
        with self.lock():
            anchor = self.authenticate()
            entries = anchor.entries.intersection(self.list_entries(anchor)).union(added)
            self.write_anchor(entries)
        return replace(anchor, entries=entries)

    def write_anchor(self, entries: Iterable[str]) -> None:
        """Make the anchor list exactly these entries. The directory must be locked."""
        trust_anchor.write_anchor(self.anchor_path, entries)
        if not (self.cas.folder / FORMAT_FILE).exists():
            atomic_write.write_atomically(self.cas.folder / FORMAT_FILE, b"6\n", 0o644)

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


def reject_inconsistent_ca_stages(cas: ClusterCas, name: CaName) -> None:
    """Raise TrustError if a CA's generations have keys or stages that no rotation can
    produce.
    """
    issuing, newest = (
        cas.get_newest_at_rotation_stage(name, RotationStage.ISSUING),
        cas.generations[name][-1],
    )
    by_key: dict[str, CertificateAuthority] = {}
    for ca in cas.generations[name]:
        first = by_key.setdefault(private_keys.spki_sha256(ca.certificate), ca)
        if first is not ca:
            raise TrustError(
                f"{ca.path} has the same key as {first.path.name}, which no CA rotation "
                f"produces: {RESTORE}"
            )
        if ca.stage in (RotationStage.ANNOUNCED, RotationStage.OFFERED) and ca is not newest:
            raise TrustError(
                f"{ca.path} is marked as the next CA but is older than {newest.path.name}, "
                f"which no CA rotation produces: {RESTORE}"
            )
        if ca.stage is RotationStage.RETIRED and ca.generation > issuing.generation:
            raise TrustError(
                f"{ca.path} is newer than the issuing CA {issuing.path.name} but is marked as "
                f"retired, which no CA rotation produces: {RESTORE}"
            )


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
