"""A KRaft controller's host and files, for several test files."""

from dataclasses import replace

from strongbox.engine.settings import CommonSettings
from strongbox.pki.keystores import StoreType, build_store_paths
from strongbox.roles.controller.files import (
    STORE,
    ControllerHost,
    ControllerLayout,
    render_controller_files,
)
from strongbox.roles.controller.settings import ControllerSettings
from strongbox.services.broker_controller_common import QuorumAccess
from tests.support.hosts.host_files import LOG, written
from tests.support.roles.kafka.files import PEM, PKCS12
from tests.support.roles.kafka.files import host as broker

COMMON = CommonSettings(cluster="payments", hostname="c1.example.test", addresses=("10.0.0.1",))
SERVERS = [f"c{number}.example.test:9096" for number in (1, 2, 3)]


def store(kind=StoreType.PEM):
    return build_store_paths(f"{ControllerLayout(COMMON.base_dir).tls}/{STORE}", kind)


def settings(**of):
    return ControllerSettings.load({"controller_id": 1001, "kafka_archive": "kafka.tgz", **of})


def host(kind=StoreType.PEM, **of):
    return ControllerHost(
        settings=settings(**of),
        common=COMMON,
        software="/opt/strongbox/dist/0123456789abcdef",
        log=replace(LOG, unit="kafka-controller"),
        quorum=QuorumAccess(SERVERS, store(kind), 1001, SERVERS[0]),
        declared=[1001, 1002, 1003],
        super_users=["User:broker@cluster", "User:admin@operators"],
        of_cluster={"min.insync.replicas": "2"},
    )


def text(of, name):
    return written(render_controller_files(of), name).content


def of_both(kind):
    return PEM if kind is StoreType.PEM else PKCS12


def in_kraft(kind=StoreType.PEM):
    internal = build_store_paths("/srv/strongbox/kafka/tls/internal", kind)
    stores = replace(PEM, internal=internal)
    return replace(broker(stores), ensemble=None, quorum=QuorumAccess(SERVERS, internal, 1))
