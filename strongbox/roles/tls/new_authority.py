"""Makes authorities, and takes them from one stage to the next.

Nothing here overwrites a key or certificate: what is there is somebody's only copy.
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

from strongbox.roles.common import files
from strongbox.roles.common.confirmation import before_change
from strongbox.roles.tls import keys, manifest
from strongbox.roles.tls.authority import (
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
from strongbox.roles.tls.key_services import creation, reference
from strongbox.roles.tls.keys import KeyType, PrivateKey
from strongbox.roles.tls.leaf import (
    CLOCK_SKEW,
    AuthorityName,
    authority_subject,
    certificate,
    key_usage,
)
from strongbox.roles.tls.passphrase import Passphrase, require_strong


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
    """Makes the first generation of those of *names* that have none; never overwrites.

    A run that was killed is finished by the next one with the same passphrase.

    :raises AlreadyThere: when all are complete.
    :raises WrongPassphrase: when keys are there already and the passphrase does not open them.
    """
    folder = folder_of(authority_dir, cluster)
    later = {name for name, number, stage, _ in certificate_files(folder)
             if number > 1 or stage is not Stage.ISSUING}  # fmt: skip
    paths = {name: folder / f"{name}-g1.crt" for name in names if name not in later}
    key_paths = {name: key_path_of(folder, name, 1) for name in paths}
    if all(path.exists() and key_paths[name].exists() for name, path in paths.items()):
        raise AlreadyThere(
            f"the CAs already exist in {folder}; they are never overwritten: to replace them, run "
            "pyinfra INVENTORY deploys/rotate_certs.py --data rotate=ca"
        )
    keyring = _keyring(passphrase)
    if not keyring.service:
        require_strong(keyring.passphrase())
    # One passphrase for all, so what is there must open with it before anything is added; and no
    # certificate may have lost its key.
    for name, key_path in key_paths.items():
        if paths[name].exists() and not key_path.exists():
            raise AuthorityMissing(f"{key_path} is missing: restore it from a backup")
        if not keyring.service and key_path.suffix == ".age" and key_path.exists():
            open_key(key_path, keyring.passphrase())
    for name, number, stage, _ in certificate_files(folder):
        rotated = key_path_of(folder, name, number)
        is_file = not keyring.service and rotated.suffix == ".age" and rotated.exists()
        if name in later and stage is not Stage.RETIRED and is_file:
            open_key(rotated, keyring.passphrase())

    def sign(made: Authority, key: PrivateKey) -> None:
        manifest.write(folder, cluster, made.name, manifest.generation_entries(made), [key])

    for name, path in paths.items():
        if not path.exists():
            _make(folder, cluster, name, 1, Stage.ISSUING, keyring, now, days, key_type, sign)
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
    """Makes the generation that is to replace the present one, or returns the one that is there.

    The present generation signs the new one in the manifest, also if it has expired.

    :param lost: IDs of generations whose keys are lost, and which therefore do not sign.
    :param anchors: the CAs that hosts trust, which prove the directory in place of a lost key.
    """
    folder, cluster, keyring = authorities.folder, authorities.cluster, _keyring(passphrase)
    successor = authorities.successor(name)
    issuing = authorities.newest(name, Stage.ISSUING)
    if successor and successor.id in lost:
        # Hosts may trust it already, so it is replaced like the generation before it.
        issuing, successor = successor, None
    if successor and issuing.id not in lost:
        return successor
    gone = [item for item in authorities.generations[name] if item.id in lost]
    found = manifest.load(authorities, name, now)
    if issuing in gone:
        found.prove(keyring, anchors)
    else:
        keyring.key(issuing)
        found.prove(keyring)

    def sign(made: Authority, key: PrivateKey) -> None:
        entries = manifest.generation_entries(made)
        if issuing in gone:
            manifest.record_loss(found, gone, entries, key)
            # Only now, so that the CA before it goes on issuing if no new key can be created.
            if issuing.stage is not Stage.ISSUING:
                advance(issuing, Stage.ISSUING)
        else:
            manifest.update(authorities, name, keyring, now, entries, key)

    if not successor:
        if not keyring.service and (issuing.reference or issuing in gone):
            _check_passphrase(authorities, keyring, lost)
        number = authorities.generations[name][-1].generation + 1
        successor = _make(
            folder, cluster, name, number, Stage.ANNOUNCED, keyring, now, days, key_type, sign
        )
    elif issuing not in found.lost:
        sign(successor, keyring.key(successor))
    manifest.previous_path_of(folder, name).unlink(missing_ok=True)
    return successor


def _keyring(given: Passphrase | Keyring) -> Keyring:
    return given if isinstance(given, Keyring) else Keyring(lambda: given)


def _check_passphrase(authorities: Authorities, keyring: Keyring, lost: Collection[str]) -> None:
    """One passphrase for all: a second one would be found out only when it is needed."""
    require_strong(keyring.passphrase())
    for item in authorities.all():
        if not item.reference and item.stage is not Stage.RETIRED and item.id not in lost:
            keyring.key(item)


def advance(authority: Authority, stage: Stage) -> Authority:
    """Writes down that a generation has reached a stage; one rename, so it is done or not."""
    before_change()
    after = replace(authority, stage=stage)
    try:
        authority.path.rename(after.path)
        files.sync_folder(authority.path.parent)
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
    """The certificate is written last, so it always has its key and its entry in the manifest."""
    key_path, held = key_path_of(folder, name, generation), None
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        # As in `_new_key`, only `ca init` takes the key that a killed command has left.
        if key_path.suffix == ".json":
            kind = keyring.service.kind if keyring.service else ""
            if generation > 1 or reference.read(key_path, cluster).kind != kind:
                creation.set_aside(key_path, cluster, keyring.services)
                key_path = key_path_of(folder, name, generation)
        if keyring.service:
            key_path = key_path.with_suffix(".json")
            held, key = creation.create_key(key_path, cluster, keyring.service, key_type)
        else:
            label = key_label(cluster, name, generation)
            key = _new_key(key_path, label, generation, keyring.passphrase(), key_type)
        certificate = self_signed(cluster, name, generation, key, days, now)
        made = Authority(name, generation, certificate, key_path, stage, held)
        sign(made, key)
        files.write_new(made.path, certificate.public_bytes(Encoding.PEM), 0o644)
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
    return made


def _new_key(
    path: Path, label: str, generation: int, passphrase: Passphrase, key_type: KeyType
) -> PrivateKey:
    """Generate and store a CA's key, or take the one that a killed `ca init` has left.

    Any other key without a certificate is set aside: it may come from someone who knows the
    passphrase, and who is the reason for the rotation.
    """
    if path.exists():
        if generation == 1 and (left := open_labelled(path, passphrase))[1] == label:
            return left[0]
        path.rename(f"{path}.unused-{secrets.token_hex(4)}")
    key = keys.generate(key_type)
    labelled = f"{label}\n".encode() + keys.to_pem(key)
    sealed = pyrage.passphrase.encrypt(labelled, passphrase.reveal(), armored=True)
    files.write_new(path, sealed, 0o600)
    return key


def self_signed(
    cluster: str,
    name: AuthorityName,
    generation: int,
    key: PrivateKey,
    days: int,
    now: datetime.datetime,
) -> x509.Certificate:
    """The certificate of a new authority: signs leaves only, for *days* from now."""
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
