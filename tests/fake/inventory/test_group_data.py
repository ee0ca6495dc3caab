"""How group_data files are read."""

from tests.fake.conftest import ended

COUNT_PARSES = """
from pathlib import Path
import sys

sys.addaudithook(
    lambda event, details, own=__file__:
    event == "compile" and details[1] == own and print("parsed again")
)
kafka_heap = "3g"
kafka_client_port = 9193
"""


def test_group_data_is_searched_for_imports_once(inventory, pyinfra, tmp_path):
    (tmp_path / "group_data").mkdir()
    (tmp_path / "group_data/brokers.py").write_text(COUNT_PARSES)
    output = ended(pyinfra(inventory, "debug-inventory"), 0, "9193")
    assert output.count("parsed again") == 1
    assert "pathlib" not in output, "an imported name is not a setting"
