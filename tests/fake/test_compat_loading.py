"""An ordinary run imports only the modules in `FINDER` from strongbox.compat."""

import subprocess
import sys

import pytest

from tests.fake.conftest import PROJECT

RUN = """
import atexit, runpy, sys
atexit.register(lambda: print("loaded:", *(it for it in sys.modules if "strongbox.compat." in it)))
runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
"""
#: The import finder and its table.
FINDER = {"former_name_importer", "former_members"}


def list_others(done):
    loaded = done.stdout.rpartition("loaded:")[2].split()
    assert "strongbox.compat.former_name_importer" in loaded, done.stderr
    return {name.removeprefix("strongbox.compat.") for name in loaded} - FINDER


def test_help_loads_no_compatibility_modules():
    command = [sys.executable, "-c", RUN, "strongbox", "--help"]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=True)
    assert list_others(done) == set()


@pytest.mark.parametrize("deploy", ["site", "verify"])
def test_deploy_loads_no_compatibility_modules(inventory, pyinfra, deploy):
    command = ("-c", RUN, "pyinfra")
    done = pyinfra(inventory, f"deploys/{deploy}.py", "--dry", before=command, forked=False)
    assert list_others(done) == set()


def test_current_modules_import_no_further_compatibility_modules():
    code = """
import pkgutil, sys, importlib, pyinfra_cli, strongbox
for item in pkgutil.walk_packages(strongbox.__path__, "strongbox."):
    if not {"compat", "project", "__main__"} & {*item.name.split(".")}:
        importlib.import_module(item.name)
print("loaded:", *(it for it in sys.modules if "strongbox.compat." in it))
"""
    done = subprocess.run(
        [sys.executable, "-c", code], cwd=PROJECT, capture_output=True, text=True, check=True
    )
    assert list_others(done) - {"retired"} == set()  # walk_packages imports each package
