"""Each deploy declares its `NEEDS`, and loading them has no side effects."""

import subprocess
import sys
from pathlib import Path

import strongbox.deploys
from strongbox.engine.deploy_needs import SITE_NEEDS
from strongbox.runtime.deploys_on_command_line import load_deploy_needs

NAMES = sorted(path.stem for path in Path(strongbox.deploys.__file__).parent.glob("[!_]*.py"))


def test_every_deploy_declares_its_needs():
    for name in NAMES:
        (needs,) = load_deploy_needs([f"strongbox.deploys.{name}"])
        assert needs.name == name


def test_loading_needs_does_not_replace_a_deploy_function_with_its_module():
    # Use a new interpreter, because other tests have already imported these modules.
    program = f"""
import strongbox.deploys
from strongbox.runtime.deploys_on_command_line import load_deploy_needs
for name in {NAMES}:
    load_deploy_needs(["strongbox.deploys." + name])
    assert callable(getattr(strongbox.deploys, name)), name
"""
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert result.returncode == 0, result.stderr


def test_users_own_deploy_has_the_same_preflight_needs_as_site(tmp_path):
    (tmp_path / "own.py").write_text("from pyinfra.operations import server\n")
    assert load_deploy_needs([str(tmp_path / "own.py")]) == [SITE_NEEDS]
