"""Log in through your OIDC identity provider, for Kafka clients on this machine.

    python3 login.py [--code] [--port PORT] [COMMAND ...]

Your browser shows the provider's login page. Then COMMAND or a shell runs, in which Kafka clients
authenticate as you. For example:

    kcat -L
    kafka-topics.sh --bootstrap-server HOST:PORT --list \\
      --command-config $KAFKA_LOGIN/client.properties

You are logged out when it ends. Tokens stay in the memory of this process, and clients fetch them
with a password that is valid only until then. It needs Python 3.8 or later.
"""

from __future__ import annotations

import argparse
import base64
import hashlib
import hmac
import json
import os
import re
import secrets
import signal
import subprocess
import sys
import tempfile
import threading
import time
import webbrowser
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

from strongbox.roles.clients.oidc_discovery import (
    build_login_parameters,
    fetch_discovery_document,
    require_response_field,
)
from strongbox.roles.clients.standalone.client_properties import parse_librdkafka_properties
from strongbox.roles.clients.standalone.oauth import (
    ClientSetupError,
    OAuthProviderError,
    call_oidc_provider,
    decode_jwt_claims,
    parse_token_requirements,
)
from strongbox.roles.clients.standalone.token_claims import (
    check_broker_accepts_token,
    check_scopes_and_required_claims,
)

_DEVICE_POLL_S = 5  # the polling interval of the device flow, unless the provider sets one


class UserLoginSession:
    """One user's OIDC login, with its access and refresh tokens.

    :ivar came: the query parameters of the browser's redirect.
    """

    def __init__(self, bundle: Path) -> None:
        text = (bundle / "librdkafka.properties").read_text()
        self.settings = parse_librdkafka_properties(text)
        requirements = parse_token_requirements(text)
        if not requirements:
            raise ClientSetupError(
                f"{bundle} is not a bundle for user login",
                "ask the cluster's operator for the bundle of an OIDC listener with `people`",
            )
        self.text, self.wanted = text, requirements
        self.issuer, audience, self.claim, _ = requirements
        self.client = self.settings["sasl.oauthbearer.client.id"]
        ca_location = self.settings.get("https.ca.location", "probe")
        self.authorities = "" if ca_location == "probe" else str(bundle / Path(ca_location).name)
        # PKCE (RFC 7636) makes a stolen authorization code useless.
        self.verifier = secrets.token_urlsafe(48)
        digest = hashlib.sha256(self.verifier.encode()).digest()
        self.challenge = {
            "code_challenge_method": "S256",
            "code_challenge": base64.urlsafe_b64encode(digest).rstrip(b"=").decode(),
        }
        self.came: dict[str, str] = {}
        self.back = threading.Event()
        self.tokens: dict[str, Any] = {}
        self.ends = self.due = 0.0
        self.lock = threading.Lock()
        token_endpoint = self.settings["sasl.oauthbearer.token.endpoint.url"]
        self.provider = fetch_discovery_document(self.issuer, token_endpoint, self.authorities)
        scope = self.settings.get("sasl.oauthbearer.scope", "")
        self.request = build_login_parameters(self.provider, self.issuer, audience, scope)

    def endpoint_url(self, name: str) -> str:
        return require_response_field(self.provider, f"{name}_endpoint", "discovery document")

    def request_tokens(self, **form: str) -> None:
        """Send a grant to the token endpoint, and store the tokens and their expiry."""
        form["client_id"] = self.client
        if "resource" in self.request:
            form["resource"] = self.request["resource"]
        response = call_oidc_provider(self.endpoint_url("token"), self.authorities, form)
        require_response_field(response, "access_token", "token response")
        self.tokens = {**self.tokens, **response}
        lifetime_s = float(self.tokens.get("expires_in", 300))
        self.ends, self.due = time.time() + lifetime_s, time.time() + lifetime_s / 2

    def log_in_with_browser(self, port: int) -> None:
        """Log in with the authorization code flow; the browser is redirected to the local
        *port*.
        """
        state, redirect_uri = secrets.token_urlsafe(24), f"http://localhost:{port}"
        query = urlencode(
            {
                "response_type": "code",
                "client_id": self.client,
                "redirect_uri": redirect_uri,
                "state": state,
                **self.request,
                **self.challenge,
            }
        )
        page = self.endpoint_url("authorization")
        url = f"{page}{'&' if '?' in page else '?'}{query}"
        print(f"Log in with your browser. If it does not open, go to {url}", file=sys.stderr)
        webbrowser.open(url)
        while not hmac.compare_digest(self.came.get("state", "").encode(), state.encode()):
            self.back.wait()
            self.back.clear()
        if "code" not in self.came:
            why = self.came.get("error_description") or self.came.get("error", "no code came back")
            raise ClientSetupError(
                f"the identity provider refused the login: {why}",
                f"log in again, or ask the administrator of {self.issuer} whether you may use the "
                f"OIDC client {self.client}",
            )
        self.request_tokens(
            grant_type="authorization_code",
            code=self.came["code"],
            redirect_uri=redirect_uri,
            code_verifier=self.verifier,
        )

    def log_in_with_device_code(self) -> None:
        """Log in with the device flow (RFC 8628), for a machine without a browser."""
        if "device_authorization_endpoint" not in self.provider:
            raise ClientSetupError("the provider does not support device codes", "leave --code out")
        form = {"client_id": self.client, **self.request, **self.challenge}
        response = call_oidc_provider(
            self.endpoint_url("device_authorization"), self.authorities, form
        )
        # Entra's v1 endpoints follow a draft of the RFC, which has other names.
        is_draft = "verification_uri" not in response and "verification_url" in response
        page, user_code, device_code = (
            require_response_field(response, name, "device authorization response")
            for name in (f"verification_ur{'l' if is_draft else 'i'}", "user_code", "device_code")
        )
        codes = dict.fromkeys(
            ("device_code", "code") if is_draft else ("device_code",), device_code
        )
        print(f"Go to {page} and enter {user_code}", file=sys.stderr)
        interval_s = float(response.get("interval", _DEVICE_POLL_S))
        while True:
            time.sleep(interval_s)
            try:
                self.request_tokens(
                    grant_type="urn:ietf:params:oauth:grant-type:device_code",
                    code_verifier=self.verifier,
                    **codes,
                )
                return
            except OAuthProviderError as refused:
                if refused.code == "slow_down":
                    interval_s += _DEVICE_POLL_S
                elif refused.code != "authorization_pending":
                    raise

    def token_warnings(self) -> list[str]:
        """Return warnings if brokers may reject the access token, or if there is no
        refresh token.
        """
        found = []
        claims = decode_jwt_claims(self.tokens["access_token"])
        try:
            check_broker_accepts_token(claims, *self.wanted)
            check_scopes_and_required_claims(claims, self.text)
        except ClientSetupError as problem:
            found.append(f"brokers may refuse this login, as {problem.args[0]}: {problem.args[1]}")
        if "refresh_token" not in self.tokens:
            end = time.strftime("%H:%M", time.localtime(self.ends))
            found.append(
                f"the provider issued no refresh token, so this login ends at {end}: ask the "
                "cluster's operator to add offline_access to `person_scope`"
            )
        return found

    def current_token_response(self) -> dict[str, Any]:
        """Return a token response for a Kafka client. Refreshes the token after half of its
        lifetime.
        """
        with self.lock:
            if time.time() > self.due and "refresh_token" in self.tokens:
                try:
                    self.request_tokens(
                        grant_type="refresh_token", refresh_token=self.tokens["refresh_token"]
                    )
                except ClientSetupError as problem:
                    print(f"login.py: no new token: {problem.args[0]}", file=sys.stderr)
            remaining_s = int(self.ends - time.time())
            if remaining_s <= 0:
                raise ClientSetupError("your login has expired", "run login.py again")
            return {
                "access_token": self.tokens["access_token"],
                "token_type": "Bearer",
                "expires_in": remaining_s,
            }


def start_redirect_and_token_server(
    login: UserLoginSession, port: int, password: str
) -> ThreadingHTTPServer:
    """Start the loopback HTTP server that receives the browser's redirect and serves tokens to
    clients.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            redirect_query = dict(parse_qsl(urlsplit(self.path).query))
            if "state" in redirect_query and not login.tokens:
                login.came = redirect_query
                login.back.set()
            self.answer(200, "text/plain", b"Go back to your shell. This page can be closed.")

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            own = base64.b64encode(f"{login.client}:{password}".encode()).decode()
            authorization = self.headers.get("Authorization", "")
            if not hmac.compare_digest(authorization.encode(), f"Basic {own}".encode()):
                self.answer(401, "application/json", b'{"error": "invalid_client"}')
                return
            try:
                self.answer(
                    200, "application/json", json.dumps(login.current_token_response()).encode()
                )
            except ClientSetupError as problem:
                response_text = json.dumps(
                    {"error": "invalid_grant", "error_description": problem.args[0]}
                )
                self.answer(400, "application/json", response_text.encode())

        def answer(self, status: int, kind: str, body: bytes) -> None:
            self.send_response(status)
            self.send_header("Content-Type", kind)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass  # the redirect's URL contains the authorization code

    try:
        made = ThreadingHTTPServer(("127.0.0.1", port), Handler)
    except (OSError, OverflowError) as error:
        why = getattr(error, "strerror", error)
        raise ClientSetupError(
            f"port {port} cannot be used: {why}", "choose another --port"
        ) from None
    threading.Thread(target=made.serve_forever, daemon=True).start()
    return made


def write_session_properties(
    bundle: Path, folder: Path, login: UserLoginSession, url: str, password: str
) -> None:
    """Copy the bundle's properties into *folder*, with this process as the token endpoint."""
    for file in bundle.glob("[!.]*.properties"):
        text = file.read_text().replace(login.settings["sasl.oauthbearer.token.endpoint.url"], url)
        text = re.sub(r"\bYOUR-SECRET\b", password, text)
        (folder / file.name).touch(0o600)
        (folder / file.name).write_text(text)


def log_in_and_run_command(login: UserLoginSession, bundle: Path, given: argparse.Namespace) -> int:
    """Log the user in, run the command or a shell with Kafka clients configured, and return its
    exit code.
    """
    password = secrets.token_hex(24)
    with start_redirect_and_token_server(login, given.port, password) as local_server:
        if given.code:
            login.log_in_with_device_code()
        else:
            login.log_in_with_browser(local_server.server_port)
        claims = decode_jwt_claims(login.tokens["access_token"])
        print(f"You are {claims.get(login.claim, 'nobody')}.", file=sys.stderr)
        for warning in login.token_warnings():
            print(f"login.py: {warning}", file=sys.stderr)
        url = f"http://127.0.0.1:{local_server.server_port}/"
        # XDG_RUNTIME_DIR, if it is set, is in memory and private to the user.
        with tempfile.TemporaryDirectory(dir=os.environ.get("XDG_RUNTIME_DIR")) as folder:
            write_session_properties(bundle, Path(folder), login, url, password)
            options = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}"
            environment = {
                "KAFKA_LOGIN": folder,
                "KCAT_CONFIG": f"{folder}/librdkafka.properties",
                "KAFKA_OPTS": f"{os.environ.get('KAFKA_OPTS', '')} {options}".strip(),
                "no_proxy": f"{os.environ.get('no_proxy', '')},127.0.0.1".strip(","),
            }
            command = given.command or [os.environ.get("SHELL", "/bin/sh")]
            signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C is meant for the command
            try:
                return subprocess.run(
                    command, env={**os.environ, **environment}, check=False
                ).returncode
            except OSError as error:
                what = f"{command[0]} cannot be run: {error.strerror}"
                raise ClientSetupError(what, "give the full path of an executable file") from None


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--code", action="store_true", help="use a device code, not a local browser"
    )
    parser.add_argument(
        "--port", type=int, default=0, help="local port of the redirect URI (default: any)"
    )
    parser.add_argument("command", nargs=argparse.REMAINDER)
    args = parser.parse_args()
    bundle = Path(__file__).parent
    try:
        return log_in_and_run_command(UserLoginSession(bundle), bundle, args)
    except ClientSetupError as problem:
        print(f"{problem.args[0]}\n{problem.args[1]}", file=sys.stderr)
    except KeyboardInterrupt:
        print("You are not logged in.", file=sys.stderr)
        return 130
    return 1


if __name__ == "__main__":
    sys.exit(main())
