"""A real broker enforces the revocations that it missed or lost, and waits for a restore's end."""

import datetime
import os
import subprocess
from functools import partial

import pytest
from confluent_kafka import admin

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.engine.host.path_probes import sha256_of_file
from strongbox.engine.host.probe_helpers import CallError
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki.external_crls import convert_listener_crls
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.revoked_hosts import NO_SERIAL
from strongbox.protocol.any_server_query import (
    ServerConnection,
    fetch_cluster_metadata,
    query_any_server,
)
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access.admin_requests import fetch_acls
from strongbox.roles.access.host.reconcile import apply_access, compare_access, list_access
from strongbox.roles.access.plan import DesiredAccess, Topic
from strongbox.roles.access.stored_revocations import encode_revocations, split_crl
from strongbox.roles.tls.host import revocation_file
from tests.machine.conftest import free_ports
from tests.support.clients.tls_connections import ALL, HeldConnection, TlsClient
from tests.support.execution.speed import HANGS_S, WAIT_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import NAME, Java, compile_ours, stored, write_trust
from tests.support.local.revocation import Broker
from tests.support.local.software import jars
from tests.support.pki.crls import CrlIssuer
from tests.support.pki.tls import CLUSTER, make_cluster

_DAY = datetime.timedelta(days=1)
_MODES = {
    "kraft-4": (KAFKA_4, False),
    "zookeeper": (KAFKA_3, True),
    "kraft-3": (KAFKA_3, False),
}
_BROKER = partial(profiles.broker_client_listener, logs_in=True)


def _now():
    return datetime.datetime.now(datetime.UTC)


class Node:
    """A broker with its own list. CLIENT is for the cluster's certificates, and COMPANY for
    external ones.
    """

    def __init__(self, cluster, number):
        self.cluster, self.folder = cluster, cluster.folder / str(number)
        self.folder.mkdir()
        self.list, self.config = self.folder / "revoked", self.folder / "server.properties"
        self.ports = dict(zip(("CLIENT", "COMPANY", "INTERNAL"), free_ports(3), strict=True))
        listeners = [f"{name}://{NAME}:{port}" for name, port in self.ports.items()]
        text = f"""
log.dirs={self.folder}/data
log.cleaner.enable=false
num.network.threads=1
inter.broker.listener.name=INTERNAL
listener.security.protocol.map=CLIENT:SSL,COMPANY:SSL,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
ssl.client.auth=required
ssl.engine.factory.class=strongbox.RenewedTls
ssl.principal.mapping.rules=RULE:^.*,OU=brokers,.*$/broker@cluster/,RULE:^CN=([^,]+),.*$/$1/
super.users=User:ANONYMOUS;User:broker@cluster;User:admin
strongbox.uses={self.folder}/uses
strongbox.audit={self.folder}/audit
strongbox.audit.host={NAME}
strongbox.audit.period.s=5
strongbox.audit.describes=false
strongbox.audit.most={2**30}
"""
        (self.folder / "audit").mkdir()
        for name, store in cluster.stores.items():
            for kind in ("keystore", "truststore"):
                prefix = f"listener.name.{name.partition('-')[0]}.ssl.{kind}"
                text += f"{prefix}.type=PEM\n{prefix}.location={getattr(store, kind)}\n"
        if cluster.has_zookeeper:
            text += f"""
broker.id={number}
zookeeper.connect=127.0.0.1:{cluster.port}
zookeeper.session.timeout.ms=60000
zookeeper.connection.timeout.ms=600000
authorizer.class.name=strongbox.RightsInZookeeper
"""
        else:
            listeners += [f"CONTROLLER://{NAME}:{cluster.port}"] if number == 1 else []
            text += f"""
node.id={number}
process.roles={"broker,controller" if number == 1 else "broker"}
controller.quorum.voters=1@{NAME}:{cluster.port}
controller.listener.names=CONTROLLER
initial.broker.registration.timeout.ms=600000
authorizer.class.name=strongbox.Rights
"""
        self.config.write_text(f"{text}listeners={','.join(listeners)}\n")
        if not cluster.has_zookeeper:
            tool = ["kafka.tools.StorageTool", "format", "-t", "A" * 21 + "Q", "-c", self.config]
            subprocess.run([*cluster.java.command, *tool], check=True, timeout=HANGS_S)
        self.launch()

    def launch(self):
        java, folders = self.cluster.java, ("RUNTIME_DIRECTORY", "STATE_DIRECTORY")
        program, *options = java.command
        with java.console.open("a") as console:
            self.process = subprocess.Popen(
                [program, f"-Dstrongbox.revoked={self.list}", *options, *java.main, self.config],
                stdout=console, stderr=console, cwd=self.folder,
                env=os.environ | dict.fromkeys(folders, str(self.folder)),
            )  # fmt: skip
        java.processes.append(self.process)

    def stop(self):
        self.process.terminate()
        self.process.wait(HANGS_S)

    def start(self, *refused):
        """Start it, and try these keystores before any other client, until it serves."""
        self.launch()
        self.wait(*refused)

    def wait(self, *refused):
        def serves():
            assert self.process.poll() is None, self.cluster.java.log.read_text()[-3000:]
            try:
                assert not any(self.accepts(*it) for it in refused)
                return self.accepts(self.cluster.own.file)
            except ConnectionRefusedError, TimeoutError:
                return False

        until(serves, "the broker's start", 0.05)
        assert not any(self.accepts(*it) for it in refused)

    def accepts(self, keystore, listener="CLIENT"):
        return TlsClient(("127.0.0.1", self.ports[listener]), keystore).can_connect()

    def connect(self, client):
        trusted = self.cluster.stores["client"].truststore
        return ServerConnection((f"{NAME}:{self.ports['CLIENT']}",), str(client.file), trusted)

    def extend_list(self, *entries, crls=()):
        revocation_file.extend_host_revocations([*map(str, entries)], [*crls], [], str(self.list))
        self.wait_for_list()

    def wait_for_list(self):
        loaded = self.folder / "revocations"
        until(lambda: loaded.exists() and loaded.read_text() == sha256_of_file(self.list), "it")


class Cluster:
    """Broker 1 stays up, with the controller or ZooKeeper. Broker 2 is stopped and started."""

    issue = Broker.issue

    def __init__(self, java, has_zookeeper):
        self.java, self.folder, self.has_zookeeper = java, java.folder, has_zookeeper
        self.cas, self.company = make_cluster(_now() - 100 * _DAY), CrlIssuer()
        self.own = self.issue("own", profile=_BROKER)
        (self.port,) = free_ports(1)
        spec = profiles.broker_client_listener(CLUSTER, NAME)
        self.stores = {
            name: stored(str(self.folder / name), spec, self.cas)
            for name in ("client", "company-outside")
        }
        write_trust(self.stores["company-outside"], [self.company.certificate])
        if has_zookeeper:
            config = self.folder / "zoo.cfg"
            config.write_text(
                f"dataDir={self.folder}/zk\nclientPort={self.port}\n"
                "clientPortAddress=127.0.0.1\nadmin.enableServer=false\n"
            )
            java.start("org.apache.zookeeper.server.quorum.QuorumPeerMain", str(config))
        self.first = Node(self, 1)
        self.first.wait()
        self.second = Node(self, 2)
        self.second.wait()
        self.connection = self.first.connect(self.own)

    def apply(self, **desired):
        apply_access(self.connection, DesiredAccess(**desired), "")

    def store(self, *lines):
        self.apply(acls=encode_revocations(lines))

    def make_crl(self, *serials, age):
        file = self.folder / "company.crl"
        file.write_bytes(self.company.crl(*serials, age=age))
        (line,) = convert_listener_crls("COMPANY", [file], [self.company.certificate], _now())
        return line

    def open_admin(self, node, client):
        return admin.AdminClient({
            "bootstrap.servers": f"{NAME}:{node.ports['CLIENT']}", "broker.address.family": "v4",
            "security.protocol": "ssl", "log_level": 0, "ssl.key.location": str(client.file),
            "ssl.ca.location": self.stores["client"].truststore,
            "ssl.certificate.location": str(client.file),
        })  # fmt: skip


@pytest.fixture(
    scope="module",
    params=[it if it == "kraft-4" else pytest.param(it, marks=takes_long) for it in _MODES],
)
def cluster(request, tmp_path_factory):
    release, has_zookeeper = _MODES[request.param]
    with Java(tmp_path_factory.mktemp("stored"), compile_ours(jars(release))) as java:
        yield Cluster(java, has_zookeeper)


def test_broker_that_was_off_refuses_the_revoked_from_its_first_connection(cluster):
    node, write = cluster.second, cluster.company.write_keystore
    leaked, old = cluster.issue("orders"), cluster.issue("billing", age=_DAY)
    kept, renewed = cluster.issue("orders"), cluster.issue("billing")
    host = cluster.issue("kafka4.test", age=_DAY, profile=_BROKER)
    by_serial, by_crl, valid = (write(cluster.folder / f"{it}.pem", it) for it in (7, 2**99, 9))
    refused = [(it.file,) for it in (leaked, old, host)]
    refused += [(it, "COMPANY") for it in (by_serial, by_crl)]
    node.extend_list(crls=[cluster.make_crl(age=1)])
    assert all(node.accepts(*it) for it in refused)
    node.stop()
    parts = split_crl(cluster.make_crl(*range(2**98, 2**98 + 3000), 2**99, age=0.5))
    assert len(parts) > 1
    cluster.store(
        RevocationEntry(leaked.subject, leaked.serial),
        RevocationEntry(old.subject, "", renewed.start, (renewed.serial,)),
        RevocationEntry(host.subject, "", int(_now().timestamp()), (NO_SERIAL,)),
        RevocationEntry("CN=branch,O=bank", "7"),
        "before an invalid line",
        *parts,
    )
    node.start(*refused)
    assert node.accepts(kept.file) and node.accepts(renewed.file)
    assert node.accepts(valid, "COMPANY")

    # A broker that creates such an entry cannot cut a running one off from the others.
    until(lambda: not cluster.first.accepts(leaked.file), "the running broker")
    assert cluster.first.accepts(host.file)
    # The list ends a CRL's hold, and has the last word on servers.
    node.extend_list(crls=[cluster.make_crl(age=0)])
    assert node.accepts(by_crl, "COMPANY") and node.accepts(host.file)
    assert not node.accepts(leaked.file)


def test_deleted_list_lifts_nothing_even_after_a_restart(cluster):
    node, leaked = cluster.second, cluster.issue("deleted")
    entry = RevocationEntry(leaked.subject, leaked.serial)
    node.extend_list(entry)
    node.list.unlink()
    until(lambda: str(node.list) in (node.folder / "task-stores").read_text(), "the task's error")
    assert "previous revocations stay in force" in cluster.java.log.read_text()
    assert not node.accepts(leaked.file)
    node.stop()
    node.start((leaked.file,))
    node.extend_list(entry)
    until(lambda: (node.folder / "task-stores").read_text().endswith(" running \n"), "a success")


def test_stored_entry_is_no_undeclared_acl_and_goes_only_after_the_lists(cluster):
    leaked = cluster.issue("guarded")
    entry, unlisted = RevocationEntry(leaked.subject, leaked.serial), RevocationEntry("CN=a/b", "1")
    acls = encode_revocations([entry])
    for node in (cluster.first, cluster.second):
        node.extend_list(entry)
    cluster.store(entry, unlisted)
    diff = compare_access(cluster.connection, DesiredAccess(complete=frozenset({"acls"})))
    assert not diff.changes and not diff.others["acls"]
    assert not list_access(cluster.connection).acls

    client = cluster.open_admin(cluster.first, cluster.issue("admin"))
    everything = admin.AclBindingFilter(
        admin.ResourceType.ANY, None, admin.ResourcePatternType.ANY, None, None,
        admin.AclOperation.ANY, admin.AclPermissionType.ANY,
    )  # fmt: skip
    assert len(client.describe_acls(everything, request_timeout=WAIT_S).result()) >= 2
    with pytest.raises(Exception, match="a certificate is revoked, so this request deleted no ACL"):
        client.delete_acls([everything], request_timeout=WAIT_S)[everything].result()
    with pytest.raises(CallError, match="is revoked"):  # as an earlier release would try
        cluster.apply(lifted=acls)
    cluster.apply(lifted=encode_revocations([unlisted]))
    remaining = list_access(cluster.connection).stored_revocations
    assert acls <= remaining and remaining.isdisjoint(encode_revocations([unlisted]))


def test_restored_broker_admits_applications_only_after_both_deploys(cluster):
    node, clients = cluster.second, {it: cluster.issue(it) for it in ("shop", "connect", "admin")}
    topics = {"bills": Topic(1, 1), "workers-lab-configs": Topic(1, 1)}
    acls = {Acl("TOPIC", "*", "LITERAL", f"User:{it}", "*", "DESCRIBE", True) for it in clients}
    cluster.apply(topics=topics, acls=frozenset(acls))
    own = node.connect(cluster.own)
    until(lambda: acls <= query_any_server(own, fetch_acls), "the ACLs")

    def list_visible_topics(name):
        connection = node.connect(clients[name])
        return {it.topic for it in query_any_server(connection, fetch_cluster_metadata).partitions}

    until(lambda: list_visible_topics("shop") == {*topics}, "the topics")
    revocation_file.begin_restore(str(node.list))
    node.wait_for_list()
    address = ("127.0.0.1", node.ports["CLIENT"])
    held = [HeldConnection(address, it.file) for it in (clients["shop"], cluster.own)]
    for deploy in ("access", "site"):
        assert list_visible_topics("admin") == {*topics}
        assert list_visible_topics("connect") == {"workers-lab-configs"}
        assert list_visible_topics("shop") == set()
        revocation_file.finish_restore_deploy(deploy, str(node.list))
        node.wait_for_list()
    assert list_visible_topics("shop") == {*topics}
    # The login of an open connection may be from the snapshot.
    assert [it.close_and_list_served() for it in held] == [ALL - {"open"}, ALL]
