"""The command that turns swap off, run with a fake swap list and a fake `swapoff`."""

import subprocess

import pytest

from strongbox.roles.hardening.operations import _build_swapoff_command


@pytest.mark.parametrize(
    ("path", "used", "message", "turned_off"),
    [
        ("/swap", 892, "", ["-- /swap"]),
        ("/not/in/use", 892, "", []),
        ("/swap", 1 << 50, "is in use and memory is short", []),
    ],
)
def test_swap_is_turned_off_only_if_in_use_and_it_fits_into_memory(
    tmp_path, path, used, message, turned_off
):
    swaps, called = tmp_path / "swaps", tmp_path / "called"
    swaps.write_text(f"Filename Type Size Used Priority\n/swap file 307196 {used} -1\n")
    called.touch()
    made = _build_swapoff_command(path).get_raw_value().replace("/proc/swaps", str(swaps))
    script = f'swapoff() {{ echo "$*" >>{called}; }}\n{made}'
    result = subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False)
    assert message in result.stderr
    assert result.returncode == (1 if message else 0), result.stderr
    assert called.read_text().splitlines() == turned_off
