"""Without -y, nothing changes unconfirmed, even if the plan showed no change."""

import pytest

from strongbox.pki.cluster_cas import RotationStage
from tests.fake.conftest import ended
from tests.support.pki.tls import CLUSTER
from tests.support.recorded.rotation import Replaced

# A deploy whose step changes something only during execution, so the plan does not show it.
UNPLANNED = """
import os
from pathlib import Path
from pyinfra import host, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.operation import operation
from strongbox.operator_io import atomic_write
from strongbox.engine.current_host import fail_operation
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.pki import cluster_cas, ca_lifecycle
from strongbox.roles.tls.rotation.operations import run_on_operator_machine

folder = Path(os.environ["FOLDER"])

def advance():
    new = cluster_cas.load_cluster_cas(folder, {cluster!r}).generations["clients"][-1]
    ca_lifecycle.set_rotation_stage(new, cluster_cas.RotationStage.OFFERED)

@operation()
def late(command):
    if state.is_executing:
        yield command

connect_and_lock_hosts()
if host.name == "@fake/kafka1" or {everywhere}:
    {step}
"""
STEPS = {
    "CA stage": "run_on_operator_machine(name='Late', work=advance)",
    "local file": "run_on_operator_machine(name='Late', "
    "work=lambda: atomic_write.write_atomically(folder / 'new', b''))",
    "command": "late(name='Late', command=FunctionCommand((folder / 'x').touch, (), {}))",
}


@pytest.fixture
def folder(inventory, tmp_path):
    """A CA directory with a new generation of the clients CA, in the stage ANNOUNCED."""
    made = Replaced(inventory, tmp_path / "ca")
    made.succeed(RotationStage.ANNOUNCED)
    return made.folder


@pytest.fixture
def run(inventory, pyinfra, tmp_path, folder):
    def run(step, answer):
        path = tmp_path / "deploy.py"
        everywhere = step != STEPS["CA stage"]
        path.write_text(UNPLANNED.format(step=step, cluster=CLUSTER, everywhere=everywhere))
        before = sorted(folder.rglob("*"))
        result = pyinfra(inventory, str(path), answer=answer, variables={"FOLDER": str(folder)})
        return result, sorted(folder.rglob("*")) != before

    return run


@pytest.mark.parametrize("step", STEPS)
def test_unplanned_change_is_refused_when_no_confirmation_can_be_read(run, step):
    result, has_changed = run(STEPS[step], "")
    assert not has_changed
    output = ended(result, 1)
    assert "that the plan did not show" in output and "use -y" in output


def test_an_unplanned_change_can_be_declined(run):
    result, has_changed = run(STEPS["local file"], "no\n" + "\n" * 6)
    assert not has_changed
    assert "only Enter, y or yes confirms" in ended(result, 1)


@pytest.mark.parametrize(("step", "answer"), [("CA stage", "\n"), ("command", "Y\n")])
def test_one_confirmation_covers_the_rest_of_the_run(run, step, answer):
    result, has_changed = run(STEPS[step], answer)
    assert ended(result, 0).count("Press Enter") == 1
    assert has_changed


def test_failed_check_does_not_prompt_for_confirmation(run):
    result, _ = run(
        "late(name='Late', command=FunctionCommand(fail_operation, ('too few',), {}))", ""
    )
    output = ended(result, 1)
    assert "too few" in output and "Press Enter" not in output
