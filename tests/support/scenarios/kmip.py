"""A KMIP server in a scenario's network, which wraps the keys of its volumes."""

from contextlib import ExitStack

import pytest

from tests.support.key_services.kmip import Platform
from tests.support.key_services.lab_key_servers import KMIP


@pytest.fixture(scope="module")
def kmip(cluster, in_lab):
    """Its keys and certificates are in the lab's folder, so a continued scenario finds them."""
    folder = cluster.lab.folder / "kmip"
    folder.mkdir(exist_ok=True)
    with ExitStack() as stack:
        server = in_lab(stack.enter_context, Platform(folder, listen=("127.0.0.1", KMIP)))
        server.certificate("kafka")  # each start has a new CA
        yield server


def declare_kmip(cluster, kmip, in_lab):
    """Declare a new key of the server as custody."""
    key = cluster.state["kmip_key"] = in_lab(kmip.create, "kafka")
    certificate, private_key = kmip.certificate("kafka")
    cluster.declare(
        custody_kind="kmip",
        custody_kmip_servers=[kmip.server],
        custody_kmip_key=key,
        custody_kmip_ca_file=kmip.ca_file,
        custody_kmip_certificate=certificate,
        custody_kmip_private_key=private_key,
    )


def remove_kmip_settings(cluster):
    names = [name for name in cluster.state["declared"]["all"] if name.startswith("custody_kmip_")]
    cluster.declare(**dict.fromkeys(names))
