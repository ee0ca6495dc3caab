"""The program that starts a guest's kernel."""

import os
import subprocess
from pathlib import Path

import pytest

from lab.uml import LAUNCH

AUTOGROUP = Path("/proc/self/autogroup")


@pytest.mark.skipif(not AUTOGROUP.exists(), reason="the kernel has no autogroups")
def test_guests_session_gets_its_nice_value(tmp_path):
    kernel = tmp_path / "kernel"
    kernel.write_text(f"#!/bin/sh\ncat {AUTOGROUP}\n")
    kernel.chmod(0o700)
    command = ["nice", "-n", "3", LAUNCH, f"strongbox.kernel={kernel}"]
    shown = subprocess.check_output(command, start_new_session=True, text=True)
    assert shown.split()[1:] == ["nice", str(min(19, os.nice(0) + 3))]
