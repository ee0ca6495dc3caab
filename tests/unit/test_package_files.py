"""Paths of host programs and templates, which neither imports nor type checks verify."""

from pathlib import Path

from tests.support.execution.preloaded import run_preloaded

# Runs in a subprocess, because importing pyinfra's CLI monkey-patches the standard library.
LIST_PATH_CONSTANTS = """
from importlib import import_module
from pathlib import Path
import strongbox

package = Path(strongbox.__file__).parent
for file in package.rglob("*.py"):
    if "__file__" in file.read_text():
        name = ".".join(file.relative_to(package.parent).with_suffix("").parts)
        for value in vars(import_module(name.removesuffix(".__init__"))).values():
            if isinstance(value, Path) and value.is_relative_to(package):
                print(value)
"""


def test_every_path_constant_names_a_file_of_the_package():
    paths = [*map(Path, run_preloaded(LIST_PATH_CONSTANTS).splitlines())]
    assert "jars" in {path.name for path in paths}
    assert [path for path in paths if not path.exists()] == []
