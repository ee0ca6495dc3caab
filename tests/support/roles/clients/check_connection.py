"""Client bundles and their connection check, for several test files."""

import datetime
import io
import sys
from contextlib import redirect_stdout
from functools import cache

import pytest

from strongbox.roles.clients.client_bundle import BundleClient, ClientCertIssuer, create_bundle
from tests.support.pki.tls import YEAR, make_cluster, with_anchor

NOW = datetime.datetime.now(datetime.UTC)
LONG_AGO = NOW - 3 * YEAR


@pytest.fixture(scope="module")
def cluster():
    return make_cluster(LONG_AGO)


def made(cluster, parent, port=1, at=NOW):
    authorities, keyring = cluster
    issuer = ClientCertIssuer(with_anchor(authorities, parent / "ca/payments"), keyring, YEAR, at)
    servers = [f"localhost:{port}"]
    return create_bundle(
        parent / "clients", BundleClient("orders"), issuer, bootstrap=servers
    ).folder


@cache
def _compile(source):
    return compile(source, "check.py", "exec")


def check(bundle, *arguments):
    """Return the exit code and output. Runs in this process, as a subprocess starts slowly."""
    with (
        io.TextIOWrapper(io.BytesIO(), "utf-8") as output,
        redirect_stdout(output),
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(sys, "argv", ["check.py", *arguments])
        script = bundle / "check.py"
        with pytest.raises(SystemExit) as ended:
            exec(_compile(script.read_bytes()), {"__name__": "__main__", "__file__": str(script)})
        output.seek(0)
        text = output.read()
    store = bundle / "keystore.pem"
    secrets = store.read_text().splitlines()[1:3] if store.exists() else []
    assert not any(secret in text for secret in [it for it in secrets if len(it) > 40])
    assert "s3cret" not in text
    return ended.value.code, text


def change(path, old, new):
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))
