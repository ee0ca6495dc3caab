"""Runs the Java programs of tests/data that need only the JDK."""

import subprocess
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.execution.speed import JAVA

_DATA = Path(__file__).parents[2] / "data"


def java_command(source: str) -> list[str]:
    """Return the command that runs a program, given its file's name."""
    return [*JAVA, "-cp", _compile(source).name, source.removesuffix(".java")]


@cache
def _compile(source: str) -> TemporaryDirectory[str]:
    """Compile a program once for all tests, as that takes longer than running it."""
    classes = TemporaryDirectory(prefix="classes-")
    compiler = [*JAVA, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-proc:none"]
    subprocess.run(
        [*compiler, "-sourcepath", _DATA, "-d", classes.name, _DATA / source], check=True
    )
    return classes
