"""A broker's host and files, for several test files."""

import datetime
from dataclasses import replace

from strongbox.engine.settings import CommonSettings
from strongbox.pki.keystores import StoreType, build_store_paths
from strongbox.roles.kafka.files import render_broker_files
from strongbox.roles.kafka.layout import CHROOT, BrokerHost, BrokerLayout, ListenerStores
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.services.broker_controller_common import ZookeeperAccess
from tests.support.hosts import host_files
from tests.support.hosts.host_files import LOG, written
from tests.support.pki import signing_ca

COMMON = CommonSettings(cluster="payments", hostname="kafka1.example.test")
COMPANY = signing_ca.root("Company root", datetime.datetime.now(datetime.UTC)).certificate


def stores(kind):
    tls = BrokerLayout(COMMON.base_dir).tls
    return ListenerStores(
        *(build_store_paths(f"{tls}/{name}", kind) for name in ("internal", "client"))
    )


PEM, PKCS12 = stores(StoreType.PEM), stores(StoreType.PKCS12)


def shown(of):
    """Return the stores for the connection to ZooKeeper."""
    kind = StoreType.PKCS12 if of.internal.password else StoreType.PEM
    return build_store_paths(f"{BrokerLayout(COMMON.base_dir).tls}/zookeeper", kind)


def host(of=PEM, common=COMMON, **settings):
    data = {"kafka_broker_id": 1, "kafka_archive": "kafka.tgz", **settings}
    return BrokerHost(
        settings=KafkaSettings.load(data),
        common=common,
        ensemble=ZookeeperAccess(
            [f"zk{n}.example.test:2182" for n in (3, 1, 2)], CHROOT, shown(of)
        ),
        brokers=[f"kafka{n}.example.test:9093" for n in (2, 1, 3)],
        stores=of,
        software="/opt/strongbox/dist/0123456789abcdef",
        log=replace(LOG, unit="kafka"),
        read_ca_file=lambda _: [COMPANY],
    )


def file(of, name):
    return written(render_broker_files(of), name)


def properties(of, name="server.properties"):
    return host_files.properties(file(of, name).content)
