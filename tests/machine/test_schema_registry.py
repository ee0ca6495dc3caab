"""The recipe in docs/schema-registry.md, with the real registry, bundles and broker.

Settings and commands come from the page. Only paths, ports, names and secrets are replaced.
"""

import base64
import json
import os
import re
import shlex
import shutil
import socket
import ssl
import subprocess
import textwrap
import urllib.request
from contextlib import suppress
from urllib.error import HTTPError

import pyrage
import pytest
from confluent_kafka import KafkaError
from confluent_kafka.admin import AdminClient

from lab.dist.__main__ import KAFKA_4
from lab.state import PROJECT
from strongbox.custody.age_identity import create_age_identity
from strongbox.roles.access.operations import make_access_change_call
from strongbox.wiring.access import desired_access_state
from tests.fake.conftest import ended, forked_run
from tests.machine.conftest import free_ports
from tests.support.execution import conda_forge
from tests.support.execution.speed import HANGS_S, JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import call_locally
from tests.support.local.access import NAME
from tests.support.local.frameworks import CANARY, class_path, run_for_output
from tests.support.local.local_cluster import LocalCluster
from tests.support.pki.ca_directory import WORDS, directory_of
from tests.support.pki.tls import CLUSTER, FastAge, canary
from tests.support.roles.access.settings import cluster

__all__ = ["class_path"]
pytestmark = [
    takes_long,
    pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not in PATH"),
]
PAGE = (PROJECT / "docs/schema-registry.md").read_text()
ONE_BROKER = {
    "default.replication.factor": 1,
    "offsets.topic.replication.factor": 1,
    "offsets.topic.num.partitions": 1,
}


@pytest.fixture
def java_21():
    """The launcher of the oldest Java that runs the registry, which Debian 12 lacks."""
    with conda_forge.installed("--no-deps", "openjdk=21") as prefix:
        yield f"{prefix}/lib/jvm/bin/java"


def read_blocks(language, replacements):
    text = PAGE
    for old, new in replacements.items():
        assert old in text
        text = text.replace(old, new)
    return [*map(textwrap.dedent, re.findall(rf"(?s)```{language}\n(.*?) *```", text))]


def issue_bundles(ready, folder, declaration, commands):
    """Create a cluster's folder with CAs, run the commands, and install their bundles."""
    shared = {
        "common_cluster": CLUSTER, "common_hostname": NAME, "volumes_unencrypted": True,
        "kafka_archive": "kafka.tgz", "kafka_broker_id": 1, "controller_id": 1001,
        "kafka_default_replication_factor": 1, "kafka_min_insync_replicas": 1,
        "kafka_allow_acks_from_one_replica": True,
    }  # fmt: skip
    for name, text in {
        "inventories/one.py": f"brokers = controllers = [('@fake/one', {shared!r})]",
        "group_data/all.py": declaration,
        "config.py": (PROJECT / "config.py").read_text(),
    }.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    for line in ["strongbox ca init", *commands.splitlines()]:
        words, secret = shlex.split(line), {"STRONGBOX_CA_PASSPHRASE": WORDS}
        ended(forked_run(ready, folder, words, secret, cwd=folder), 0)
        if "--location" in words:
            shutil.copytree(folder / "clients" / words[3], words[-1], dirs_exist_ok=True)
    directory = directory_of(folder / "ca" / CLUSTER)
    return directory.cas, directory.keyring


def make_server_certificate(folder):
    folder.mkdir()
    run_for_output(
        "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=registry",
        "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "server.key", "-out", "server.pem",
        cwd=folder,
    )  # fmt: skip
    return shutil.copy(folder / "server.pem", folder / "ca.pem")


def test_recipe_registers_a_schema_and_leaves_only_ciphertext_on_the_broker(
    ready, class_path, java_21, tmp_path, monkeypatch
):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    etc, home, (https, http, management, client) = tmp_path / "etc", tmp_path / "app", free_ports(4)
    (etc / "billing").mkdir(parents=True)
    passwords = {"shop": canary(), "billing": canary()}
    replacements = {
        "/etc/": f"{etc}/",
        "age1…": create_age_identity(etc / "billing/reader.age"),
        "registry.example.com": "127.0.0.1",
        "8443": str(https),
        **{f"{name.upper()}_PASSWORD": it for name, it in passwords.items()},
    }
    (declaration,) = read_blocks("python", replacements)
    issue, install, trust = read_blocks("sh", replacements)
    server, common, shop, billing = read_blocks("properties", replacements)
    download, start = map(shlex.split, install.splitlines())
    assert "apicurio-registry-serdes-avro-serde:2.6.8.Final" in PAGE  # as in frameworks/pom.xml

    cas = issue_bundles(
        ready, tmp_path / "folder", f"{declaration}kafka_client_port = {client}", issue
    )
    tls = ssl.create_default_context(cafile=make_server_certificate(etc / "registry-https"))
    run_for_output(*shlex.split(trust), cwd=tmp_path)
    (home / "config").mkdir(parents=True)
    (home / "config/application.properties").write_text(server)
    run_for_output(*download, cwd=home)

    def ask(path, user=None, body=None):
        """Return the status and text of the registry's reply."""
        headers = {"Content-Type": "application/json"}
        if user:
            login = f"{user}:{passwords.get(user, 'wrong')}".encode()
            headers["Authorization"] = f"Basic {base64.b64encode(login).decode()}"
        request = urllib.request.Request(f"https://127.0.0.1:{https}/apis/{path}", body, headers)
        try:
            with urllib.request.urlopen(request, timeout=HANGS_S, context=tls) as reply:
                return reply.status, reply.read().decode()
        except HTTPError as error:
            return error.code, error.read().decode()

    (tmp_path / "kafka").mkdir()
    with LocalCluster(tmp_path / "kafka", KAFKA_4, cas=cas) as kafka:
        kafka.start_controller()
        broker = kafka.start_broker(1, {}, properties=ONE_BROKER, client_port=client)
        until(broker.is_started, "the broker")
        declared = {}
        exec(declaration, {}, declared)
        settings = {key: it for key, it in declared.items() if not key.startswith("_")}
        connection = kafka.connect_as_broker(broker)
        call_locally(make_access_change_call(connection, desired_access_state(cluster(**settings))))

        local = {"http.host": "127.0.0.1", "http.port": http, "management.port": management}
        options = [f"-Dquarkus.{key}={value}" for key, value in local.items()]
        log = home / "log"
        with log.open("w") as file:
            registry = subprocess.Popen(
                [java_21, *JAVA[1:3], "-Xmx512m", *options, *start[1:]],
                cwd=home, stdout=file, stderr=file, env={"PATH": os.defpath},
            )  # fmt: skip
        kafka.callback(registry.wait)
        kafka.callback(registry.kill)

        def is_ready():
            assert registry.poll() is None, log.read_text()[-5000:]
            with suppress(OSError):
                url = f"http://127.0.0.1:{management}/health/ready"
                return urllib.request.urlopen(url, timeout=HANGS_S).status == 200
            return False

        until(is_ready, "the registry")

        # A record makes the round trip, without headers, and its schema is registered.
        for name, own in {"shop": shop, "billing": billing}.items():
            bundle = (etc / name / "client-messages.properties").read_text()
            (tmp_path / name).write_text(bundle + common + own)
        output = run_for_output(
            *JAVA, "-cp", class_path, "RegistryClient", "shop", "billing", cwd=tmp_path
        )
        assert 'result: {"buyerName": "NAME"} []' in output
        artifacts = "registry/v3/groups/default/artifacts"
        status, schema = ask(f"{artifacts}/orders-value/versions/1/content", "billing")
        assert (status, json.loads(schema)["name"]) == (200, "Order")

        # The broker has the schema, but the record only as ciphertext.
        (record,) = broker.folder.rglob("orders-0/*.log")
        (journal,) = broker.folder.rglob("registry-journal-0/*.log")
        assert record.stat().st_size and b"buyerName" in journal.read_bytes()
        assert "compression.type" not in (tmp_path / "shop").read_text(), "it could hide the text"
        files = [it for it in broker.folder.rglob("*") if it.is_file() and "index" not in it.suffix]
        assert [it for it in (*files, log) if CANARY.encode() in it.read_bytes()] == []

        # The registry checks the brokers' names, needs no further ACL, and has none for `orders`.
        checks = re.findall(r"ssl.endpoint.identification.algorithm = (.*)", log.read_text())
        assert {*checks} == {"https"}
        assert "AuthorizationException" not in log.read_text()
        lines = (etc / "registry/librdkafka.properties").read_text().splitlines()
        as_registry = AdminClient(dict(it.split("=", 1) for it in lines if it[:1].isalpha()))
        error = as_registry.list_topics("orders", timeout=HANGS_S).topics["orders"].error
        assert error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED

        # Its own ports.
        for path in (artifacts, "registry/v2/ids/globalIds/1", "ccompat/v7/subjects"):
            assert [ask(path, it)[0] for it in (None, "stranger", "billing")] == [401, 401, 200]
        new = b'{"artifactId": "other", "artifactType": "AVRO"}'
        assert [ask(artifacts, it, new)[0] for it in ("billing", "shop")] == [403, 200]
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", http))
        assert re.search(rf"listening on https?://127\.0\.0\.1:{management}", log.read_text())
