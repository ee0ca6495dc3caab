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
    passphrase: Passphrase,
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
    require_strong(passphrase)
    # One passphrase for all, so what is there must open with it before anything is added; and no
    # certificate may have lost its key.
    for name, key_path in key_paths.items():
        if paths[name].exists() or key_path.exists():
            open_key(key_path, passphrase)
    for name, number, stage, _ in certificate_files(folder):
        rotated = key_path_of(folder, name, number)
        if name in later and stage is not Stage.RETIRED and rotated.exists():
            open_key(rotated, passphrase)

    def sign(made: Authority, key: PrivateKey) -> None:
        manifest.write(folder, cluster, made.name, manifest.generation_entries(made), [key])

    for name, path in paths.items():
        if not path.exists():
            _make(folder, cluster, name, 1, Stage.ISSUING, passphrase, now, days, key_type, sign)
    return load(authority_dir, cluster)


def announce(
    authorities: Authorities,
    name: AuthorityName,
    passphrase: Passphrase,
    now: datetime.datetime,
    *,
    days: int = 3650,
    key_type: KeyType = KeyType.EC_P256,
) -> Authority:
    """Makes the generation that is to replace the present one, or returns the one that is there.

    The present generation signs the new one in the manifest, also if it has expired.
    """
    if successor := authorities.successor(name):
        return successor
    folder, cluster = authorities.folder, authorities.cluster
    keyring = Keyring(lambda: passphrase)
    # One passphrase for all: a second one would be found out only when it is needed.
    keyring.key(authorities.newest(name, Stage.ISSUING))
    manifest.load(authorities, name, now).prove(keyring)
    number = authorities.generations[name][-1].generation + 1

    def sign(made: Authority, key: PrivateKey) -> None:
        manifest.update(authorities, name, keyring, now, manifest.generation_entries(made), key)

    return _make(
        folder, cluster, name, number, Stage.ANNOUNCED, passphrase, now, days, key_type, sign
    )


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
    passphrase: Passphrase,
    now: datetime.datetime,
    days: int,
    key_type: KeyType,
    sign: Callable[[Authority, PrivateKey], None],
) -> Authority:
    """The certificate is written last, so it always has its key and its entry in the manifest."""
    key_path = key_path_of(folder, name, generation)
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        key = _new_key(
            key_path, key_label(cluster, name, generation), generation, passphrase, key_type
        )
        certificate = self_signed(cluster, name, generation, key, days, now)
        made = Authority(name, generation, certificate, key_path, stage)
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
