"""A confirmation counts only if it is given with --data."""

from tests.fake.conftest import ended

CONFIRMATIONS = {
    "adopt_finalise": "fake",
    "ebs_delete_old": "vol-0123456789abcdef0",
    "migrate_finalise": "fake",
    "volumes_erase_confirm": "SERIAL",
    "volumes_header_confirm": "zk1.fake.test/main",
    "volumes_keyslot_confirm": "zk1.fake.test/main/3",
    "volumes_reencrypt_confirm": "zk1.fake.test/main",
    "volumes_wipe_confirm": "zk1.fake.test:SERIAL",
}
PRINT = f"""\
from pyinfra import host
from strongbox.engine.run_state import get_run_state
for key in {[*CONFIRMATIONS]}:
    role, field = key.split("_", 1)
    print(key, "is", repr(getattr(getattr(get_run_state().cluster.nodes[host.name], role), field)))
"""


def test_stored_confirmations_are_ignored_with_one_warning_each(inventory, pyinfra, tmp_path):
    (tmp_path / "own.py").write_text(PRINT)
    inventory.everywhere(**CONFIRMATIONS)
    output = ended(pyinfra(inventory, str(tmp_path / "own.py"), "--dry"), 0)
    for key in CONFIRMATIONS:
        assert output.count(f"{key} is ''") == 6 and output.count(f"{key} is ignored") == 1


def test_confirmations_on_the_command_line_count(inventory, pyinfra, tmp_path):
    (tmp_path / "own.py").write_text(PRINT)
    options = [f"--data={key}={value}" for key, value in CONFIRMATIONS.items()]
    output = ended(pyinfra(inventory, str(tmp_path / "own.py"), "--dry", *options), 0)
    assert all(f"{key} is {value!r}" in output for key, value in CONFIRMATIONS.items())
    assert "is ignored" not in output
