"""How group_data files are read."""

from tests.fake.conftest import ended

WITH_IMPORT = """
from pathlib import Path

kafka_heap = "3g"
kafka_client_port = 9193
"""


def test_imported_name_is_not_a_setting(inventory, pyinfra, tmp_path):
    (tmp_path / "group_data").mkdir()
    (tmp_path / "group_data/brokers.py").write_text(WITH_IMPORT)
    output = ended(pyinfra(inventory, "debug-inventory"), 0, "9193")
    assert "pathlib" not in output
