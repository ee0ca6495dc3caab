"""Reads and encodes ``<CA>-g<generation>.key.json``, which refers to a CA key in a key service.

The file replaces a key file, and holds no secret: only the kind of service and a random ID. The
key's name is built from the cluster, the CA and the generation, so no edit of the file can select
an endpoint, a library or an unrelated key.
"""

from __future__ import annotations

import json
import re
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import decode_text
from strongbox.pki.key_services.key_service_base import (
    KeyService,
    KeyServiceError,
    ca_key_name_prefix,
    make_verified_remote_key,
)
from strongbox.pki.key_services.settings import get_key_service_client
from strongbox.pki.key_services.settings_model import KINDS, KeyServiceSettings
from strongbox.pki.private_keys import PrivateKey

SUFFIX = ".key.json"
KEY_SERVICE_LABELS = {"pkcs11": "an HSM (PKCS#11)", "vault": "Vault transit", "aws_kms": "AWS KMS"}
_FORMAT = 5


@dataclass(frozen=True)
class KeyReference:
    """Identifies a CA key in a key service, by the kind of service and the key's name."""

    kind: str
    name: str

    def encode_json(self) -> bytes:
        content = {"format": _FORMAT, "service": self.kind, "id": self.name.rpartition("_")[2]}
        return json.dumps(content, indent=2).encode() + b"\n"

    def describe_location(self, declared: Sequence[KeyServiceSettings]) -> str:
        """Name the declared key services that may hold the key, without contacting them."""
        found = [str(get_key_service_client(item)) for item in declared if item.kind == self.kind]
        return " or ".join(found) or f"{KEY_SERVICE_LABELS[self.kind]}, which is not declared"

    def services_that_may_hold_key(
        self, declared: Sequence[KeyServiceSettings]
    ) -> list[KeyService]:
        """Return the declared key services that may hold the key. Raise KeyServiceError if there is
        none.
        """
        if found := [get_key_service_client(item) for item in declared if item.kind == self.kind]:
            return found
        raise KeyServiceError(
            f"the key {self.name} is in {KEY_SERVICE_LABELS[self.kind]}, but no {self.kind!r} key "
            "service is declared: add it to tls_ca_old_key_services until that CA is retired"
        )

    def open_verified_signing_key(
        self, declared: Sequence[KeyServiceSettings], public: PublicKeyTypes
    ) -> PrivateKey:
        """Return a handle for signing with the key, after a test signature has shown that it
        matches *public*.
        """
        errors = []
        for service in self.services_that_may_hold_key(declared):
            try:
                return make_verified_remote_key(service, self.name, public)
            except OperatorError as error:
                errors.append(error)
        raise type(errors[0])("; ".join(map(str, errors)))


def _build_key_reference(path: Path, cluster: str, kind: str, identifier: str) -> KeyReference:
    return KeyReference(
        kind, f"{ca_key_name_prefix(cluster)}{path.name.removesuffix(SUFFIX)}_{identifier}"
    )


def generate_key_reference(path: Path, cluster: str, kind: str) -> KeyReference:
    """Return a reference to a new CA key with a random name, so that nobody can create or use that
    key before the CA exists.
    """
    return _build_key_reference(path, cluster, kind, secrets.token_hex(8))


def read_key_reference(path: Path, cluster: str) -> KeyReference:
    try:
        content = json.loads(decode_text(read_file(path)))
        kind, identifier = content["service"], content["id"]
        if (
            content["format"] == _FORMAT
            and kind in KINDS
            and re.fullmatch("[0-9a-f]{16}", identifier)
        ):
            return _build_key_reference(path, cluster, kind, identifier)
    except OSError as error:
        raise KeyServiceError(f"{path}: {error.strerror}: restore it from Git") from None
    except ValueError, KeyError, TypeError, RecursionError:
        pass
    raise KeyServiceError(
        f"{path} is damaged, or a newer strongbox wrote it: restore it from Git, or upgrade"
    )
