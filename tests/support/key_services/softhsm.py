"""A real SoftHSM token in a temporary folder."""

import os
import shutil
import subprocess
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)
from pkcs11 import Attribute
from pkcs11.util import ec

from strongbox.pki.key_services.pkcs11 import _derive_object_id

LIBRARY = "/usr/lib/softhsm/libsofthsm2.so"
PIN = "a-pin-for-tests"


def secret_file(path, text):
    path.touch(0o600)
    path.write_text(text)
    return str(path)


def _configure(folder):
    (folder / "softhsm2.conf").write_text(f"directories.tokendir = {folder}/tokens\n")
    return str(folder / "softhsm2.conf")


@cache
def _initialize(labels):
    """Return a temporary folder with an empty token for each label, to be copied."""
    made = TemporaryDirectory(prefix="softhsm-")
    Path(made.name, "tokens").mkdir()
    variables = os.environ | {"SOFTHSM2_CONF": _configure(Path(made.name))}
    for label in labels:
        words = ["--init-token", "--free", "--label", label, "--pin", PIN, "--so-pin", "so-pin"]
        subprocess.run(["softhsm2-util", *words], env=variables, check=True, capture_output=True)
    return made


def new_token(folder, monkeypatch, others=()):
    """Return the value of tls_ca_key_service for an empty token.

    :param others: the labels of further tokens.
    """
    shutil.copytree(Path(_initialize(("kafka", *others)).name, "tokens"), folder / "tokens")
    monkeypatch.setenv("SOFTHSM2_CONF", _configure(folder))
    return {"pkcs11": LIBRARY, "token": "kafka", "pin_file": secret_file(folder / "pin", PIN)}


def destroy(token, name):
    """Destroy a private key and its public key, using the session of a logged-in `Token`."""
    for item in list(token._session.get_objects({Attribute.LABEL: name})):
        item.destroy()


def import_key(token, name, key, halves=("private", "public")):
    """Import an EC key under *name*, as anyone who has the PIN can."""
    private = key.private_bytes(Encoding.DER, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    public = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    templates = {
        "private": ec.decode_ec_private_key(private) | {Attribute.SIGN: True},
        "public": ec.decode_ec_public_key(public),
    }
    named = {Attribute.LABEL: name, Attribute.ID: _derive_object_id(name), Attribute.TOKEN: True}
    for half in halves:
        token._session.create_object(templates[half] | named)
