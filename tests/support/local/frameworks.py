"""Compiles the Java programs in tests/machine/frameworks, with the message encryption library."""

import subprocess

import pytest

from lab.state import PROJECT
from tests.support.execution.speed import HANGS_S

CANARY = "ErikaExample"  # as in Common.java
PROGRAMS = PROJECT / "tests/machine/frameworks"
LIBRARY = PROJECT / "libraries/java"
AGE_JARS = PROJECT / "strongbox/roles/connectors/jars"


def run_for_output(*command, cwd):
    done = subprocess.run(
        command, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        timeout=HANGS_S, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout
    return done.stdout.strip()


@pytest.fixture(scope="module")
def class_path(tmp_path_factory):
    folder = tmp_path_factory.mktemp("classes")
    run_for_output(
        "mvn", "-q", "-B", "--strict-checksums", "dependency:copy-dependencies",
        f"-DoutputDirectory={folder}/jars", cwd=PROGRAMS,
    )  # fmt: skip
    resources = ":".join(f"{LIBRARY}/{module}/src/main/resources" for module in ("age", "messages"))
    path = f"{folder}:{folder}/jars/*:{AGE_JARS}/*:{resources}"
    run_for_output(
        "javac", "-proc:none", "-encoding", "UTF-8", "-d", folder, "-cp", path,
        "-sourcepath", LIBRARY / "messages/src/main/java",
        *PROGRAMS.glob("*.java"), *LIBRARY.glob("age/src/main/**/*.java"),
        *LIBRARY.glob("messages/src/main/**/Vault.java"),
        *LIBRARY.glob("messages/src/main/**/PlaintextGuardCheck.java"), cwd=folder,
    )  # fmt: skip
    return path
