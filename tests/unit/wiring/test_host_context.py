"""The input that roles get for a host."""

from strongbox.wiring.host_context import build_rotation_hosts
from tests.support.wiring.migration import declare


def test_certificate_stores_are_listed_without_the_kafka_archive(tmp_path):
    """`strongbox certs` may run on a monitoring machine that does not have the archive."""
    cluster = declare(tmp_path, ("controllers", "brokers"), metrics_port=9100)
    (tmp_path / "kafka.tgz").unlink()
    assert all(len(host.stores) > 1 for host in build_rotation_hosts(cluster).hosts.values())
