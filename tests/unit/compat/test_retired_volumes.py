"""The scripts and facts of the volumes and EBS roles still work as they were released."""

import io
import json
import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from strongbox.engine.facts import END
from strongbox.roles.custody.protocol import CustodyError
from strongbox.roles.ebs import facts
from strongbox.roles.volumes import scripts
from strongbox.roles.volumes.boot import files, try_identity
from strongbox.roles.volumes.host import keys
from strongbox.roles.volumes.host.block_device import Disk
from strongbox.roles.volumes.keys.operations import on_host
from tests.support.hosts.call_replies import call_locally
from tests.unit.simulated_volume import SimulatedVolume


@pytest.fixture
def runner(monkeypatch):
    monkeypatch.setattr("strongbox.engine.host_calls.HostCall.run_on", run_here)
    return on_host(SimpleNamespace(name="local"))


def run_here(call, _host):
    return call.function(*call.arguments)


def test_former_keys_look_script_reports_an_absent_device(runner):
    (line,) = scripts.run(runner, scripts.Script("keys-look", ("/dev/absent",)))
    assert json.loads(line)["/dev/absent"]["there"] is False


def test_former_look_function_prints_the_luks_metadata(tmp_path, monkeypatch, capsys):
    volume = SimulatedVolume.formatted(tmp_path)
    monkeypatch.setattr(Disk, "read_luks_header", lambda _: volume.header())
    keys.look("/dev/x")
    assert json.loads(capsys.readouterr().out)["/dev/x"]["first"]["metadata"] == volume.metadata()


@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("open", ("/dev/absent", "uuid", "mapping")),
        ("format", ("empty", "/dev/absent", "uuid", "label", "mapping", "serial", "0", "1")),
        ("keys-prove", ("/dev/absent", "digest", "")),
        ("keys-kill", ("/dev/absent", "digest", "0", "1")),
    ],
)
def test_former_script_reads_its_key_from_stdin_and_exits_with_its_status(runner, name, arguments):
    script = scripts.Script(name, arguments, (scripts.key_line(bytes(64)), "{}"))
    assert script.input.endswith("\n{}\n")
    with pytest.raises(scripts.ScriptError, match="/dev/absent: the disk is gone") as error:
        scripts.run(runner, script)
    assert error.value.status == scripts.BUSY
    cut = runner(scripts.Script(name, arguments, ("AAAA",)))
    assert cut.status == 1 and "the key was truncated in transit" in cut.errors[0]


def test_key_executor_still_runs_a_script_by_its_name(tmp_path):
    volume = SimulatedVolume.formatted(tmp_path)
    executor = type(volume.make_executor())(
        volume.keys, call_locally, volume.custody, volume.records
    )
    token = volume.header().keyslots_and_tokens.machine_key_token
    with pytest.raises(scripts.ScriptError, match="sim: the disk is gone"):
        executor.run("keys-prove", volume.header(), "0", keys=(token,))


def test_former_credential_self_test_reads_json_and_reports_a_rejection(monkeypatch):
    custody = SimpleNamespace(scheme="own", modules=(__name__,), settings={"url": "x"})
    service = SimpleNamespace(cluster="c", host="h", volumes={"main": ""}, custody=custody)
    monkeypatch.setattr(files, "_build_python_modules_zip", lambda _: b"")
    monkeypatch.setattr("sys.stdin", io.StringIO(files.trial(service, b"secret")))
    monkeypatch.setattr("sys.path", [*sys.path])
    with pytest.raises(SystemExit, match=r"^h: the credential .* x rejects secret"):
        try_identity.main()


def at_boot(settings, path):
    """Reject the credential. The test above loads this module as its key service client."""
    raise CustodyError(f"{settings['url']} rejects {Path(path).read_text()}")


def test_former_disks_fact_parses_verified_volumes_and_rejects_truncated_output(
    tmp_path, monkeypatch
):
    (tmp_path / "etc/strongbox").mkdir(parents=True)
    (tmp_path / "etc/strongbox/ebs-verified").write_text("vol-0a arn:x\n")
    (tmp_path / "systemctl").write_text("#!/bin/sh\necho active\n")
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(facts, "ROOT", str(tmp_path))
    fact = facts.HostDisks()
    command = fact.command(unit="kafka", targets=[]).get_raw_value()
    lines = subprocess.check_output(["sh", "-c", command], text=True).splitlines()
    seen = facts.Seen((), {}, True, {"vol-0a": "arn:x"})
    assert fact.process(lines) == seen == facts.parse(["running", "verified\tvol-0a\tarn:x"])
    assert fact.process([lines[0][:20]]) is None


def test_former_succeeds_fact_needs_the_end_marker():
    assert facts.Succeeds().process(["yes"]) is None
    assert facts.Succeeds().process(["no", END]) is False
