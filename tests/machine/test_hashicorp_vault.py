"""Runs the tests of key services against HashiCorp Vault, from conda-forge, instead of OpenBao."""

import os
import shutil
import subprocess
import sys

import pytest

from lab.state import PROJECT
from tests.support.execution import conda_forge
from tests.support.execution.thorough import takes_long

PACKAGE = "vault=2.0"  # the version in docs/support-matrix.md
PYTEST = (sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider")
FILES = (
    "cli/test_custody",
    "compliance/test_cryptoperiods",
    "custody/test_protocol",
    "custody/test_vault",
    "custody/test_vault_connection",
    "pki/test_external_csr_signer",
    "pki/test_key_services",
    "roles/messages/test_kms_vault_policies",
    "roles/tls/test_ca_key_storage_check",
    "roles/volumes/test_unlock_key_server",
)
SUITES = {
    "toolkit": (".", (*PYTEST, *(f"tests/unit/{name}.py" for name in FILES))),
    "python": ("libraries/python", (*PYTEST, "tests/test_vault.py")),
    "java": (
        "libraries/java/messages",
        (
            "mvn",
            "-B",
            "-q",
            "test",
            "-Dtest=VaultTest",
            "-Denforcer.skip",
            f"-Dpython={sys.executable}",
        ),
    ),
}

pytestmark = [
    takes_long,
    pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not in PATH"),
]


@pytest.fixture(scope="module")
def vault():
    with conda_forge.installed(PACKAGE) as prefix:
        yield f"{prefix}/bin/vault"


@pytest.mark.parametrize("suite", SUITES)
def test_key_service_tests_pass_against_hashicorp_vault(suite, vault):
    folder, command = SUITES[suite]
    # Without the thorough run's thousands of examples, which do not depend on the server.
    environment = os.environ | {"STRONGBOX_TEST_VAULT": vault, "STRONGBOX_THOROUGH": ""}
    subprocess.run(command, cwd=PROJECT / folder, env=environment, check=True)
