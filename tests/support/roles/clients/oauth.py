"""Client bundles that log in with OIDC, for several test files."""

import os
import subprocess
import sys

import pytest

from strongbox.roles.clients.client_bundle import BundleClient, ClientCertIssuer, create_bundle
from strongbox.roles.clients.oauth_config import OAuthClientConfig
from tests.support.execution.speed import HANGS_S, nobody
from tests.support.oidc.identity_provider import Provider
from tests.support.pki.tls import YEAR, make_cluster, rsa_key, with_anchor
from tests.support.roles.clients.check_connection import NOW


@pytest.fixture(scope="module")
def cluster():
    return make_cluster(NOW)


@pytest.fixture
def provider(tmp_path):
    made = Provider(tmp_path, key=rsa_key())
    made.interval_s = 0
    made.start()
    yield made
    made.stop()


def made(cluster, provider, parent, **bearer):
    """Create a bundle for a broker that does not exist."""
    authorities, keyring = cluster
    issuer = ClientCertIssuer(with_anchor(authorities, parent / "ca/payments"), keyring, YEAR, NOW)
    login = OAuthClientConfig(
        **{
            "issuer": provider.issuer, "endpoint": f"{provider.issuer}/token", "claim": "azp",
            "audience": "kafka", "values": ["billing"], "provider_cas": [provider.root], **bearer,
        }
    )  # fmt: skip
    client = BundleClient("billing", listener="STAFF", login=login)
    with nobody() as (_, port):
        return create_bundle(
            parent / "clients", client, issuer, bootstrap=[f"localhost:{port}"]
        ).folder


def filled_in(bundle, secret):
    """Fill in the client secret, as the bundle's owner does."""
    for file in bundle.glob("*.properties"):
        file.write_text(file.read_text().replace("YOUR-SECRET", secret))
    return bundle


PEOPLE = {"claim": "preferred_username", "values": ["@example.com"], "person_client": "kafka-shell"}


def log_in(bundle, provider, *command):
    """Run login.py with a simulated browser whose user is already logged in."""
    return subprocess.run(
        [sys.executable, "-I", "-S", bundle / "login.py", *command],
        env={**os.environ, "BROWSER": provider.browser, "XDG_RUNTIME_DIR": str(bundle.parent)},
        capture_output=True, text=True, check=False, timeout=HANGS_S,
    )  # fmt: skip
