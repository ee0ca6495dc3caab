"""A project folder for the client command, for several test files."""

import pytest

from tests.support.cli.site import create_site
from tests.support.pki.tls import canary

LISTENERS = {
    "EDGE": {"port": 9095},
    "PARTNERS": {"port": 9096, "auth": "scram"},
    "BOTH": {"port": 9097, "auth": "certificate+scram"},
}


@pytest.fixture
def site(tmp_path, monkeypatch):
    secret = tmp_path / "secret"
    secret.touch(0o600)
    secret.write_text(canary())
    settings = {"kafka_listeners": LISTENERS, "kafka_users": {"billing": {"sha512_file": "secret"}}}
    return create_site(tmp_path, monkeypatch, settings)


def as_released(site):
    """Strip the bundle options from the issued certificates' files, which early releases lack."""
    for record in site.folder.glob("ca/*/issued/*.pem"):
        record.write_text(record.read_text()[record.read_text().index("-----") :])
