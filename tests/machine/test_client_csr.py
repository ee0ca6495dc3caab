"""The manual's commands for an application that keeps its key, against a real broker."""

import datetime
import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from strongbox.pki.client_csr import load_client_public_key
from strongbox.pki.client_keys import hash_public_key
from strongbox.roles.clients.client_bundle import BundleClient, ClientCertIssuer, create_bundle
from strongbox.roles.clients.standalone.client_properties import parse_client_properties
from tests.support.execution.speed import HANGS_S, JAVA
from tests.support.execution.thorough import takes_long
from tests.support.local.access import NAME, libs, ours
from tests.support.local.revocation import server
from tests.support.pki.tls import YEAR, with_anchor

__all__ = ["libs", "ours", "server"]
_PAGE = (Path(__file__).parents[2] / "docs/client-setup.md").read_text()
_SECTION = _PAGE.partition("\n## Keep the key with the application\n")[2].partition("\n## ")[0]


def _run(folder, *command):
    environment = os.environ | {"JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"}
    result = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, timeout=HANGS_S,
        stdin=subprocess.DEVNULL, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def _follow_manual(folder, words):
    (block,) = (it for it in re.findall(r"(?s)```sh\n(.*?)```", _SECTION) if words in it)
    # Each keytool reads the password that a person would type.
    typing = 'keytool() { printf "s3cret-1\\ns3cret-1\\n" | command keytool "$@"; }\n'
    return _run(folder, "sh", "-ec", typing + textwrap.dedent(block))


@takes_long
@pytest.mark.parametrize(
    ("create", "combine", "files"),
    [
        ("-newkey", "pkcs12 -export", ("client", "client-pkcs12", "librdkafka")),
        ("-genkeypair", "-importcert", ("client-pkcs12",)),
    ],
)
def test_application_connects_with_its_own_key(server, ours, tmp_path, create, combine, files):
    _follow_manual(tmp_path, create)
    key = load_client_public_key(tmp_path / "billing.csr")
    assert hash_public_key(key) in _follow_manual(tmp_path, "sha256")
    (cas, keyring), address = server.cas, f"{NAME}:{server.ports['CLIENT']}"
    now = datetime.datetime.now(datetime.UTC)
    issuer = ClientCertIssuer(with_anchor(cas, tmp_path / "ca/cluster"), keyring, YEAR, now)
    client = BundleClient("billing", public_key=key)
    for renew in (False, True):
        (tmp_path / "billing/own.p12").unlink(missing_ok=True)
        bundle = create_bundle(tmp_path, client, issuer, bootstrap=[address], renew=renew).folder
        _follow_manual(bundle, combine)
    for name in files:
        file = bundle / f"{name}.properties"
        assert f"ok    {address}" in _run(bundle, sys.executable, "check.py", file)
        if name == "librdkafka":
            config = parse_client_properties(file.read_bytes()) | {"broker.address.family": "v4"}
            assert AdminClient(config).list_topics(timeout=HANGS_S).brokers
        else:
            tool = "org.apache.kafka.tools.ClusterTool", "cluster-id", "--bootstrap-server", address
            assert "A" * 21 in _run(bundle, *JAVA, "-cp", ours.classpath, *tool, "--config", file)
