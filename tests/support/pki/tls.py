"""CAs, keystores and a fixed time for the TLS tests, without scrypt's slow key derivation."""

import base64
import datetime
import hashlib
import hmac
import secrets
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

import pyrage
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from strongbox.pki import ca_lifecycle, keystores, trust_anchor
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaKeyring, CertificateAuthority, ClusterCas
from strongbox.pki.keystores import StoreType
from strongbox.pki.private_keys import KeyType, generate_private_key

CLUSTER = "payments"
NOW = datetime.datetime(2030, 5, 1, 12, 0, tzinfo=datetime.UTC)
YEAR = datetime.timedelta(days=365)


def canary():
    """A secret that occurs nowhere else, so finding it anywhere proves a leak."""
    return f"canary-{secrets.token_hex(12)}"


@cache
def rsa_key():
    """One RSA key for all tests, as generating one is slow."""
    return generate_private_key(KeyType.RSA_3072)


def make_key(key_type):
    """Return a new EC key, or the shared RSA key."""
    return rsa_key() if key_type is KeyType.RSA_3072 else generate_private_key(key_type)


def make_authority(name, generation=1, days=3650, now=NOW, key_type=KeyType.EC_P256):
    key = make_key(key_type)
    certificate = ca_lifecycle.build_ca_certificate(CLUSTER, name, generation, key, days, now)
    path = Path(f"{name}-g{generation}.key.age")
    return CertificateAuthority(name, generation, certificate, path), key


class OpenKeyring(CaKeyring):
    """A keyring whose CA keys are already decrypted."""

    def __init__(self, opened):
        super().__init__(lambda: Passphrase("never read"))
        self._keys.update(opened)


def make_cluster(now=NOW):
    made = {name: make_authority(name, now=now) for name in CaName}
    authorities = ClusterCas(
        CLUSTER, Path("ca"), {name: (item,) for name, (item, _) in made.items()}
    )
    return authorities, OpenKeyring({item.key_path: key for item, key in made.values()})


def with_anchor(cas, folder):
    """Return the CAs as if they were in that folder, which gets their trust anchor."""
    folder.mkdir(parents=True, exist_ok=True)
    moved = replace(cas, folder=folder)
    entries = trust_anchor.list_required_entries(moved, NOW)
    trust_anchor.write_anchor(trust_anchor.locate_anchor(folder, None), entries)
    return moved


def pem(*certificates):
    return keystores.encode_pem_certificates(certificates)


@dataclass(frozen=True)
class Stores:
    """The contents of a host's keystore and truststore. ``password`` is empty for PEM."""

    store_type: StoreType
    keystore: bytes
    truststore: bytes
    password: str = ""


def build(store_type, made, trusted):
    if store_type is StoreType.PEM:
        return Stores(
            store_type,
            keystores.encode_pem_keystore(made),
            keystores.encode_pem_certificates(trusted),
        )
    password = keystores.generate_store_password()
    return Stores(
        store_type,
        keystores.encode_pkcs12_keystore(made, password),
        keystores.encode_pkcs12_truststore(trusted, password),
        password,
    )


class FastAge:
    """age passphrase encryption with a minimal scrypt work factor.

    The default work factor takes a second or more for each key. age can decrypt the output.
    """

    # age times scrypt before each decryption, and a test's commands open the same keys.
    decrypt = staticmethod(cache(pyrage.passphrase.decrypt))

    @staticmethod
    def encrypt(data, passphrase, armored=False):
        def derive(salt, use):
            return HKDF(hashes.SHA256(), 32, salt, use).derive(file_key)

        def seal(key, nonce, text):
            return ChaCha20Poly1305(key).encrypt(nonce, text, None)

        def line(binary):
            return base64.b64encode(binary).rstrip(b"=")

        file_key, salt, nonce = (secrets.token_bytes(16) for _ in range(3))
        salted = b"age-encryption.org/v1/scrypt" + salt
        wrapping = hashlib.scrypt(passphrase.encode(), salt=salted, n=2, r=8, p=1, dklen=32)
        wrapped = seal(wrapping, bytes(12), file_key)
        head = b"age-encryption.org/v1\n-> scrypt %b 1\n%b\n---" % (line(salt), line(wrapped))
        mac = hmac.digest(derive(b"", b"header"), head, "sha256")
        body = seal(derive(nonce, b"payload"), bytes(11) + b"\1", data)
        return b"%b %b\n%b%b" % (head, line(mac), nonce, body)
