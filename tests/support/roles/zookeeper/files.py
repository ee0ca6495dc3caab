"""A ZooKeeper server's host, for several test files."""

from strongbox.engine.settings import CommonSettings
from strongbox.pki.keystores import StoreType, build_store_paths
from strongbox.roles.zookeeper import files
from strongbox.roles.zookeeper.files import ZookeeperHost, ZookeeperLayout
from strongbox.roles.zookeeper.settings import ZookeeperSettings
from tests.support.hosts.host_files import LOG

COMMON = CommonSettings(cluster="payments", hostname="zk1.example.test", addresses=("10.0.0.1",))
TLS = ZookeeperLayout(COMMON.base_dir).tls
PEM = build_store_paths(f"{TLS}/{files.STORE}", StoreType.PEM)
PKCS12 = build_store_paths(f"{TLS}/{files.STORE}", StoreType.PKCS12)


def host(store=PEM, **settings):
    data = {"zookeeper_id": 1, "zookeeper_archive": "kafka.tgz", **settings}
    return ZookeeperHost(
        settings=ZookeeperSettings.load(data),
        common=COMMON,
        members={n: f"zk{n}.example.test" for n in (1, 2, 3)},
        store=store,
        software="/opt/strongbox/dist/0123456789abcdef",
        log=LOG,
    )
