"""Runs a scenario on Debian 13 hosts with other system software: ``pytest --variant NAME``."""

from __future__ import annotations

import base64
import subprocess
import sys
from dataclasses import dataclass

from lab import fips, rust_tools
from lab.state import PROJECT
from tests.support.scenarios.scenario import Scenario

#: What installs each variant, and a script that succeeds only while it is in effect.
VARIANTS = {
    "rust": (
        rust_tools,
        f"""sudo --version 2>&1 | grep -x 'sudo-rs {rust_tools.SUDO}'
        for it in stat stdbuf head install; do
            $it --version | grep '(uutils coreutils) {rust_tools.COREUTILS}'
        done""",
    ),
    "fips": (
        fips,
        """openssl list -providers | grep FIPS; openssl sha256 /dev/null
        ! openssl md5 /dev/null""",
    ),
}
_SAME_IN_EVERY_VARIANT = (
    "broker_cannot_read_an_encrypted_message",
    "compression_works_on_noexec_volumes",
    "renewed_bundle_from_vault_connects",
    "report",
    "offboarded_reader_is_named_while_its_key_opens_a_record",
)


@dataclass
class VariedScenario(Scenario):
    variant: str = ""

    def up(self, *options, **more):
        super().up(*options, "--debian", "13", **more)
        software, _ = VARIANTS[self.variant]
        packed = base64.b64encode(software.fetch(self.lab.archives).read_bytes()).decode()
        self.everywhere(f"base64 -d | ({software.INSTALL}\n)", stdin=packed)
        self._assert_in_effect()

    def check_ledger(self, step):
        super().check_ledger(step)
        self._assert_in_effect()

    def _assert_in_effect(self):
        self.everywhere(f"set -e; {VARIANTS[self.variant][1]}")


def run_one_host(variant):
    """Run the steps of the scenario one_host that use such a host's own programs."""
    file = "tests/scenarios/test_one_host.py"
    command = [sys.executable, "-m", "pytest", "-v", "--tb=short", f"--variant={variant}"]
    command += [f"--deselect={file}::test_{step}" for step in _SAME_IN_EVERY_VARIANT]
    subprocess.run([*command, file], cwd=PROJECT, check=True)
