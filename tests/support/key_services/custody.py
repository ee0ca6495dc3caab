"""age identities, keys and key servers for the tests of the custody role."""

import pytest

from strongbox.custody import age_identity
from strongbox.custody.age import AgeCustody
from strongbox.custody.protocol import KeyContext
from strongbox.operator_io.secret_source import SecretSource
from tests.support.key_services.vault import running

UUID = "4c1f3f2e-8f7d-5b5e-9d58-6d2b0a3c7e11"
CONTEXT = KeyContext("payments", "kafka1.test", "main", "volume")


def local(folder, name="operator"):
    """Return age custody with one new recipient, whose age identity is in a file."""
    path = folder / f"{name}.age"
    recipient = age_identity.create_age_identity(path)
    return AgeCustody((recipient,), SecretSource(file=str(path)))


def made_kms_key(kms):
    return str(kms.create_key()["KeyMetadata"]["Arn"])


def kmip_settings(platform):
    """Return the custody settings for the KMIP server's key named ``volumes``."""
    certificate, private_key = platform.certificate("kafka")
    return {
        "custody_kind": "kmip",
        "custody_kmip_servers": [platform.server],
        "custody_kmip_key": "volumes",
        "custody_kmip_ca_file": platform.ca_file,
        "custody_kmip_certificate": certificate,
        "custody_kmip_private_key": private_key,
    }


@pytest.fixture(scope="module")
def bao(tmp_path_factory):
    """Yield a running OpenBao server with the transit key ``transit/kafka``."""
    with running(tmp_path_factory.mktemp("bao")) as server:
        server.call("transit/keys/kafka", type="aes256-gcm96")
        yield server
