"""A run warns of the open CVEs of the Kafka release that it installs."""

import pytest

from tests.fake.conftest import ended
from tests.support.recorded.cves import INSTALL


@pytest.mark.parametrize(("version", "times"), [("3.9.0", 1), ("3.9.2", 0)])
def test_open_cves_of_the_kafka_release_are_reported_in_one_line(
    inventory, pyinfra, tmp_path, version, times
):
    archive = tmp_path / f"kafka_2.13-{version}.tgz"
    archive.write_bytes(b"")
    inventory.everywhere(kafka_archive=str(archive))
    deploy = tmp_path / "configure.py"
    deploy.write_text(INSTALL)
    output = ended(pyinfra(inventory, str(deploy), "--dry"), 0)
    assert output.count("CVE-") == times
