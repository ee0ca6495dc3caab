"""The scenario one_host, on a host with Ubuntu 26.04's versions of sudo-rs and Rust coreutils."""

import shutil

import pytest

from tests.support.execution.thorough import takes_long
from tests.support.scenarios.variants import run_one_host

pytestmark = [
    pytest.mark.own_kernel,
    takes_long,
    pytest.mark.skipif(not shutil.which("cargo"), reason="cargo is not in PATH"),
]


def test_one_host_passes_with_sudo_rs_and_rust_coreutils():
    run_one_host("rust")
