"""A Connect worker's host, for several test files."""

from dataclasses import replace

from strongbox.engine.settings import CommonSettings
from strongbox.pki.keystores import StoreType, build_store_paths
from strongbox.roles.connect.files import ConnectHost, ConnectWorker
from strongbox.roles.connect.settings import ConnectSettings
from tests.support.hosts.host_files import LOG

COMMON = CommonSettings(cluster="payments", hostname="connect1.test", addresses=("10.0.0.1",))
WORKER = ConnectWorker("connect1", "connect1.test", 8083, "payments", "/srv/strongbox")


def host(kind=StoreType.PEM, **of):
    return ConnectHost(
        settings=ConnectSettings.load({"kafka_archive": "kafka.tgz", **of}),
        common=COMMON,
        software="/opt/strongbox/dist/0123456789abcdef",
        log=replace(LOG, unit="kafka-connect"),
        worker=WORKER,
        brokers=["kafka1.test:9094", "kafka2.test:9094"],
        replication_factor=3,
        rest=build_store_paths(WORKER.keystore_base_path("rest"), StoreType.PKCS12),
        kafka=build_store_paths(WORKER.keystore_base_path("kafka"), kind),
        others=["connect2.test:8083"],
    )
