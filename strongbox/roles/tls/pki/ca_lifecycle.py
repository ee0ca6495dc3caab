"""Creates CAs and new CA generations, and advances them through the stages of a rotation.

No key or certificate is ever overwritten, as it may be the only copy.
"""

from __future__ import annotations

import datetime
import secrets
from collections.abc import Callable, Collection
from dataclasses import replace
from pathlib import Path

import pyrage
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.operator_io import atomic_write
from strongbox.operator_io.confirmation import before_change
from strongbox.roles.tls.key_services import creation, reference
from strongbox.roles.tls.pki import keys, manifest
from strongbox.roles.tls.pki.authority import (
    AlreadyThere,
    Authorities,
    Authority,
    AuthorityError,
    AuthorityMissing,
    Keyring,
    Stage,
    certificate_files,
    folder_of,
    key_label,
    key_path_of,
    load,
    open_key,
    open_labelled,
)
from strongbox.roles.tls.pki.keys import KeyType, PrivateKey
from strongbox.roles.tls.pki.passphrase import Passphrase, require_strong
from strongbox.roles.tls.pki.profiles import (
    CLOCK_SKEW,
    AuthorityName,
    authority_subject,
    certificate,
    key_usage,
)


def create(
    authority_dir: str | Path,
    cluster: str,
    passphrase: Passphrase | Keyring,
    now: datetime.datetime,
    *,
    days: int = 3650,
    key_type: KeyType = KeyType.EC_P256,
    names: Collection[AuthorityName] = tuple(AuthorityName),
) -> Authorities:
    """Create the first generation of each CA in *names* that has none. Never overwrites a file.

    Running it again with the same passphrase finishes an interrupted run.

    :raises AlreadyThere: if all the CAs exist.
    :raises WrongPassphrase: if the passphrase does not decrypt the existing keys.
    """
    folder = folder_of(authority_dir, cluster)
    rotated_cas = {name for name, number, stage, _ in certificate_files(folder)
             if number > 1 or stage is not Stage.ISSUING}  # fmt: skip
    paths = {name: folder / f"{name}-g1.crt" for name in names if name not in rotated_cas}
    key_paths = {name: key_path_of(folder, name, 1) for name in paths}
    if all(path.exists() and key_paths[name].exists() for name, path in paths.items()):
        raise AlreadyThere(
            f"the CAs already exist in {folder}; they are never overwritten: to replace them, run "
            "pyinfra INVENTORY deploys/rotate_certs.py --data rotate=ca"
        )
    keyring = _keyring(passphrase)
    if not keyring.service:
        require_strong(keyring.passphrase())
    # All CA keys share one passphrase, so it must decrypt the existing keys before another is
    # added. Every existing certificate must also have its key.
    for name, key_path in key_paths.items():
        if paths[name].exists() and not key_path.exists():
            raise AuthorityMissing(f"{key_path} is missing: restore it from a backup")
        if not keyring.service and key_path.suffix == ".age" and key_path.exists():
            open_key(key_path, keyring.passphrase())
    for name, number, stage, _ in certificate_files(folder):
        rotated_key = key_path_of(folder, name, number)
        is_file = not keyring.service and rotated_key.suffix == ".age" and rotated_key.exists()
        if name in rotated_cas and stage is not Stage.RETIRED and is_file:
            open_key(rotated_key, keyring.passphrase())

    def sign_manifest(made: Authority, key: PrivateKey) -> None:
        manifest.write(folder, cluster, made.name, manifest.generation_entries(made), [key])

    for name, path in paths.items():
        if not path.exists():
            _make(
                folder, cluster, name, 1, Stage.ISSUING, keyring, now, days, key_type, sign_manifest
            )
    return load(authority_dir, cluster)


def announce(
    authorities: Authorities,
    name: AuthorityName,
    passphrase: Passphrase | Keyring,
    now: datetime.datetime,
    *,
    days: int = 3650,
    key_type: KeyType = KeyType.EC_P256,
    lost: Collection[str] = (),
    anchors: Collection[x509.Certificate] = (),
) -> Authority:
    """Create a CA's next generation at the ANNOUNCED stage, or return the pending one if it exists.

    The current generation signs the new one in the manifest, even if it has expired.

    :param lost: IDs of generations whose keys are lost, and which therefore do not sign.
    :param anchors: the CAs that hosts trust, which authenticate the directory in place of a lost
        key.
    """
    folder, cluster, keyring = authorities.folder, authorities.cluster, _keyring(passphrase)
    successor = authorities.successor(name)
    issuing = authorities.newest(name, Stage.ISSUING)
    if successor and successor.id in lost:
        # Hosts may trust it already, so it is replaced like the generation before it.
        issuing, successor = successor, None
    if successor and issuing.id not in lost:
        return successor
    lost_cas = [item for item in authorities.generations[name] if item.id in lost]
    ca_manifest = manifest.load(authorities, name, now)
    if issuing in lost_cas:
        ca_manifest.prove(keyring, anchors)
    else:
        keyring.key(issuing)
        ca_manifest.prove(keyring)

    def sign_manifest(made: Authority, key: PrivateKey) -> None:
        entries = manifest.generation_entries(made)
        if issuing in lost_cas:
            manifest.record_loss(ca_manifest, lost_cas, entries, key)
            # Advance only now, so that the previous generation keeps issuing if no new key can be
            # created.
            if issuing.stage is not Stage.ISSUING:
                advance(issuing, Stage.ISSUING)
        else:
            manifest.update(authorities, name, keyring, now, entries, key)

    if not successor:
        if not keyring.service and (issuing.reference or issuing in lost_cas):
            _check_passphrase(authorities, keyring, lost)
        number = authorities.generations[name][-1].generation + 1
        successor = _make(
            folder,
            cluster,
            name,
            number,
            Stage.ANNOUNCED,
            keyring,
            now,
            days,
            key_type,
            sign_manifest,
        )
    elif issuing not in ca_manifest.lost:
        sign_manifest(successor, keyring.key(successor))
    manifest.previous_path_of(folder, name).unlink(missing_ok=True)
    return successor


def _keyring(given: Passphrase | Keyring) -> Keyring:
    return given if isinstance(given, Keyring) else Keyring(lambda: given)


def _check_passphrase(authorities: Authorities, keyring: Keyring, lost: Collection[str]) -> None:
    """Require a strong passphrase that decrypts every CA key file in use.

    All keys must share one passphrase: a second one would go unnoticed until a key is needed.
    """
    require_strong(keyring.passphrase())
    for item in authorities.all():
        if not item.reference and item.stage is not Stage.RETIRED and item.id not in lost:
            keyring.key(item)


def advance(authority: Authority, stage: Stage) -> Authority:
    """Record a CA generation's new rotation stage by atomically renaming its certificate file."""
    before_change()
    after = replace(authority, stage=stage)
    try:
        authority.path.rename(after.path)
        atomic_write.sync_folder(authority.path.parent)
    except OSError as error:
        raise AuthorityError(
            f"{authority.path}: {error.strerror}: the CA rotation cannot rename this file; make "
            "the CA directory writable, then run again"
        ) from None
    return after


def _make(
    folder: Path,
    cluster: str,
    name: AuthorityName,
    generation: int,
    stage: Stage,
    keyring: Keyring,
    now: datetime.datetime,
    days: int,
    key_type: KeyType,
    sign: Callable[[Authority, PrivateKey], None],
) -> Authority:
    """Create the key, manifest entry and certificate of a CA generation.

    The certificate is written last, so it never exists without the other two.
    """
    key_path, key_reference = key_path_of(folder, name, generation), None
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        # As in `_new_key`, only `ca init` reuses a key left by a killed command.
        if key_path.suffix == ".json":
            kind = keyring.service.kind if keyring.service else ""
            if generation > 1 or reference.read(key_path, cluster).kind != kind:
                creation.set_aside(key_path, cluster, keyring.services)
                key_path = key_path_of(folder, name, generation)
        if keyring.service:
            key_path = key_path.with_suffix(".json")
            key_reference, key = creation.create_key(key_path, cluster, keyring.service, key_type)
        else:
            label = key_label(cluster, name, generation)
            key = _new_key(key_path, label, generation, keyring.passphrase(), key_type)
        certificate = self_signed(cluster, name, generation, key, days, now)
        ca = Authority(name, generation, certificate, key_path, stage, key_reference)
        sign(ca, key)
        atomic_write.write_new(ca.path, certificate.public_bytes(Encoding.PEM), 0o644)
    except FileExistsError as error:
        raise AuthorityError(
            f"{error.filename2 or error.filename} appeared meanwhile: another command is creating "
            "CAs; check its result first, with `strongbox ca show -i INVENTORY`"
        ) from None
    except OSError as error:
        raise AuthorityError(
            f"{error.filename or folder}: {error.strerror}: check permissions and free space in "
            "the CA directory, then run the same command again to finish"
        ) from None
    return ca


def _new_key(
    path: Path, label: str, generation: int, passphrase: Passphrase, key_type: KeyType
) -> PrivateKey:
    """Generate a CA key and store it encrypted, or reuse the one left by a killed `ca init`.

    Any other key without a certificate is set aside: it may have been planted by someone who knows
    the passphrase, and who is the reason for the rotation.
    """
    if path.exists():
        if generation == 1 and (existing := open_labelled(path, passphrase))[1] == label:
            return existing[0]
        path.rename(f"{path}.unused-{secrets.token_hex(4)}")
    key = keys.generate(key_type)
    labelled = f"{label}\n".encode() + keys.to_pem(key)
    encrypted = pyrage.passphrase.encrypt(labelled, passphrase.reveal(), armored=True)
    atomic_write.write_new(path, encrypted, 0o600)
    return key


def self_signed(
    cluster: str,
    name: AuthorityName,
    generation: int,
    key: PrivateKey,
    days: int,
    now: datetime.datetime,
) -> x509.Certificate:
    """Build a self-signed CA certificate that is valid for *days* and can sign only leaf
    certificates.
    """
    own_name = authority_subject(cluster, name, generation)
    start = now.replace(microsecond=0)
    extensions = [
        x509.BasicConstraints(ca=True, path_length=0),
        key_usage(None),
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
    ]
    end = start + datetime.timedelta(days=days)
    builder = certificate(own_name, key, start - CLOCK_SKEW, end, extensions)
    return builder.issuer_name(own_name).sign(key, hashes.SHA256())
