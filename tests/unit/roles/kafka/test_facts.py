"""The broker probe, against files and listeners that simulate a host."""

import re
import subprocess

import pytest

from strongbox.pki.keystores import StoreType
from strongbox.roles.kafka.host import broker_probe
from tests.support.roles.kafka import partition_state
from tests.support.roles.kafka.files import file, host

stores = partition_state.stores


class Machine:
    """A folder with a broker's files."""

    def __init__(self, folder):
        self.folder, self.running, self.answers = folder, True, True

    def configure(self, *log_dirs, **settings):
        """Write a configuration as the role does, with these log dirs."""
        content = file(host(**settings), "server.properties").content.decode()
        dirs = ",".join(map(str, log_dirs))
        content = re.sub("^log.dirs=.*$", f"log.dirs={dirs}", content, flags=re.MULTILINE)
        (self.folder / "server.properties").write_text(content)

    def data(self, name="data", known="broker.id=3\n"):
        """Create a log dir, with *known* as its meta.properties if given."""
        made = self.folder / name
        made.mkdir()
        if known is not None:
            (made / "meta.properties").write_text(known)
        return made

    def observe(self):
        config, data = self.folder / "server.properties", self.folder / "data"
        return broker_probe.probe_broker(
            "kafka", [], str(config), [str(data)], ("kafka1", 9093, "", "")
        )


@pytest.fixture
def machine(tmp_path, monkeypatch):
    made = Machine(tmp_path)
    monkeypatch.setattr(
        broker_probe,
        "read_common_service_state",
        lambda *_: {"running": made.running, "disk_failures": ()},
    )
    monkeypatch.setattr(broker_probe, "query_running_broker", lambda *_: (made.answers, (), ""))
    return made


def test_host_without_kafka_reports_no_data_broker_id_or_port(machine):
    seen = machine.observe()
    assert (seen.has_data, seen.broker_id, seen.internal_port) == (False, None, None)
    assert not seen.silent


def test_broker_id_and_port_are_read_from_meta_and_server_properties(machine):
    # As written by Kafka 3.9.2 in ZooKeeper mode.
    data = machine.data(known=(
        "#\n#Tue Nov 24 14:04:25 UTC 2026\nbroker.id=12\ncluster.id=E0zFpFfLSR-rmpROuJwG7Q\n"
        "directory.id=Qd8M0Mh6rkmX4jJ9nQy8Kw\nversion=0\n"
    ))  # fmt: skip
    machine.configure(data, kafka_internal_port=9193)
    seen = machine.observe()
    assert (seen.has_data, seen.broker_id, seen.internal_port) == (True, 12, 9193)
    assert (seen.log_dirs, seen.with_partitions) == ((str(data),), ())


def test_declared_data_folders_are_probed_without_a_config_file(machine):
    machine.data()
    seen = machine.observe()
    assert (seen.has_data, seen.broker_id, seen.log_dirs) == (True, 3, ())


def test_log_dirs_with_partitions_are_reported(machine):
    used, unused = machine.data("data1"), machine.data("data2")
    (used / "orders-12").mkdir()
    (unused / "__cluster_metadata-0").mkdir()  # controllers have it too
    machine.configure(used, unused)
    seen = machine.observe()
    assert seen.has_data
    assert seen.log_dirs == (str(used), str(unused))
    assert seen.with_partitions == (str(used),)


def test_one_empty_log_dir_counts_as_data_loss(machine):
    machine.configure(machine.data("data1"), machine.data("data2", known=None))
    seen = machine.observe()
    assert (seen.has_data, seen.broker_id) == (False, 3)


def test_meta_properties_without_a_broker_id_still_counts_as_data(machine):
    machine.data(known="")
    seen = machine.observe()
    assert (seen.has_data, seen.broker_id) == (True, None)


def test_running_broker_that_does_not_respond_is_marked_silent(machine):
    machine.answers = False
    assert machine.observe().silent
    machine.running = False
    assert not machine.observe().silent


@pytest.mark.parametrize(
    ("lines", "has_quorum", "joins"),
    [
        ("controller.quorum.bootstrap.servers=c1:9096", True, False),
        ("zookeeper.connect=zk1:2182\nzookeeper.ssl.client.enable=true", False, False),
        ("zookeeper.connect=zk1:2181", False, True),
        ("listener.security.protocol.map=OLD:PLAINTEXT,INTERNAL:SSL", False, True),
    ],
)
def test_metadata_mode_is_detected_from_server_properties(machine, lines, has_quorum, joins):
    (machine.folder / "server.properties").write_text(f"# Kafka's\n{lines}\n")
    seen = machine.observe()
    assert (seen.has_quorum, seen.joins) == (has_quorum, joins)


@pytest.mark.parametrize("stores", [StoreType.PEM, StoreType.PKCS12], indirect=True)
def test_responsiveness_probe_accepts_any_broker_certificate(stores):
    asked = stores.internal.keystore, stores.internal.password
    with partition_state.broker(stores, {}) as port:
        assert broker_probe.query_running_broker("127.0.0.1", port, *asked, "")[0]
    assert not broker_probe.query_running_broker("127.0.0.1", port, *asked, "")[0]
    assert broker_probe.query_running_broker("127.0.0.1", port, "/none", "", "")[0], (
        "there is nothing to ask with"
    )


def test_cluster_join_date_is_the_mtime_of_meta_properties(machine):
    data = machine.data()
    output = subprocess.check_output(["stat", "-c", "%y", data / "meta.properties"], text=True)
    assert broker_probe.read_cluster_join_date(str(data)) == output.split()[0]
    assert broker_probe.read_cluster_join_date("/none") == ""
