"""The audit logs of a host with several services."""

import json
import os
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from strongbox.roles.audit import evidence
from strongbox.roles.audit.checkpoints import parse_checkpoints
from strongbox.roles.audit.files import AuditedService, AuditHost
from strongbox.roles.audit.host import journal_recorder, log_status
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.settings import AuditSettings
from tests.support.hosts.simulated_calls import local_host
from tests.support.roles.audit.evidence import EVENT
from tests.support.roles.audit.evidence import host as host

UNIT = "kafka-controller"


def declare(base, is_idle=False):
    controller = AuditedService(UNIT, f"{base}/{UNIT}", f"{base}/{UNIT}/audit", "", is_idle)
    return AuditHost(
        AuditSettings(),
        "kafka1",
        "kafka",
        f"{base}/kafka",
        (),
        "",
        "",
        [],
        other_services=[controller],
    )


@pytest.mark.parametrize(
    ("uptime_s", "is_idle", "wrong", "unclear"),
    [(None, False, [], [UNIT]), (None, True, [], []), (9000, False, [UNIT], [])],
)
def test_stopped_or_silent_controller_is_reported_unless_it_is_idle(
    tmp_path, monkeypatch, host, uptime_s, is_idle, wrong, unclear
):
    config = json.loads(Path(host.config).read_text())
    config["folders"][UNIT] = str(tmp_path / "empty")
    Path(host.config).write_text(json.dumps(config))
    monkeypatch.setattr(log_status, "_unit_uptime_s", lambda _: uptime_s)
    monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: True)
    status = log_status.probe_audit_logs(host.config)
    result = evidence.check_log_written(status, "kafka1", declare(tmp_path, is_idle))
    assert [line.split()[0] for line in result.findings] == wrong
    assert [line.split()[0] for line in result.unknown] == unclear


@pytest.mark.parametrize("is_deleted", [False, True])
def test_log_of_a_controller_that_has_left_is_compared_with_its_checkpoint(
    tmp_path, monkeypatch, is_deleted
):
    monkeypatch.setattr(evidence, "inventory", SimpleNamespace(get_host=lambda _: local_host()))
    shared = declare(tmp_path)
    log = shared.other_services[0].records
    for name, folder in (("kafka1", shared.host_log_folder), ("controller1", log)):
        Path(folder).mkdir(parents=True)
        HashChainWriter(folder, name, 1).append([{**EVENT, "time": int(time.time()) * 1000}], "")

    def check(declared, checkpoints):
        chains = evidence.verify_recent_chains("kafka1", declared, checkpoints)
        return evidence._compare(chains, evidence.ChainBaseline(checkpoints), declared).as_result()

    checkpoints = parse_checkpoints(str(check(shared, []).evidence))
    assert len(checkpoints) == 2
    for file in Path(log).iterdir() if is_deleted else ():
        file.unlink()
    result = check(replace(shared, other_services=(), former_records={UNIT: log}), checkpoints)
    assert (len(result.findings), result.unknown) == (is_deleted, [])


def test_journalctl_follows_the_units_of_all_services_on_the_host(tmp_path, monkeypatch):
    """It must get no matches, with which it can skip entries."""
    audited = [
        *({"_PID": "1", "UNIT": f"{name}.service"} for name in ("kafka", UNIT, "host-audit")),
        *({"SYSLOG_FACILITY": number} for number in ("4", "10")),
        {"SYSLOG_IDENTIFIER": "strongbox-key"},
        {"MESSAGE_ID": journal_recorder.DROPPED},
    ]
    others = [{"_PID": "2", "UNIT": "kafka.service"}, {"_PID": "1"}, {"SYSLOG_FACILITY": "1"}]
    lines = [json.dumps(it | {"MESSAGE": str(it)}) + "\n" for it in others + audited]
    (tmp_path / "journalctl.out").write_text("".join(lines))
    script = 'for it; do case $it in [!-]*) exit 1;; esac; done; cat "$0.out"; kill $$'
    (tmp_path / "journalctl").write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / "journalctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    entries = filter(None, journal_recorder.follow_journal("kafka", "", UNIT))
    assert [it["MESSAGE"] for it in entries] == [*map(str, audited)]
