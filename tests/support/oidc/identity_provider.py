"""A small OIDC identity provider. Tests can stop it, rotate its keys and choose its claims."""

from __future__ import annotations

import base64
import datetime
import hashlib
import ipaddress
import json
import socket
import ssl
import threading
import time
import uuid
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlencode, urlsplit

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY

NAME = "localhost"


def _b64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _number(value: int) -> str:
    return _b64(value.to_bytes((value.bit_length() + 7) // 8))


class Provider:
    """An identity provider that serves HTTPS between `start` and `stop`.

    :param address: the IP address to listen on; loopback by default.
    :param key: the first key that signs tokens; a new one by default.
    :ivar claims: by client ID, claims that add to or override the defaults. None removes a claim.
    :ivar lifetime_s: the lifetime of each token.
    :ivar pending: how many more device code requests get ``authorization_pending``.
    :ivar interval_s: how long a client waits before each of these requests.
    """

    def __init__(
        self, folder: Path, address: str = "", key: rsa.RSAPrivateKey | None = None
    ) -> None:
        name, self.address = address or NAME, address or "127.0.0.1"
        # Reserve the port, also while the server is stopped.
        self._taken = socket.socket()
        self._taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._taken.bind((self.address, 0))
        self.port = self._taken.getsockname()[1]
        self.issuer = f"https://{name}:{self.port}"
        self.claims: dict[str, dict[str, Any]] = {}
        self.lifetime_s, self.pending, self.interval_s = 300, 0, 1
        self.application_proof = {"sub": "service-{azp}"}
        self.person = "Anna@example.com"
        self.keys: list[tuple[str, rsa.RSAPrivateKey]] = []
        self._given: dict[str, dict[str, str]] = {}  # the grant of each code and refresh token
        self._server: ThreadingHTTPServer | None = None
        self.rotate(key=key)
        start = datetime.datetime.now(datetime.UTC) - DAY
        web = signing_ca.root("Company web root", start)
        self.root = web.certificate
        self.authorities, self._identity = folder / "company-web.pem", folder / "provider.pem"
        self.authorities.write_bytes(signing_ca.pem(self.root))
        subject = x509.Name.from_rfc4514_string("CN=login")
        own = x509.IPAddress(ipaddress.ip_address(address)) if address else x509.DNSName(NAME)
        self._identity.write_bytes(web.identity(subject, start, 30, [own]))

    @property
    def browser(self) -> str:
        """A command for $BROWSER that acts as a user who is already logged in."""
        return f"curl -sL --cacert {self.authorities} -o /dev/null %s"

    def declared(self, **more: str) -> dict[str, str]:
        """Return the value of a listener's `provider` setting."""
        return {
            "issuer": self.issuer, "keys": f"{self.issuer}/keys", "tokens": f"{self.issuer}/token",
            "audience": "kafka", "claim": "azp", "ca_file": str(self.authorities), **more,
        }  # fmt: skip

    def rotate(self, keep: bool = False, key: rsa.RSAPrivateKey | None = None) -> None:
        new = uuid.uuid4().hex[:8], key or rsa.generate_private_key(65537, 2048)
        self.keys = [new, *(self.keys if keep else ())]

    def start(self) -> None:
        server = ThreadingHTTPServer((self.address, self.port), _handler(self))
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self._identity)
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self._server = server

    def stop(self) -> None:
        if self._server:
            self._server.shutdown()
            self._server.server_close()
            self._server = None

    def secret(self, client: str) -> str:
        return f"s3cret/+&{client}"

    def token(self, client: str, **claims: Any) -> str:
        """Return an access token for *client*. *claims* override the defaults; None removes one."""
        now = int(time.time())
        payload = {
            "iss": self.issuer, "aud": "kafka", "sub": f"service-{client}", "azp": client,
            "iat": now, "exp": now + self.lifetime_s, **self.claims.get(client, {}), **claims,
        }  # fmt: skip
        return self.signed({name: value for name, value in payload.items() if value is not None})

    def signed(self, claims: dict[str, Any], key: rsa.RSAPrivateKey | None = None) -> str:
        kid, own = self.keys[0]
        head = {"alg": "RS256", "kid": kid, "typ": "JWT"}
        text = ".".join(_b64(json.dumps(part).encode()) for part in (head, claims))
        signature = (key or own).sign(text.encode(), padding.PKCS1v15(), hashes.SHA256())
        return f"{text}.{_b64(signature)}"

    def answer(self, path: str, form: dict[str, str]) -> tuple[int, dict[str, Any]]:
        """Return the status and body of the response to a POST request."""
        if path == "/device":
            code = self.give(client=form["client_id"], challenge=form["code_challenge"])
            return 200, {
                "device_code": code, "user_code": "WDJB-MJHT", "interval": self.interval_s,
                "expires_in": 600, "verification_uri": f"{self.issuer}/activate",
            }  # fmt: skip
        kind, client = form.get("grant_type", ""), form.get("client_id", "")
        if kind == "client_credentials":
            if form.get("client_secret") != self.secret(client):
                return 401, {"error": "invalid_client", "error_description": "unknown or wrong"}
            return 200, {"access_token": self.token(client), **self._token_fields()}
        if kind.endswith("device_code") and self.pending:
            self.pending -= 1
            return 400, {"error": "authorization_pending"}
        known = self._given.pop(
            form.get("code") or form.get("device_code") or form["refresh_token"], {}
        )
        proof = _b64(hashlib.sha256(form.get("code_verifier", "").encode()).digest())
        if known.get("client") != client or known.get("challenge", proof) != proof:
            return 400, {"error": "invalid_grant"}
        token = self.token(client, sub="person-1", preferred_username=self.person)
        return 200, {
            "access_token": token,
            "refresh_token": self.give(client=client),
            **self._token_fields(),
        }

    def authorize(self, query: dict[str, str]) -> str:
        """Return the URL, with an authorization code, to which the browser is redirected."""
        assert query["response_type"] == "code" and query["code_challenge_method"] == "S256"
        code = self.give(client=query["client_id"], challenge=query["code_challenge"])
        return f"{query['redirect_uri']}?{urlencode({'code': code, 'state': query['state']})}"

    def _token_fields(self) -> dict[str, Any]:
        return {"token_type": "Bearer", "expires_in": self.lifetime_s}

    def give(self, **whose: str) -> str:
        code = uuid.uuid4().hex
        self._given[code] = whose
        return code

    @property
    def pages(self) -> dict[str, Callable[[], dict[str, Any]]]:
        return {
            "/keys": lambda: {"keys": [
                {"kty": "RSA", "use": "sig", "alg": "RS256", "kid": kid, "e": "AQAB",
                 "n": _number(key.public_key().public_numbers().n)} for kid, key in self.keys
            ]},
            "/.well-known/openid-configuration": lambda: {
                "issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys",
                "authorization_endpoint": f"{self.issuer}/authorize",
                "token_endpoint": f"{self.issuer}/token",
                "device_authorization_endpoint": f"{self.issuer}/device",
            },
        }  # fmt: skip


def _handler(provider: Provider) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            url = urlsplit(self.path)
            if url.path == "/authorize":
                query = {name: values[0] for name, values in parse_qs(url.query).items()}
                self.send_response(302)
                self.send_header("Location", provider.authorize(query))
                self.end_headers()
                return
            self._answer(200, provider.pages[url.path]())

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            form = {name: values[0] for name, values in parse_qs(body).items()}
            if basic := self.headers.get("Authorization", "").removeprefix("Basic "):
                client, _, secret = base64.b64decode(basic).decode().partition(":")
                form |= {"client_id": unquote(client), "client_secret": unquote(secret)}
            self._answer(*provider.answer(self.path, form))

        def _answer(self, status: int, body: object) -> None:
            data = json.dumps(body).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        def log_message(self, *_: object) -> None:
            pass

    return Handler
