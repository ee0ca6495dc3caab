"""Keycloak from Maven Central on loopback, with a realm that has two applications and a user.

``python THIS_FILE CA_FILE USER PASSWORD URL`` logs the user in, as a browser would.
"""

from __future__ import annotations

import datetime
import html
import json
import os
import re
import ssl
import subprocess
import sys
from contextlib import suppress
from http.cookiejar import CookieJar
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, HTTPSHandler, Request, build_opener, urlopen

from cryptography import x509

from lab.state import PROJECT
from tests.machine.conftest import free_ports
from tests.support.execution.speed import until
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY
from tests.support.pki.tls import canary

ARTIFACT = "org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz"
NAME, REALM = "localhost", "bank"
_ADMIN = "admin"


def _for_brokers() -> dict[str, Any]:
    """Return a mapper that adds the audience ``kafka``, which Keycloak omits by default."""
    return {
        "name": "audience", "protocol": "openid-connect",
        "protocolMapper": "oidc-audience-mapper",
        "config": {"included.custom.audience": "kafka", "access.token.claim": "true"},
    }  # fmt: skip


class Keycloak:
    """A real identity provider, with the interface of `Provider` in tests/support/oidc."""

    person = "anna@example.com"

    def __init__(self, folder: Path) -> None:
        self.folder, (self.port,) = folder, free_ports(1)
        self.url = f"https://{NAME}:{self.port}"
        self.issuer = f"{self.url}/realms/{REALM}"
        self._pages = f"{self.issuer}/protocol/openid-connect"
        start = datetime.datetime.now(datetime.UTC) - DAY
        web = signing_ca.root("Company web root", start)
        self.root, self.authorities = web.certificate, folder / "company-web.pem"
        self.authorities.write_bytes(signing_ca.pem(self.root))
        subject = x509.Name.from_rfc4514_string(f"CN={NAME}")
        self._identity = folder / "keycloak.pem"
        self._identity.write_bytes(web.identity(subject, start, 30, [x509.DNSName(NAME)]))
        self._secrets = {name: canary() for name in ("9c1e", "77aa", self.person, _ADMIN)}
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def browser(self) -> str:
        words = (sys.executable, __file__, self.authorities, self.person, self.secret(self.person))
        return f"env PYTHONPATH={PROJECT} {' '.join(map(str, words))} %s"

    @property
    def application_proof(self) -> dict[str, str]:
        """The one that docs/oidc.md gives."""
        return {"client_id": "{azp}"}

    def declared(self, **more: str) -> dict[str, str]:
        """Return the value of a listener's `provider` setting."""
        return {
            "issuer": self.issuer, "keys": f"{self._pages}/certs", "tokens": f"{self._pages}/token",
            "audience": "kafka", "claim": "azp", "ca_file": str(self.authorities), **more,
        }  # fmt: skip

    def secret(self, client: str) -> str:
        return self._secrets[client]

    def start(self) -> None:
        fetch = ["mvn", "-q", "-B", "--strict-checksums", "dependency:copy"]
        fetch += [f"-Dartifact={ARTIFACT}", f"-DoutputDirectory={self.folder}"]
        subprocess.run(fetch, check=True)
        (archive,) = self.folder.glob("keycloak-*.tar.gz")
        subprocess.run(["tar", "-xzf", archive, "-C", self.folder], check=True)
        archive.unlink()
        (home,) = self.folder.glob("keycloak-*/")
        (home / "data/import").mkdir(parents=True)
        (home / f"data/import/{REALM}-realm.json").write_text(json.dumps(self._realm()))
        pem = str(self._identity)
        command = [
            home / "bin/kc.sh", "start-dev", "--import-realm", "--http-enabled=false",
            f"--https-port={self.port}", f"--hostname={self.url}", "--http-host=127.0.0.1",
            f"--https-certificate-file={pem}", f"--https-certificate-key-file={pem}",
            "--cache=local",
        ]  # fmt: skip
        own = {
            "KC_BOOTSTRAP_ADMIN_USERNAME": _ADMIN,
            "KC_BOOTSTRAP_ADMIN_PASSWORD": self.secret(_ADMIN),
            "JAVA_OPTS_KC_HEAP": "-Xmx512m -XX:TieredStopAtLevel=1",
        }
        log = self.folder / "log"
        with log.open("w") as output_file:
            self._process = subprocess.Popen(
                [*map(str, command)], env=os.environ | own, stdout=output_file, stderr=output_file
            )
        process = self._process

        def serves() -> bool:
            assert process.poll() is None, log.read_text()[-3000:]
            with suppress(OSError):
                return bool(self._ask(f"{self.issuer}/.well-known/openid-configuration"))
            return False

        until(serves, "Keycloak", every_s=1)

    def stop(self) -> None:
        if self._process:
            self._process.terminate()
            self._process.wait()

    def _realm(self) -> dict[str, Any]:
        person = {
            "username": self.person, "email": self.person, "emailVerified": True, "enabled": True,
            "firstName": "Anna", "lastName": "Example",
            "credentials": [{"type": "password", "value": self.secret(self.person)}],
        }  # fmt: skip
        # 77aa lacks the scope "profile", so its tokens have no preferred_username.
        applications = [
            {
                "clientId": name, "secret": self.secret(name), "serviceAccountsEnabled": True,
                "directAccessGrantsEnabled": True, "protocolMappers": [_for_brokers()], **more,
            } for name, more in (("9c1e", {}), ("77aa", {"defaultClientScopes": ["email"]}))
        ]  # fmt: skip
        shell = {
            "clientId": "kafka-shell", "publicClient": True, "redirectUris": ["http://localhost"],
            "protocolMappers": [_for_brokers()],
        }  # fmt: skip
        clients = [*applications, shell]
        return {"realm": REALM, "enabled": True, "users": [person], "clients": clients}

    def _ask(self, url: str, token: str = "", data: bytes | None = None) -> Any:
        request = Request(url, data)
        if token:
            request.add_header("Authorization", f"Bearer {token}")
            request.add_header("Content-Type", "application/json")
        trusts = ssl.create_default_context(cafile=str(self.authorities))
        with urlopen(request, context=trusts) as answer:
            return json.loads(answer.read() or b"null")

    def token(self, client: str, **form: str) -> str:
        """Return an application's token, or a user's if *form* has a password grant."""
        asked = {
            "client_id": client, "client_secret": self.secret(client),
            "grant_type": "client_credentials", **form,
        }  # fmt: skip
        return str(
            self._ask(f"{self._pages}/token", data=urlencode(asked).encode())["access_token"]
        )

    def rotate(self) -> None:
        """Signs with a new key from now on."""
        form = {"grant_type": "password", "client_id": "admin-cli", "username": _ADMIN}
        form["password"] = self.secret(_ADMIN)
        pages = f"{self.url}/realms/master/protocol/openid-connect/token"
        token = self._ask(pages, data=urlencode(form).encode())["access_token"]
        realm = f"{self.url}/admin/realms/{REALM}"
        key = {
            "name": "new", "providerId": "rsa-generated", "parentId": self._ask(realm, token)["id"],
            "providerType": "org.keycloak.keys.KeyProvider", "config": {"priority": ["1000"]},
        }  # fmt: skip
        self._ask(f"{realm}/components", token, json.dumps(key).encode())


def log_in(authorities: str, person: str, password: str, url: str) -> None:
    trusts = ssl.create_default_context(cafile=authorities)
    browser = build_opener(HTTPCookieProcessor(CookieJar()), HTTPSHandler(context=trusts))
    with browser.open(url) as page:
        found = re.search(r'action="([^"]+)"', page.read().decode())
    assert found, "no page to log in"
    form = urlencode({"username": person, "password": password}).encode()
    browser.open(html.unescape(found[1]), form).close()


if __name__ == "__main__":
    log_in(*sys.argv[1:])
