"""deploys/site.py checks files and commands on the operator's machine before its first change."""

import pytest

from strongbox.engine.file_plan import PathKind
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer

# The prechecks of deploys/site.py, except those that recorded hosts cannot answer.
PRECHECKS = """\
from pyinfra.operations import server
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import HostContext
from strongbox.wiring.prechecks import hybrid_key_exchange_precheck
from strongbox.wiring.prechecks.all_hosts import run_prechecks
HostContext.prechecks = ()
hybrid_key_exchange_precheck.refuse_key_exchange_lockouts = lambda _: None
run_prechecks(begin_deploy())
server.shell(name="first change", commands=["true"])
"""


@pytest.fixture
def run(inventory, pyinfra, tmp_path):
    (tmp_path / "step.py").write_text(PRECHECKS)

    def run(*words, software=PathKind.DIRECTORY):
        paths = (f"/opt/strongbox/dist/{'0' * 16}/{name}" for name in ("libs", "node_exporter"))
        inventory.everywhere(
            fake_responses={
                "path_probes.probe_paths": answer({path: {"kind": software} for path in paths})
            }
        )
        return pyinfra(inventory, str(tmp_path / "step.py"), "-y", *words)

    return run


@pytest.fixture
def password(inventory, tmp_path):
    file = tmp_path / "billing"
    file.write_text("long enough to be a password")
    inventory.everywhere(
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
        kafka_users={"billing": {"sha512_file": str(file)}},
    )
    return file


def test_password_file_readable_by_others_is_refused_before_any_change(run, password):
    password.chmod(0o644)
    output = ended(run(), 1, "Nothing was changed")
    assert output.count("can be read by others") == 1
    assert "first change" not in output
    ended(run("--limit", "@fake/zk1"), 0, "first change")
    password.chmod(0o600)
    ended(run(), 0, "first change")


def test_failing_password_command_is_refused_before_any_change(run, password, inventory):
    inventory.everywhere(kafka_users={"billing": {"sha512_command": "false"}})
    assert "first change" not in ended(run(), 1, "password of billing", "Nothing was changed")


def test_archive_with_a_wrong_digest_is_refused_before_any_change(run, inventory, tmp_path):
    exporter = tmp_path / "exporter.tar.gz"
    exporter.write_text("damaged")
    inventory.everywhere(
        metrics_port=9100, metrics_archive=str(exporter), metrics_archive_sha512="0" * 128
    )
    ended(run(), 0, "first change")
    output = ended(run(software=PathKind.ABSENT), 1, "Nothing was changed")
    for archive in (inventory.archive, exporter):
        assert output.count(f"archive {archive} has SHA-512") == 1
    assert "first change" not in output
