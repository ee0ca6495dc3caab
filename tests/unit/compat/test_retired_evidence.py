"""Released facts and host functions of verification, TLS, patching and the audit log still work."""

import base64
import io
import json
import os
import subprocess
import time

import pytest
from cryptography import x509

from strongbox.protocol.connection import make_tls_client_context
from strongbox.roles.audit.host import search
from strongbox.roles.evidence import check_definition, evaluate, facts, model
from strongbox.roles.evidence.host import canary_search, collect_state, peer_tls_port_scan
from strongbox.roles.messages import facts as messages
from strongbox.roles.patches import facts as patches
from strongbox.roles.patches.host import pending_updates
from strongbox.roles.tls import facts as tls
from strongbox.roles.tls.pki import certificate_profiles, keystores
from tests.support.execution.speed import nobody
from tests.support.hosts.call_replies import answer
from tests.unit.compat.facts_support import install_tools, run_fact
from tests.unit.roles.audit.events_support import FILE
from tests.unit.roles.evidence import wire_support
from tests.unit.roles.evidence.checks_support import declared, seen
from tests.unit.roles.evidence.port_scan_support import identities as identities
from tests.unit.roles.evidence.port_scan_support import listener, strict


def test_former_clock_fact_returns_the_hosts_clock_offset():
    fact = tls.CLOCK.fact()
    assert isinstance(fact, tls.ClockAhead) and run_fact(fact) == 0
    for ahead in (3600, -3600):
        assert round(fact.process(answer({"seconds": time.time() + ahead})), -2) == ahead
    assert fact.process([]) is None


def test_former_signing_request_fact_returns_the_csr_or_none(tmp_path):
    base, spec = str(tmp_path / "store"), certificate_profiles.broker_internal("c", "kafka1.test")
    assert run_fact(tls.SigningRequest(), base=base, spec=spec) is None
    key = keystores.key_awaiting_cert_path(base)
    subprocess.run(
        ["openssl", "ecparam", "-genkey", "-name", "prime256v1", "-out", key], check=True
    )
    request = x509.load_pem_x509_csr(run_fact(tls.SigningRequest(), base=base, spec=spec))
    assert request.subject == spec.subject


def test_former_served_certificates_fact_returns_none_for_a_closed_port():
    with nobody() as (host, port):
        found = run_fact(tls.ServedState(), hostname=host, ports=[(port, None)])
    assert found == {port: tls.Served(None)}


def test_former_updates_fact_and_function_still_run(tmp_path, monkeypatch, capsys):
    install_tools(tmp_path, monkeypatch, systemctl="echo 0")
    found = run_fact(patches.UpdatesState(), java="java", unit="none", manager="")
    assert isinstance(found, patches.Updates) and not found.for_security
    pending_updates.main("none")
    assert json.loads(capsys.readouterr().out) == {"kernel": found.kernel, "stale": False}


def test_former_newest_messages_fact_returns_the_last_record_of_a_topic(tmp_path, monkeypatch):
    cli = 'case "$*" in *earliest) echo a:0:0 ;; get-offsets) echo a:0:1 ;; *) printf x ;; esac'
    tools = {"kafka-cli": cli, "unshare": 'shift; exec "$@"', "mount": ""}
    install_tools(tmp_path, monkeypatch, **tools)
    found = run_fact(messages.NewestMessages(), topics="a", most=1, folder=str(tmp_path))
    assert found == [("a", b"x")]


def test_former_check_folders_function_verifies_the_audit_chain():
    (chain,) = search.check_folders([str(FILE.parent)]).servers
    assert chain.count == 8 and chain.is_intact


def test_former_host_state_fact_matches_the_former_functions(tmp_path):
    (tmp_path / "libs").mkdir()
    (tmp_path / "libs/zookeeper-3.8.6.jar").touch()
    broker = model.ExpectedBroker(1, "localhost", 1, ("localhost", 1), "/kafka", "CN=b", {}, {})
    host = declared(
        user="root", unit="none", software=str(tmp_path), roots=[str(tmp_path)], managed=[],
        guard="exit 3", broker=broker,
        identities=dict.fromkeys(("cluster", "zookeeper"), model.KeyStore("/none")),
    )  # fmt: skip
    question = json.dumps(facts.question(host))
    remote = facts.understood("look", run_fact(facts.Probe(), question, program="look"))
    for reply in (remote, collect_state.look(json.loads(question))):
        assert reply["guard"] == collect_state.guard("exit 3", []) == {"status": 3, "said": ""}
        assert reply["versions"] == collect_state.versions(host.java, host.software)
        assert reply["versions"]["zookeeper"] == "3.8.6" and "kafka" not in reply["versions"]
        assert reply["account"] == collect_state.account_state("root")
        assert (reply["started_with"], reply["below"][str(tmp_path)]["count"]) == ({}, 3)
        with pytest.raises(model.CouldNotLook):
            check_definition.read(reply["kafka"])
    with pytest.raises(model.CouldNotLook):
        facts.understood("look", {"versions": ["x"]})


def test_former_functions_for_parts_of_the_host_state_still_run(tmp_path):
    rules = {str(tmp_path): {"users": ["nobody"], "groups": [], "closed": 0}}
    odd = {"foreign": {"count": 1, "paths": [str(tmp_path)]}}
    assert collect_state.below(str(tmp_path), rules, set()) == {"count": 1, "odd": odd}
    assert collect_state.installed("/none", "/none") == {"recorded": False, "changed": []}
    assert "CapEff" in collect_state.process_state(os.getpid(), [], [])["status"]
    assert all(item["port"] for item in collect_state.sockets())
    with nobody() as (name, port):
        asked = {"name": name, "port": port, "keystore": "", "password": ""}
        asked |= {"frames": [], "nodes": [], "trees": [], "most": 1}
        for ask in (collect_state.talk, collect_state.node_acls):
            assert "refused" in collect_state.answered(lambda ask=ask: ask(asked))["error"]


def test_former_port_scan_program_and_functions_return_the_same_fields(
    identities, monkeypatch, capsys
):
    context = make_tls_client_context()
    with listener(strict(identities)) as typed:
        question = json.dumps(facts.ports(declared(identities={}), [typed]))
        (target,) = json.loads(question)["targets"]
        (scan,) = facts.understood("ask", run_fact(facts.Probe(), question, program="ask"), 1)[
            "answers"
        ]
        monkeypatch.setattr("sys.stdin", io.StringIO(question))
        peer_tls_port_scan.main()
        assert json.loads(capsys.readouterr().out)["answers"][0].keys() == scan.keys()
        assert scan.keys() == {"met", "plain", "old", "weak", "group", "other"}
        assert x509.load_der_x509_certificate(base64.b64decode(scan["met"]["certificate"]))
        assert peer_tls_port_scan.ask(target, {"": context})["met"]["version"] == "TLSv1.3"
        assert peer_tls_port_scan.shake(target, context)["let_in"] is False
        assert peer_tls_port_scan.plain(target)["let_in"] is False
        assert peer_tls_port_scan.greet(target, 0x0303, (0xC02B,)) == ""
        assert peer_tls_port_scan.exchange(target) == scan["group"]


def test_former_evaluation_accepts_host_responses_given_as_mappings():
    scan = wire_support.answer()
    scan["met"]["certificate"] = base64.b64encode(scan["met"]["certificate"]).decode()
    del scan["sent_hellos"]
    looked = {"kafka1": model.Looked(seen()), "zk1": model.Looked(wire={"answers": [scan]})}
    answers = evaluate.judge(wire_support.hosts(), looked, wire_support.NOW)
    enabled = [it for it in answers if it.check.id != "service.libraries"]  # it has no scanner
    assert {it.outcome for it in enabled if it.host == "kafka1"} == {model.Outcome.HOLDS}


def test_former_canary_search_finds_a_canary_in_the_journal(tmp_path, monkeypatch):
    install_tools(tmp_path, monkeypatch, journalctl="echo canary")
    found = canary_search.files({"folders": [], "ago": 1}, b"canary")
    assert found == {"holding": ["the journal"], "dumps": [], "read": 0, "journal": True}
    assert canary_search.trace({"users": [], "pid": 0}, b"") == {}
