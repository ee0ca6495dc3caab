"""Creates CAs and new CA generations, and advances them through the stages of a rotation.

No key or certificate is ever overwritten, as it may be the only copy.
"""

from __future__ import annotations

import datetime
import os
import re
import secrets
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pyrage
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from pyinfra import logger

from strongbox.operator_io import atomic_write
from strongbox.operator_io.confirmation import confirm_before_change
from strongbox.operator_io.progress import waiting_for
from strongbox.pki import private_keys, trust_anchor
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.ca_passphrase import Passphrase, require_strong_passphrase
from strongbox.pki.certificate_profiles import (
    CLOCK_SKEW,
    CaName,
    build_ca_subject,
    build_key_usage,
    make_certificate_builder,
)
from strongbox.pki.cluster_cas import (
    CHAINS_FOLDER,
    CaError,
    CaExistsError,
    CaKeyring,
    CaMissingError,
    CertificateAuthority,
    ClusterCas,
    RotationStage,
    cluster_ca_folder,
    decrypt_ca_key,
    find_ca_key_path,
    format_ca_key_binding_label,
    list_ca_certificate_files,
    load_cluster_cas,
)
from strongbox.pki.key_services import ca_key_creation, ca_key_reference
from strongbox.pki.private_keys import KeyType, PrivateKey


def create_initial_cas(
    ca_dir: str | Path,
    cluster: str,
    passphrase: Passphrase | CaKeyring,
    now: datetime.datetime,
    *,
    days: int = 3650,
    key_type: KeyType = KeyType.EC_P256,
    names: Collection[CaName] = tuple(CaName),
    confirm_replacement: Callable[[list[CaName]], None] = lambda _: None,
) -> ClusterCas:
    """Create the first generation of each CA in *names* that has none. Never overwrites a file.

    Running it again with the same passphrase finishes an interrupted run.

    :param confirm_replacement: called before any change with the CAs that have existed and whose
        certificates are missing, if any. It raises to refuse.
    :raises CaExistsError: if all the CAs exist.
    :raises WrongPassphraseError: if the passphrase does not decrypt the existing keys.
    """
    # 1. Find the CAs to create, and check that the existing ones are whole.
    folder = cluster_ca_folder(ca_dir, cluster)
    rotated_cas = _list_rotated_cas(folder)
    paths = {name: folder / f"{name}-g1.crt" for name in names if name not in rotated_cas}
    key_paths = {name: find_ca_key_path(folder, name, 1) for name in paths}
    if all(path.exists() and key_paths[name].exists() for name, path in paths.items()):
        raise CaExistsError(
            f"the CAs already exist in {folder}; they are never overwritten: to replace them, run "
            "`strongbox run rotate-certs --rotate ca`"
        )
    keyring = _as_keyring(passphrase)
    if not keyring.service:
        require_strong_passphrase(keyring.get_passphrase())
    for name, key_path in key_paths.items():
        if paths[name].exists() and not key_path.exists():
            raise CaMissingError(f"{key_path} is missing: restore it from a backup")
        _require_shared_passphrase(key_path, keyring)
    _require_shared_passphrase_of_rotated_cas(folder, rotated_cas, keyring)

    def load_directory() -> CaDirectory:
        return CaDirectory(load_cluster_cas(ca_dir, cluster, partial=True), keyring, now)

    # 2. An anchor that remains from lost CAs is replaced, but a key that it has retired stays so.
    old_anchor = trust_anchor.read_anchor(load_directory().anchor_path)
    old_entries = old_anchor.entries if old_anchor else ()
    _refuse_keys_of_replaced_cas(key_paths, old_entries)

    def record(created: CertificateAuthority) -> None:
        _add_ca_to_anchor(created, load_directory(), had_anchor=old_anchor is not None)

    # 3. Create the missing CAs.
    with _lock_creation(folder):
        _check_missing_cas(folder, paths, old_anchor, confirm_replacement)
        if load_directory().cas.generations:
            load_directory().update_anchor()  # only now, as it drops the entries of missing files
        for name, path in paths.items():
            if not path.exists():
                _create_ca_generation(
                    folder,
                    cluster,
                    name,
                    generation=1,
                    stage=RotationStage.ISSUING,
                    keyring=keyring,
                    now=now,
                    days=days,
                    key_type=key_type,
                    record=record,
                    reusable=old_entries,
                )
    return load_cluster_cas(ca_dir, cluster)


def _list_rotated_cas(folder: Path) -> set[CaName]:
    """Return the CAs that have more than an issuing first generation."""
    return {
        name
        for name, generation, stage, _ in list_ca_certificate_files(folder)
        if generation > 1 or stage is not RotationStage.ISSUING
    }


def _require_shared_passphrase(key_path: Path, keyring: CaKeyring) -> None:
    """Raise unless the passphrase decrypts an existing key file: all CA keys share one."""
    if not keyring.service and key_path.suffix == ".age" and key_path.exists():
        decrypt_ca_key(key_path, keyring.get_passphrase())


def _require_shared_passphrase_of_rotated_cas(
    folder: Path, rotated_cas: Collection[CaName], keyring: CaKeyring
) -> None:
    for name, generation, stage, _ in list_ca_certificate_files(folder):
        if name in rotated_cas and stage is not RotationStage.RETIRED:
            _require_shared_passphrase(find_ca_key_path(folder, name, generation), keyring)


def _refuse_keys_of_replaced_cas(
    key_paths: Mapping[CaName, Path], anchor_entries: Collection[str]
) -> None:
    """Refuse a leftover first key of a CA whose later generation is in the trust anchor."""
    for entry in anchor_entries:
        for name, key_path in key_paths.items():
            if re.match(rf"ca {name}-g(?!1 )", entry) and os.path.lexists(key_path):
                raise CaError(f"{key_path} is the key of a replaced CA: {trust_anchor.RESTORE}")


def _check_missing_cas(
    folder: Path,
    paths: Mapping[CaName, Path],
    anchor: trust_anchor.TrustAnchor | None,
    confirm_replacement: Callable[[list[CaName]], None],
) -> None:
    """Refuse the chain of a missing CA, and ask before replacing one that has existed."""
    missing = [name for name, path in paths.items() if not path.exists()]
    for name in missing:
        _refuse_orphaned_chain(folder, name, 1)
    replaced = [name for name in missing if _has_existed(name, folder, anchor)]
    if replaced:
        confirm_replacement(replaced)


def _add_ca_to_anchor(
    created: CertificateAuthority, directory: CaDirectory, *, had_anchor: bool
) -> None:
    """Add a new CA to the trust anchor. The directory's first CA begins a new anchor."""
    entries = trust_anchor.make_ca_entries(created)
    if directory.cas.generations:
        directory.update_anchor(entries)
        return
    with directory.lock():
        if not had_anchor:
            trust_anchor.create_scram_salt(directory.anchor_path)
        directory.write_anchor(entries)


def _has_existed(name: CaName, folder: Path, anchor: trust_anchor.TrustAnchor | None) -> bool:
    """Return whether a CA without a certificate has had one."""
    if anchor:
        return any(entry.startswith(f"ca {name}-g") for entry in anchor.entries)
    # Without an anchor, the other CAs show it. Only ZooKeeper's may be added later.
    is_expected = name is not CaName.ZOOKEEPER or any(folder.glob(f"{name}[-.]*"))
    return is_expected and any(list_ca_certificate_files(folder))


def _refuse_orphaned_chain(folder: Path, name: CaName, generation: int) -> None:
    if orphan := next((folder / CHAINS_FOLDER).glob(f"{name}-g{generation}.*.crt"), None):
        raise CaError(
            f"{orphan} is the chain of a CA that is gone: restore that CA from Git, or delete its "
            "chains to create another"
        )


@contextmanager
def _lock_creation(folder: Path) -> Iterator[None]:
    """Keep a second `ca init` from setting aside the key that this one is about to certify."""
    busy = CaError(f"another command is creating CAs in {folder.parent}: run this again afterwards")
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with atomic_write.lock_folder(folder.parent, busy):  # the anchor's lock is on the folder
            yield
    except OSError as error:
        raise _make_write_error(error, folder) from None


def _make_write_error(error: OSError, folder: Path) -> CaError:
    return CaError(
        f"{error.filename or folder}: {error.strerror}: check permissions and free space in the CA "
        "directory, then run the same command again to finish"
    )


def create_next_ca_generation(
    cas: ClusterCas,
    name: CaName,
    passphrase: Passphrase | CaKeyring,
    now: datetime.datetime,
    *,
    days: int = 3650,
    key_type: KeyType = KeyType.EC_P256,
    lost: Collection[str] = (),
) -> CertificateAuthority:
    """Create the key and certificate that will replace a CA's current ones, or return them if they
    are already pending.

    This new CA generation starts at the first rotation stage, ANNOUNCED, and issues nothing yet.

    :param lost: IDs of CA generations whose private keys are lost.
    """
    folder, cluster, keyring = cas.folder, cas.cluster, _as_keyring(passphrase)
    successor = cas.get_pending_successor(name)
    issuing = cas.get_newest_at_rotation_stage(name, RotationStage.ISSUING)
    if successor and successor.id in lost:
        # Hosts may trust it already, so it is replaced like the generation before it.
        issuing, successor = successor, None
    if successor and issuing.id not in lost:
        return successor
    lost_cas = [item for item in cas.generations[name] if item.id in lost]
    losses = [f"lost {item.id}" for item in lost_cas]
    if issuing not in lost_cas:
        keyring.get_private_key(issuing)  # all keys must share one passphrase
    directory = CaDirectory(cas, keyring, now)
    directory.authenticate()

    def record(made: CertificateAuthority) -> None:
        directory.update_anchor([*trust_anchor.make_ca_entries(made), *losses])
        # Advance only now, so that the previous generation keeps issuing if no new key can be
        # created.
        if issuing.stage is not RotationStage.ISSUING:
            set_rotation_stage(issuing, RotationStage.ISSUING)

    if not successor:
        if not keyring.service and (issuing.reference or issuing in lost_cas):
            _check_passphrase(cas, keyring, lost)
        number = cas.generations[name][-1].generation + 1
        successor = _create_ca_generation(
            folder,
            cluster,
            name,
            number,
            RotationStage.ANNOUNCED,
            keyring,
            now,
            days,
            key_type,
            record,
        )
    else:
        record(successor)
    return successor


def _as_keyring(given: Passphrase | CaKeyring) -> CaKeyring:
    return given if isinstance(given, CaKeyring) else CaKeyring(lambda: given)


def _check_passphrase(cas: ClusterCas, keyring: CaKeyring, lost: Collection[str]) -> None:
    """Require a strong passphrase that decrypts every CA key file in use.

    All keys must share one passphrase: a second one would go unnoticed until a key is needed.
    """
    require_strong_passphrase(keyring.get_passphrase())
    for item in cas.all_generations():
        if not item.reference and item.stage is not RotationStage.RETIRED and item.id not in lost:
            keyring.get_private_key(item)


def set_rotation_stage(ca: CertificateAuthority, stage: RotationStage) -> CertificateAuthority:
    """Record a CA generation's new rotation stage by atomically renaming its certificate file."""
    confirm_before_change()
    after = replace(ca, stage=stage)
    try:
        ca.path.rename(after.path)
        atomic_write.sync_folder(ca.path.parent)
    except OSError as error:
        raise CaError(
            f"{ca.path}: {error.strerror}: the CA rotation cannot rename this file; make "
            "the CA directory writable, then run again"
        ) from None
    return after


def _create_ca_generation(
    folder: Path,
    cluster: str,
    name: CaName,
    generation: int,
    stage: RotationStage,
    keyring: CaKeyring,
    now: datetime.datetime,
    days: int,
    key_type: KeyType,
    record: Callable[[CertificateAuthority], None],
    reusable: Collection[str] = (),
) -> CertificateAuthority:
    """Create the key, trust anchor entries and certificate of a CA generation.

    The certificate is written last, so it never exists without the other two.

    :param reusable: trust anchor entries. A leftover key in a key service is reused only if they
        list it: whoever could use the service may have planted it, and signed certificates with it.
    """
    key_path, key_reference = find_ca_key_path(folder, name, generation), None
    _refuse_orphaned_chain(folder, name, generation)
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        if key_path.suffix == ".json":
            leftover = ca_key_reference.read_key_reference(key_path, cluster)
            is_listed = trust_anchor.format_key_entry(f"{name}-g{generation}", leftover) in reusable
            if not (is_listed and keyring.service and leftover.kind == keyring.service.kind):
                ca_key_creation.abandon_uncertified_ca_key(key_path, cluster, keyring.services)
                key_path = find_ca_key_path(folder, name, generation)
        if keyring.service:
            key_path = key_path.with_suffix(".json")
            key_reference, key = ca_key_creation.create_ca_key_in_service(
                key_path, cluster, keyring.service, key_type
            )
        else:
            label = format_ca_key_binding_label(cluster, name, generation)
            key = _create_encrypted_ca_key_file(key_path, label, keyring.get_passphrase(), key_type)
        certificate = build_ca_certificate(cluster, name, generation, key, days, now)
        ca = CertificateAuthority(name, generation, certificate, key_path, stage, key_reference)
        record(ca)
        atomic_write.create_atomically(ca.path, certificate.public_bytes(Encoding.PEM), 0o644)
    except FileExistsError as error:
        raise CaError(
            f"{error.filename2 or error.filename} appeared meanwhile: another command is creating "
            "CAs; check its result first, with `strongbox ca show -i INVENTORY`"
        ) from None
    except OSError as error:
        raise _make_write_error(error, folder) from None
    return ca


def _create_encrypted_ca_key_file(
    path: Path, label: str, passphrase: Passphrase, key_type: KeyType
) -> PrivateKey:
    """Generate a CA key and store it encrypted.

    A key file without a certificate is set aside, never reused: a killed command leaves one, but so
    can anyone who has learned the passphrase.
    """
    if os.path.lexists(path):
        unused = path.rename(f"{path}.unused-{secrets.token_hex(4)}")
        logger.warning(
            f"{path} had no certificate, so it is set aside as {unused.name}, and a new key is "
            "generated. Unless an interrupted command left it, find out who changed the CA "
            "directory, and restore it and the trust anchor from the same commit"
        )
    key = private_keys.generate_private_key(key_type)
    labelled = f"{label}\n".encode() + private_keys.private_key_to_pem(key)
    with waiting_for("a CA key to be encrypted"):
        encrypted = pyrage.passphrase.encrypt(labelled, passphrase.reveal(), armored=True)
    atomic_write.create_atomically(path, encrypted, 0o600)
    return key


def build_ca_certificate(
    cluster: str,
    name: CaName,
    generation: int,
    key: PrivateKey,
    days: int,
    now: datetime.datetime,
) -> x509.Certificate:
    """Build a self-signed CA certificate that is valid for *days* and can sign only leaf
    certificates.
    """
    own_name = build_ca_subject(cluster, name, generation)
    start = now.replace(microsecond=0)
    extensions = [
        x509.BasicConstraints(ca=True, path_length=0),
        build_key_usage(None),
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
    ]
    end = start + datetime.timedelta(days=days)
    builder = make_certificate_builder(own_name, key, start - CLOCK_SKEW, end, extensions)
    return builder.issuer_name(own_name).sign(key, hashes.SHA256())
