"""Released functions that are now adapters, and those that were withdrawn."""

import base64
import json
import os
import re
import subprocess
import sys
from dataclasses import asdict, replace
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name
from types import SimpleNamespace

import pytest

from strongbox.engine import facts as engine_facts
from strongbox.engine.file_plan import PathKind
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.audit import evidence as audit
from strongbox.roles.audit.host import log_status, search
from strongbox.roles.audit.settings import AuditSettings
from strongbox.roles.ebs import operations as ebs
from strongbox.roles.ebs import plan as ebs_plan
from strongbox.roles.ebs import reencryption_plan as swap
from strongbox.roles.evidence import broker_checks, canary_crash_proof, evaluate, tls_port_checks
from strongbox.roles.evidence.host import collect_state
from strongbox.roles.hardening import evidence as system_checks
from strongbox.roles.hardening import facts as hardening
from strongbox.roles.kafka import facts as kafka
from strongbox.roles.kafka import files as kafka_files
from strongbox.roles.tls import facts as tls
from strongbox.roles.tls.pki.keystores import StoreType
from strongbox.roles.volumes import facts as volumes
from strongbox.roles.volumes import scripts
from strongbox.roles.volumes.boot import unlock_key_server as key_service
from strongbox.roles.volumes.host import luks_keyslots
from strongbox.roles.volumes.host.block_device import Disk
from strongbox.roles.zookeeper import facts as zookeeper
from strongbox.roles.zookeeper import operations as zookeeper_operations
from strongbox.wiring.prechecks import host_self_test
from tests.support.execution.speed import nobody
from tests.support.hosts.simulated_calls import local_host
from tests.unit.compat.facts_support import install_tools, run_fact
from tests.unit.roles.audit import evidence_support as audit_support
from tests.unit.roles.audit.events_support import FILE
from tests.unit.roles.ebs import swap_support
from tests.unit.roles.evidence import checks_support, outcomes_support, wire_support
from tests.unit.roles.kafka import partition_state_support
from tests.unit.roles.volumes import key_service_support
from tests.unit.roles.zookeeper import files_support as zookeeper_support
from tests.unit.simulated_volume import SimulatedVolume

audit_host = audit_support.host
stores = partition_state_support.stores
aws, formatted, host = (
    key_service_support.aws,
    key_service_support.formatted,
    key_service_support.host,
)


def test_former_file_facts_still_read_paths_and_properties(tmp_path):
    path = tmp_path / "server.properties"
    path.write_text("a=1\nssl.key.password=hidden\n")
    states = run_fact(engine_facts.PathStates(), paths=[str(path), "/absent"])
    assert [item.kind for item in states.values()] == [PathKind.FILE, PathKind.ABSENT]
    (lines,) = run_fact(engine_facts.TextContents(), paths=[str(path)]).values()
    assert lines[0] == "a=1" and "hidden" not in lines[1]
    assert run_fact(engine_facts.Properties(), file=str(path), names=["a"]) == {"a": "1"}
    assert engine_facts.PathStates().process([]) is None
    path.chmod(0o666)
    where = {"folders": [str(tmp_path)], "state": "/absent", "software": "/absent"}
    assert run_fact(hardening.LooseFiles(), user="root", **where) == (str(path),)


def test_former_keystore_and_volume_facts_still_run(tmp_path):
    base = str(tmp_path / "store")
    Path(f"{base}.p12").touch()
    seen = run_fact(tls.StoresState(), kinds={base: StoreType.PEM}).stores[base]
    assert seen.left_over and not seen.keystore
    seen = run_fact(volumes.VolumesState(), volumes=[("main", "/dev/absent", "none", "/absent")])
    assert seen.volumes.keys() == {"main"} and not seen.blind


def test_former_service_facts_still_read_the_unit_state(tmp_path, monkeypatch, stores):
    shown = "case $* in *-P*) echo 0 ;; *) echo ActiveState=inactive; echo UnitFileState=enabled"
    install_tools(tmp_path, monkeypatch, systemctl=f"{shown}; echo MainPID=0 ;; esac")
    member = zookeeper_support.host()
    with nobody() as (_, port):
        broker = partition_state_support.first_broker(stores, [port])
        states = [run_fact(kafka.KafkaState(), node=broker)]
        command = kafka_files.answers_command(broker)
        assert subprocess.run(["sh", "-c", command], check=False).returncode == 1
    states.append(run_fact(zookeeper.ZookeeperState(), node=member))
    assert [(item.running, item.enabled) for item in states] == [(False, True)] * 2
    members = zookeeper_operations.members_of({"zk1": replace(states[1], id=4)}, {"zk1": member})
    assert (members["zk1"].on_host.id, members["zk1"].settings) == (4, member.settings)
    folder = str(tmp_path)
    heap = run_fact(hardening.HeapState(), unit="kafka", root=folder, folder=folder, guard="")
    assert (heap.pid, heap.dump) == (0, True)


def test_former_swap_functions_predict_all_reencryption_steps():
    now, steps = swap_support.World().look(), []
    while swap.ReencryptionStep.FINISH not in steps and len(steps) < 20:
        steps.append(swap.next_reencryption_step(now))
        now = swap.done(now, steps[-1])
    assert steps == [*swap.ReencryptionStep]


def test_former_ebs_functions_plan_a_deletion_and_report_a_wrong_device():
    world, place = swap_support.World(), swap_support.PLACE
    swap_support.run(world, [])
    client = SimpleNamespace(
        list_volumes=lambda _: {place: [*world.disks.values()]},
        list_snapshots=lambda _: {place: world.snapshots},
    )
    mounts = {"main": SimpleNamespace(device=f"{ebs_plan.DEVICE_LINK}vol0other")}
    node = ebs.EbsHost("payments", "kafka1.test", SimpleNamespace(instance="i-1"), mounts, "kafka")
    deleted = ebs.deletion(client, {"kafka1": node}, swap_support.OLD, swap_support.ARN)
    assert deleted == swap.Delete(swap_support.OLD, ("snap-1",))
    plans = {"main": ebs_plan.VolumePlan((), swap_support.disk("vol-0a"))}
    assert "the tagged volume is vol-0a" in ebs.device_problems(node, plans)[0]


def test_former_checks_accept_a_host_state_given_as_a_mapping():
    declared, seen = checks_support.declared(), checks_support.seen()
    judges = {check.id: judge for check, judge in evaluate.checks(declared).items()}
    assert not any(judge(declared, seen).wrong for judge in judges.values())
    seen["paths"][checks_support.FILE.path] = replace(
        seen["paths"][checks_support.FILE.path], sha256=""
    )
    assert judges["files.content"](declared, seen).wrong
    assert evaluate.asked(declared)["command"] == checks_support.ARGUMENTS
    own = evaluate.check("own", "An operator's check")(lambda _, state: state)
    assert own.judge(declared, seen) is seen


def test_former_port_checks_accept_scans_given_as_mappings():
    declared, scan = wire_support.hosts()["kafka1"], wire_support.answer()
    scan["met"]["certificate"] = base64.b64encode(scan["met"]["certificate"]).decode()
    scan["plain"] = wire_support.ANSWERED
    ports = [tls_port_checks.Port(wire_support.LISTENER, {"zk1": scan})]
    checks = tls_port_checks.checks(declared).items()
    failed = [check.id for check, judge in checks if judge(declared, ports, wire_support.NOW).wrong]
    assert failed == ["wire.plaintext"]


def test_former_check_list_depends_on_the_brokers_declaration(tmp_path):
    declared = outcomes_support.hosts(tmp_path)["brokers1"]
    assert broker_checks.ZOOKEEPER_ACLS in broker_checks.checks(declared.broker)
    without = broker_checks.checks(replace(declared.broker, zookeeper=None))
    assert "kafka.acls" in [it.id for it in without] and broker_checks.ZOOKEEPER_ACLS not in without
    (role_check,) = system_checks.texts.where(declared)
    assert role_check.check.id == "host.system" and system_checks.coredump(declared)
    declared = replace(declared, questions=[replace(role_check, ask=lambda: ["kdump"], seen="")])
    assert system_checks.texts.judge(declared, {}).wrong == ["kdump"]


def test_former_audit_search_functions_accept_raw_lines():
    lines = FILE.read_bytes().splitlines()
    assert len(search.select(lines, {}, most=3).lines) == 3
    for in_order in (False, True):
        assert search.check([*lines, b""], in_order).servers[0].is_intact
        assert search.check(lines[:3] + lines[4:], in_order).servers[0].broken
        assert search.check([*lines, b"x"], in_order).strange == 1


def test_former_audit_finding_functions_accept_a_host_name(monkeypatch):
    status = replace(audit_support.RIGHT, silent=True, waits_s=600, reason="refused", kept_s=86400)
    audit_support.results(monkeypatch, status)  # also stores the host's probe results
    node = SimpleNamespace(
        settings=AuditSettings(), service="kafka", replaces="", other_services=()
    )
    assert "kafka has written no audit event" in audit.unwritten("a", node)[0]
    assert audit.late("a") == ["a record of 10 minutes ago has not arrived: refused"]
    assert "space for 1 days" in audit.short("a", node)[0]


def test_former_audit_log_status_still_includes_hash_chains(audit_host, monkeypatch):
    node = SimpleNamespace(settings=AuditSettings())
    status = log_status.probe_audit_logs(audit_host.config, {}, 0)
    assert status.chains["host"].servers[0].count == 3
    assert "3 events" in str(audit.check_hash_chains(status, (), node).seen)
    with pytest.raises(OperatorError, match="verify_recent_chains"):
        _ = audit_support.RIGHT.chains
    retired = import_module("strongbox.compat.retired.roles_audit_evidence")
    monkeypatch.setattr(retired, "current_host", SimpleNamespace(name="a"))
    monkeypatch.setattr(audit, "verify_recent_chains", lambda *_: status.chains)
    assert "3 events" in str(audit.check_hash_chains(audit_support.RIGHT, (), node).seen)


def run_script(script):
    """Run a script like a custom runner that was written against the released API."""
    done = subprocess.run(
        ["sh", "-c", script.command], input=script.input, capture_output=True, text=True,
        check=False,
    )  # fmt: skip
    return scripts.Result(done.returncode, done.stdout.splitlines(), done.stderr.splitlines())


def test_key_executor_still_accepts_a_script_runner_and_raises_script_errors(tmp_path):
    volume = SimulatedVolume.formatted(tmp_path)
    executor = replace(volume.make_executor(), runner=run_script)
    token = volume.header().keyslots_and_tokens.machine_key_token
    with pytest.raises(scripts.ScriptError, match="sim: the disk is gone") as error:
        executor.check_key_opens_keyslot(volume.header(), token)
    assert error.value.status == scripts.BUSY
    call = scripts.host_call(luks_keyslots.read_header, "/dev/absent")
    assert scripts.run_key_call(run_script, call).there is False
    with pytest.raises(scripts.ScriptError, match="no route"):
        scripts.run_key_call(lambda _: scripts.Result(255, [], ["no route"]), call)


def test_former_disk_methods_still_exit_with_their_status_and_message(formatted, capsys):
    disk = Disk(str(formatted))
    for refuse, status, text in (
        (lambda: disk.refuse("in use", status=4), 4, "in use"),
        (lambda: disk.exit_with_failure("reading it"), 1, "reading it failed"),
        (lambda: disk.run_or_exit("testing it", "false"), 1, "testing it failed"),
    ):
        with pytest.raises(SystemExit) as ended:
            refuse()
        assert ended.value.code == status and text in capsys.readouterr().err


def test_former_keyslot_function_tries_a_key_on_every_keyslot(formatted, monkeypatch):
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:/usr/sbin:/sbin")
    assert luks_keyslots.can_key_open_keyslot(Disk(str(formatted)), key_service_support.CANARY)
    assert not luks_keyslots.can_key_open_keyslot(Disk(str(formatted)), bytes(64))


def test_former_key_service_functions_unwrap_keys_with_an_instance_role(host, aws, monkeypatch):
    monkeypatch.setattr("sys.path", [*sys.path])
    config, role = (
        key_service.load_config(str(host.config)),
        key_service.InstanceRole(aws.imds_url, 5),
    )
    (volume,) = config.volumes.values()
    wrapped = key_service_support.wrap(aws, key := os.urandom(64))
    given = key_service.Wrapped(wrapped.ciphertext, wrapped.key_id)
    assert role.credentials(0).access_key
    assert key_service.decrypt(config, role, volume, given) == key
    host.token(key_service_support.wrap(aws))
    assert key_service.unwrap(config, role, volume) == key_service_support.CANARY
    with pytest.raises(key_service.Unavailable):
        key_service.decrypt(config, role, replace(volume, name="other"), given)


@pytest.mark.skipif(os.geteuid() != 0, reason="the self-test writes to a folder of root")
def test_former_journal_self_test_reports_a_failing_journalctl(tmp_path, monkeypatch):
    install_tools(tmp_path, monkeypatch, journalctl="echo unknown option >&2; exit 1")
    trial = host_self_test.journal_query_self_test("kafka")
    retired = import_module("strongbox.compat.retired.wiring_host_self_test")
    monkeypatch.setattr(retired, "report_change", lambda _: None)
    (command,) = retired.retired_execute_self_tests._inner([trial])
    done = subprocess.run(
        ["sh", "-c", command.get_raw_value()], input=json.dumps([asdict(trial)]),
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 1 and "unknown option" in done.stderr


WITHDRAWN = [
    ("roles.kafka.principals", "archive", lambda it: it()),
    ("roles.kafka.principals", "install_command", lambda it: it("java", "/libs")),
    ("roles.evidence.model", "Declared", lambda it: it(*range(13), sysctls={"a": "1"})),
    ("roles.evidence.model", "Declared", lambda it: it(*range(13), texts={"/a": {"1"}})),
    ("roles.evidence.model", "Declared", lambda it: it(*range(13)).sysctls),
    ("roles.volumes.boot.key_service", "tokens", lambda it: it("/dev/x")),
    ("roles.volumes.boot.key_service", "wrapped_keys", lambda it: it("/dev/x", ("key",))),
    ("roles.volumes.keys.life", "keys_to_try", lambda it: it(None, None, None, None)),
    ("roles.tls.leaf", "exporter", lambda it: it("c", "h", extra_names=["kafka.test"])),
    ("roles.tls.leaf", "exporter", lambda it: it("c", "h", logs_in=True)),
    ("roles.tls.leaf", "sender", lambda it: it("c", "h", (), ["kafka.test"])),
    (
        "site.messages",
        "ApplicationMessages",
        lambda it: it.bundled(SimpleNamespace(writes=[], reads=["t"]), Path(), "/", {}),
    ),
]


@pytest.mark.parametrize(("module", "name", "call"), WITHDRAWN)
def test_a_withdrawn_function_names_its_successor_and_is_documented(module, name, call):
    with pytest.raises(OperatorError, match="was withdrawn") as error:
        call(getattr(import_module(f"strongbox.{module}"), name))
    successor = re.search(r"use (\S+)$", str(error.value))[1]
    assert callable(resolve_name(successor))
    page = (Path(__file__).parents[3] / "docs/python-api.md").read_text()
    assert re.search(rf"{module}.*{name}.*{successor.rpartition('.')[2]}", page)


def test_former_crash_test_runner_runs_a_script_and_returns_its_lines(monkeypatch):
    local = local_host(lambda call: call.function(*call.arguments))
    monkeypatch.setattr(canary_crash_proof, "inventory", SimpleNamespace(get_host=lambda _: local))
    assert canary_crash_proof.run("kafka1", "cat", "a\nb\n") == ["a", "b"]


def test_former_functions_read_swap_devices_and_systemd_settings(tmp_path, monkeypatch):
    install_tools(
        tmp_path, monkeypatch, **{"systemd-analyze": "echo '#a=1'; echo 'Storage = none'"}
    )
    assert collect_state.in_force("systemd/coredump.conf") == {"Storage": "none"}
    active = [line.split()[0] for line in Path("/proc/swaps").read_text().splitlines()[1:]]
    assert [item["path"] for item in collect_state.swaps()] == active
