"""A host for the audit checks, for several test files."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from strongbox.compliance.check_types import bind_checks, collect_checks_from_modules
from strongbox.engine import fact_cache
from strongbox.roles.audit import checks, evidence
from strongbox.roles.audit.host import log_status
from strongbox.roles.audit.host.forwarder_status import is_forwarder_current
from strongbox.roles.audit.host.hash_chain import ChainReport, ChainSummary
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.host.log_status import (
    AuditLogStatus,
    probe_audit_logs,
    probe_test_event_delivery,
)
from strongbox.roles.audit.settings import AuditSettings
from tests.support.hosts.simulated_calls import local_host

CHAINS = {"kafka": ChainReport([ChainSummary("a kafka", count=3, newest=(3, "ab" * 32))], 0)}
RIGHT = AuditLogStatus(silent=False, waits_s=0, reason="", kept_s=None, logs=1, files=1)
EVENT = {"class_uid": 0, "activity_id": 99, "status_id": 1}


def results(
    monkeypatch, seen=RIGHT, *, runs=True, arrived="", before=(), chains=CHAINS, **settings
):
    """Return each check's result. *chains* can be the folder of the host's log, which is read."""

    def recall(question, _):
        asked = question.arguments["asked"]
        answer = {
            is_forwarder_current: runs,
            probe_audit_logs: seen,
            probe_test_event_delivery: arrived,
        }[asked.function]
        return answer

    monkeypatch.setattr(evidence, "get_cached_or_query", recall)
    monkeypatch.setattr(
        evidence,
        "make_forwarder_probe",
        lambda _: fact_cache.make_probe_query(is_forwarder_current, on_new_host=False),
    )
    audit = SimpleNamespace(
        settings=AuditSettings(**settings), service="kafka", root="/srv/s/kafka", replaces="",
        host_log_folder=str(chains), services=(), other_services=(), former_records={},
    )  # fmt: skip
    monkeypatch.setattr(evidence, "inventory", SimpleNamespace(get_host=lambda _: local_host()))
    declared = checks.CheckInput("a", audit, lambda _: before)
    if not isinstance(chains, Path):
        declared.chains = chains
    bound = bind_checks(collect_checks_from_modules(vars(checks)), declared)
    found = {item.check.id: item.evaluate() for item in bound}
    assert {name for name, item in found.items() if item.evidence or not item.exemptions} == {
        "audit.written", "audit.chain", "audit.kept",
        *(("audit.sent", "audit.arrives") if "siem" in settings else ()),
    }  # fmt: skip
    return found


@pytest.fixture
def host(tmp_path, monkeypatch):
    """A host with two audit events; each line written to its journal becomes another."""
    own = tmp_path / "own"
    own.mkdir()
    chain, places = HashChainWriter(str(own), "kafka1", 1), own / "places"
    state = SimpleNamespace(arrives=True, time=0, own=own)

    def log(_, text):
        chain.append([{**EVENT, "time": state.time, "message": text}], "")
        if state.arrives:
            (name,) = own.glob("audit-*")
            delivery = {"arrived": {str(own): [name.name, name.stat().st_size]}, "reason": ""}
        else:
            delivery = {"arrived": {}, "reason": "refused"}
        places.write_text(json.dumps(delivery))

    monkeypatch.setattr(log_status.syslog, "syslog", log)
    log(0, "one")
    log(0, "two")
    config = tmp_path / "config"
    config.write_text(json.dumps({
        "unit": "kafka", "receiver": {}, "folders": {"host": str(own)}, "places": str(places),
        "period_s": 900,
    }))  # fmt: skip
    state.config = str(config)
    return state
