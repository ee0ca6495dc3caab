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

from strongbox.roles.tls.client_settings import of_librdkafka
from strongbox.roles.tls.discovery import discover, login_request, required
from strongbox.roles.tls.token_claims import check_rules, judged
from strongbox.roles.tls.tokens import Problem, Refused, ask_provider, claims_of, wanted_in

_AGAIN_S = 5  # between questions whether a code was used, when the provider says nothing else


class Login:
    """A person's, with the tokens that come of it.

    :ivar came: what the browser brought back.
    """

    def __init__(self, bundle: Path) -> None:
        text = (bundle / "librdkafka.properties").read_text()
        self.settings = of_librdkafka(text)
        wanted = wanted_in(text)
        if not wanted:
            raise Problem(
                f"{bundle} is not a bundle for user login",
                "ask the cluster's operator for the bundle of an OIDC listener with `people`",
            )
        self.text, self.wanted = text, wanted
        self.issuer, audience, self.claim, _ = wanted
        self.client = self.settings["sasl.oauthbearer.client.id"]
        place = self.settings.get("https.ca.location", "probe")
        self.authorities = "" if place == "probe" else str(bundle / Path(place).name)
        # Whoever steals a code has no use for it (RFC 7636).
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
        tokens = self.settings["sasl.oauthbearer.token.endpoint.url"]
        self.provider = discover(self.issuer, tokens, self.authorities)
        scope = self.settings.get("sasl.oauthbearer.scope", "")
        self.request = login_request(self.provider, self.issuer, audience, scope)

    def endpoint(self, name: str) -> str:
        return required(self.provider, f"{name}_endpoint", "discovery document")

    def ask(self, **form: str) -> None:
        form["client_id"] = self.client
        if "resource" in self.request:
            form["resource"] = self.request["resource"]
        answer = ask_provider(self.endpoint("token"), self.authorities, form)
        required(answer, "access_token", "token response")
        self.tokens = {**self.tokens, **answer}
        life = float(self.tokens.get("expires_in", 300))
        self.ends, self.due = time.time() + life, time.time() + life / 2

    def by_browser(self, port: int) -> None:
        """The authorization code flow."""
        state, here = secrets.token_urlsafe(24), f"http://localhost:{port}"
        question = urlencode({
            "response_type": "code", "client_id": self.client, "redirect_uri": here,
            "state": state, **self.request, **self.challenge,
        })  # fmt: skip
        page = self.endpoint("authorization")
        url = f"{page}{'&' if '?' in page else '?'}{question}"
        print(f"Log in with your browser. If it does not open, go to {url}", file=sys.stderr)
        webbrowser.open(url)
        while not hmac.compare_digest(self.came.get("state", "").encode(), state.encode()):
            self.back.wait()
            self.back.clear()
        if "code" not in self.came:
            why = self.came.get("error_description") or self.came.get("error", "no code came back")
            raise Problem(
                f"the identity provider refused the login: {why}",
                f"log in again, or ask the administrator of {self.issuer} whether you may use the "
                f"OIDC client {self.client}",
            )
        self.ask(
            grant_type="authorization_code", code=self.came["code"], redirect_uri=here,
            code_verifier=self.verifier,
        )  # fmt: skip

    def by_code(self) -> None:
        """The device flow (RFC 8628), for a machine without a browser."""
        if "device_authorization_endpoint" not in self.provider:
            raise Problem("the provider does not support device codes", "leave --code out")
        form = {"client_id": self.client, **self.request, **self.challenge}
        told = ask_provider(self.endpoint("device_authorization"), self.authorities, form)
        # Entra's v1 endpoints follow a draft of the RFC, which has other names.
        is_draft = "verification_uri" not in told and "verification_url" in told
        page, user_code, device_code = (
            required(told, name, "device authorization response")
            for name in (f"verification_ur{'l' if is_draft else 'i'}", "user_code", "device_code")
        )
        codes = dict.fromkeys(
            ("device_code", "code") if is_draft else ("device_code",), device_code
        )
        print(f"Go to {page} and enter {user_code}", file=sys.stderr)
        every = float(told.get("interval", _AGAIN_S))
        while True:
            time.sleep(every)
            try:
                self.ask(
                    grant_type="urn:ietf:params:oauth:grant-type:device_code",
                    code_verifier=self.verifier, **codes,
                )  # fmt: skip
                return
            except Refused as refused:
                if refused.code == "slow_down":
                    every += _AGAIN_S
                elif refused.code != "authorization_pending":
                    raise

    def warnings(self) -> list[str]:
        """Return what the user should know about the tokens that the login has brought."""
        found = []
        claims = claims_of(self.tokens["access_token"])
        try:
            judged(claims, *self.wanted)
            check_rules(claims, self.text)
        except Problem as problem:
            found.append(f"brokers may refuse this login, as {problem.args[0]}: {problem.args[1]}")
        if "refresh_token" not in self.tokens:
            end = time.strftime("%H:%M", time.localtime(self.ends))
            found.append(
                f"the provider issued no refresh token, so this login ends at {end}: ask the "
                "cluster's operator to add offline_access to `person_scope`"
            )
        return found

    def token(self) -> dict[str, Any]:
        """One for a client, a new one when half of its life is over."""
        with self.lock:
            if time.time() > self.due and "refresh_token" in self.tokens:
                try:
                    self.ask(grant_type="refresh_token", refresh_token=self.tokens["refresh_token"])
                except Problem as problem:
                    print(f"login.py: no new token: {problem.args[0]}", file=sys.stderr)
            left = int(self.ends - time.time())
            if left <= 0:
                raise Problem("your login has expired", "run login.py again")
            return {
                "access_token": self.tokens["access_token"], "token_type": "Bearer",
                "expires_in": left,
            }  # fmt: skip


def server(login: Login, port: int, password: str) -> ThreadingHTTPServer:
    """Where the browser comes back to, and clients get their tokens."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            came = dict(parse_qsl(urlsplit(self.path).query))
            if "state" in came and not login.tokens:
                login.came = came
                login.back.set()
            self.answer(200, "text/plain", b"Go back to your shell. This page can be closed.")

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            own = base64.b64encode(f"{login.client}:{password}".encode()).decode()
            said = self.headers.get("Authorization", "")
            if not hmac.compare_digest(said.encode(), f"Basic {own}".encode()):
                self.answer(401, "application/json", b'{"error": "invalid_client"}')
                return
            try:
                self.answer(200, "application/json", json.dumps(login.token()).encode())
            except Problem as problem:
                said = json.dumps({"error": "invalid_grant", "error_description": problem.args[0]})
                self.answer(400, "application/json", said.encode())

        def answer(self, status: int, kind: str, body: bytes) -> None:
            self.send_response(status)
            self.send_header("Content-Type", kind)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass  # a code stands in the browser's question

    try:
        made = ThreadingHTTPServer(("127.0.0.1", port), Handler)
    except (OSError, OverflowError) as error:
        why = getattr(error, "strerror", error)
        raise Problem(f"port {port} cannot be used: {why}", "choose another --port") from None
    threading.Thread(target=made.serve_forever, daemon=True).start()
    return made


def for_clients(bundle: Path, folder: Path, login: Login, url: str, password: str) -> None:
    """The bundle's properties, with this process in place of the provider."""
    for file in bundle.glob("*.properties"):
        text = file.read_text().replace(login.settings["sasl.oauthbearer.token.endpoint.url"], url)
        text = re.sub(r"\bYOUR-SECRET\b", password, text)
        (folder / file.name).touch(0o600)
        (folder / file.name).write_text(text)


def run(login: Login, bundle: Path, given: argparse.Namespace) -> int:
    password = secrets.token_hex(24)
    with server(login, given.port, password) as here:
        if given.code:
            login.by_code()
        else:
            login.by_browser(here.server_port)
        claims = claims_of(login.tokens["access_token"])
        print(f"You are {claims.get(login.claim, 'nobody')}.", file=sys.stderr)
        for warning in login.warnings():
            print(f"login.py: {warning}", file=sys.stderr)
        url = f"http://127.0.0.1:{here.server_port}/"
        # In memory where the system has such a place; it is the user's alone.
        with tempfile.TemporaryDirectory(dir=os.environ.get("XDG_RUNTIME_DIR")) as folder:
            for_clients(bundle, Path(folder), login, url, password)
            options = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}"
            own = {
                "KAFKA_LOGIN": folder,
                "KCAT_CONFIG": f"{folder}/librdkafka.properties",
                "KAFKA_OPTS": f"{os.environ.get('KAFKA_OPTS', '')} {options}".strip(),
                "no_proxy": f"{os.environ.get('no_proxy', '')},127.0.0.1".strip(","),
            }
            command = given.command or [os.environ.get("SHELL", "/bin/sh")]
            signal.signal(signal.SIGINT, lambda *_: None)  # it is for the command alone
            try:
                return subprocess.run(command, env={**os.environ, **own}, check=False).returncode
            except OSError as error:
                what = f"{command[0]} cannot be run: {error.strerror}"
                raise Problem(what, "give the full path of an executable file") from None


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
    given = parser.parse_args()
    bundle = Path(__file__).parent
    try:
        return run(Login(bundle), bundle, given)
    except Problem as problem:
        print(f"{problem.args[0]}\n{problem.args[1]}", file=sys.stderr)
    except KeyboardInterrupt:
        print("You are not logged in.", file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main())
