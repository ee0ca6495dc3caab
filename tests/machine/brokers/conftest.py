"""Two real brokers of each Kafka release, which all files of this package share."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.load import read_properties
from strongbox.pki.keystores import StoreType
from strongbox.roles.kafka.layout import BrokerLayout
from tests.support.local.access import RELEASES, Java, Ours, compile_ours
from tests.support.local.brokers.cluster import (
    COMPANY,
    LIST,
    Running,
    all_stores,
    declared,
    listed,
    start_with_controller,
    start_with_zookeeper,
)
from tests.support.local.software import jars
from tests.support.pki.tls import make_cluster


@pytest.fixture(scope="package", params=RELEASES, ids=lambda release: release.version)
def libs(request: pytest.FixtureRequest) -> Path:
    return jars(request.param)


@pytest.fixture(scope="package")
def ours(libs: Path) -> Ours:
    return compile_ours(libs)


@pytest.fixture(scope="package")
def broker(ours: Ours, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    folder = tmp_path_factory.mktemp("broker")
    of = make_cluster(datetime.datetime.now(datetime.UTC))
    Path(BrokerLayout(str(folder)).tls).mkdir(parents=True)
    kinds = (StoreType.PKCS12, StoreType.PEM)
    brokers = [
        declared(folder / str(number), number, all_stores(folder, of, kind))
        for number, kind in enumerate(kinds, 1)
    ]
    (folder / LIST).write_bytes(listed(brokers[0], COMPANY))
    with Java(folder, ours) as java:
        start = start_with_zookeeper if ours.release.zookeeper else start_with_controller
        node = start(java, of, brokers)
        yield Running(node, brokers[0], of, java.log, java.run)


@pytest.fixture(scope="package")
def admin_config(broker: Running, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    bundle = broker.bundle(tmp_path_factory.mktemp("admin"), "admin", "INTERNAL")
    return read_properties(bundle / "librdkafka.properties")
