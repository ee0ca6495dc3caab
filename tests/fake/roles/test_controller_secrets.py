"""Every run removes the CA passphrase from its environment, and disables core dumps."""

import pytest

from tests.support.execution.thorough import takes_long

CANARY = "CANARY-passphrase-of-the-authorities"
# A deploy that writes down its core dump limit, and whether the passphrase is in the environment of
# its own process, its ancestors or a child.
TELL = """
import os, resource
from pathlib import Path
with open({record_file!r}, "w") as file:
    file.write(f"limit {{resource.getrlimit(resource.RLIMIT_CORE)}}\\n")
    pid = os.getpid()
    for generation in range({generations}):
        kernel = Path(f"/proc/{{pid}}/environ").read_bytes()
        assert b"OTHER=kept" in kernel, "the control"
        file.write(f"{{generation}} {{b'CANARY' in kernel}}\\n")
        pid = int(Path(f"/proc/{{pid}}/stat").read_text().rpartition(")")[2].split()[1])
    child = os.popen("env").read()
    assert "OTHER=kept" in child, "the control"
    file.write(f"child {{'CANARY' in child}}\\n")
"""


def deploy(folder, generations):
    record_file = folder / "record"
    path = folder / "tell.py"
    path.write_text(TELL.format(record_file=str(record_file), generations=generations))
    return str(path), record_file


@pytest.mark.parametrize(
    ("setting", "option"),
    [
        ({"tls_passphrase_env": "OUR_CA"}, "-y"),
        pytest.param({"tls_passphrase_file": "/absent"}, "--dry", marks=takes_long),
    ],
)
def test_run_that_needs_no_ca_key_still_drops_the_passphrase_and_disables_core_dumps(
    inventory, pyinfra, tmp_path, setting, option
):
    inventory.everywhere(**setting)
    path, record_file = deploy(tmp_path, 1)
    default = "STRONGBOX_CA_PASSPHRASE"
    variables = dict.fromkeys([default, setting.get("tls_passphrase_env", default)], CANARY)
    result = pyinfra(inventory, path, option, variables=variables | {"OTHER": "kept"}, forked=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert record_file.read_text() == "limit (0, 0)\n0 False\nchild False\n"


def test_drift_drops_the_passphrase_and_does_not_pass_it_to_child_processes(
    inventory, pyinfra, tmp_path
):
    inventory.everywhere(tls_passphrase_env="OUR_CA")
    path, record_file = deploy(tmp_path, 2)
    result = pyinfra(
        inventory, path, before=("-m", "strongbox", "drift"),
        variables={"OUR_CA": CANARY, "OTHER": "kept"}, forked=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout + result.stderr
    assert record_file.read_text() == "limit (0, 0)\n0 False\n1 False\nchild False\n"
