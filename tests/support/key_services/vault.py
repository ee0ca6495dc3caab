"""Vault for tests: a real OpenBao, and the fake `Vault` for responses that OpenBao cannot give."""

from __future__ import annotations

import base64
import os
import ssl
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import padding

sys.path.append(str(Path(__file__).parents[3] / "libraries" / "python" / "tests"))
from openbao import GO_RUNTIME, IS_OPENBAO, PROGRAM, ROOT, OpenBao, needs_openbao, running
from servers import Answer, Headers, certificate, serving

__all__ = [
    "IS_OPENBAO", "ROOT", "OpenBao", "Vault", "as_printed", "certificate", "import_key",
    "needs_openbao", "running", "server_side", "serving",
]  # fmt: skip


def as_printed(server: OpenBao, commands: str, folder: Path) -> subprocess.CompletedProcess[str]:
    """Run, in *folder*, the shell commands that strongbox prints for a Vault administrator."""
    (folder / "vault").symlink_to(PROGRAM)
    path = f"{folder}:{os.defpath}"
    variables = {
        "VAULT_CACERT": str(server.ca),
        "VAULT_TOKEN": ROOT,
        "HOME": str(folder),
        "PATH": path,
    }
    return subprocess.run(
        ["sh", "-c", commands],
        cwd=folder,
        env=variables | GO_RUNTIME,
        capture_output=True,
        text=True,
        check=True,
    )


def import_key(server: OpenBao, name: str, key_type: str, material: bytes) -> None:
    """Imports a key into the transit engine, and allows its rotation there."""
    public = server.call("transit/wrapping_key", "GET")["data"]["public_key"]
    ephemeral = os.urandom(32)
    oaep = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
    wrapped = serialization.load_pem_public_key(public.encode()).encrypt(ephemeral, oaep)
    wrapped += keywrap.aes_key_wrap_with_padding(ephemeral, material)
    server.call(
        f"transit/keys/{name}/import",
        ciphertext=base64.b64encode(wrapped).decode(),
        type=key_type,
        allow_rotation=True,
    )


def server_side(pem: Path) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pem)
    return tls


@dataclass
class Vault:
    """A fake Vault in which every key exists, and whose ciphertexts are only encoded.

    :param roles: the secret ID of each AppRole, by role ID.
    :param instead: canned responses to the next requests.
    :param binds: whether associated data is checked, as it is since Vault 1.13.
    """

    roles: dict[str, str] = field(default_factory=dict)
    instead: list[Answer] = field(default_factory=list)
    binds: bool = True
    sealed: bool = False

    def __call__(self, path: str, _: Headers, body: Any) -> Answer:
        if self.sealed:
            return 503, {"errors": ["Vault is sealed"]}
        if self.instead:
            return self.instead.pop(0)
        if path.endswith("/login"):
            if self.roles.get(body["role_id"]) != body["secret_id"]:
                return 400, {"errors": ["invalid role or secret ID"]}
            return 200, {"auth": {"client_token": "hvb.host"}}
        if body is None:
            return 200, {"data": {"ttl": 0, "expire_time": None}}
        place = body["associated_data"] if self.binds else ""
        if "/encrypt/" in path:
            text = base64.b64encode(f"{place} {body['plaintext']}".encode()).decode()
            return 200, {"data": {"ciphertext": f"vault:v1:{text}"}}
        made_for, _, key = base64.b64decode(body["ciphertext"][9:]).decode().partition(" ")
        if not key or made_for != place:
            return 400, {"errors": ["cipher: message authentication failed"]}
        return 200, {"data": {"plaintext": key}}


def company_pki(server: OpenBao, domain: str, ttl: str) -> str:
    """Set up a root and an intermediate CA, and return the root certificate as PEM.

    The intermediate signs for subdomains of *domain* at `pki/sign/kafka`, and the policy `kafka`
    allows only that.

    :param ttl: the lifetime of the issued certificates, such as ``1h``.
    """
    for mount in ("root", "pki"):
        server.call(f"sys/mounts/{mount}", type="pki", config={"max_lease_ttl": "87600h"})
    generated = server.call(
        "root/root/generate/internal", common_name="Bank root", ttl="87600h", key_type="ec",
        not_before_duration="1h",
    )  # fmt: skip
    root = str(generated["data"]["certificate"])
    name = "Bank servers"
    asked = server.call("pki/intermediate/generate/internal", common_name=name, key_type="ec")
    signed = server.call(
        "root/root/sign-intermediate", csr=asked["data"]["csr"], common_name=name, ttl="43800h",
        not_before_duration="30m",  # no certificate may start before its issuer
    )  # fmt: skip
    server.call(
        "pki/intermediate/set-signed", certificate=f"{signed['data']['certificate']}\n{root}"
    )
    server.call(
        "pki/roles/kafka", allowed_domains=[domain], allow_subdomains=True, key_type="any", ttl=ttl,
        allow_ip_sans=False, client_flag=False, key_usage=["DigitalSignature"],
        not_before_duration="10m",
    )  # fmt: skip
    policy = 'path "pki/sign/kafka" { capabilities = ["update"] }'
    server.call("sys/policies/acl/kafka", policy=policy)
    return root
