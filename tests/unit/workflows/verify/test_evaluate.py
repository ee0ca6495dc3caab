"""Rules for every check and every weaker setting, found in the code and not listed here."""

import datetime
import json
import sys
from itertools import product
from typing import get_type_hints
from unittest.mock import Mock

import pytest
from pydantic import TypeAdapter, ValidationError

from strongbox.compliance.check_types import (
    Check,
    CheckOutcome,
    CheckResult,
    PassEvidence,
    RoleCheck,
)
from strongbox.engine import fact_cache
from strongbox.engine.host.identity_files import IN_TPM, extract_certificate, generate_identity
from strongbox.inventory.cluster import ROLES
from strongbox.pki import certificate_profiles
from strongbox.pki.keystores import encode_pem_keystore
from strongbox.services import cve_advisories
from strongbox.workflows.verify import (
    canary_crash_proof,
    checks_lost_to_weak_settings,
    evaluate,
    verification_inputs,
)
from strongbox.workflows.verify.host.canary_search import Capture
from strongbox.workflows.verify.host.crash_steps import can_attach_to_broker
from strongbox.workflows.verify.host.host_state import HostState, Unreadable
from strongbox.workflows.verify.host.port_scan_types import Handshake, PortScan
from strongbox.workflows.verify.model import CheckAnswer, HostInspection
from strongbox.workflows.verify.report import VerificationReport
from strongbox.workflows.verify.role_checks import ROLE_CHECKS
from tests.support.hosts.simulated_calls import local_host
from tests.support.pki import signing_ca
from tests.support.verification.checks import host_state, seen
from tests.support.verification.outcomes import (
    DISK,
    EBS,
    STRICT,
    hosts,
)
from tests.support.wiring.certificates import issued

NOW = datetime.datetime(2030, 5, 1, tzinfo=datetime.UTC)


def hosts_with_every_check(folder):
    """Of several clusters, as no single one has all checks."""
    identity = folder / "identity.pem"
    identity.touch(0o600)
    identity.write_bytes(
        encode_pem_keystore(
            issued(certificate_profiles.audit_forwarder_cert_spec("payments", "siem"))
        )
    )
    external = {"audit_identity": str(identity), "tls_client_issuer": "external"}
    provider = {name: f"https://login.test/{name}" for name in ("issuer", "keys", "tokens")}
    provider |= {"audience": "kafka", "claim": "azp", "application_proof": {"client_id": "{azp}"}}
    oidc = {"port": 9097, "auth": "oidc", "provider": provider, "applications": {"shop": "shop-1"}}
    (folder / "pinned/payments/hosts").mkdir(parents=True, exist_ok=True)
    for name in hosts(folder):
        pin = folder / f"pinned/payments/hosts/{name}.pem"
        pin.write_bytes(extract_certificate(generate_identity(IN_TPM)))
    listeners = {"USERS": {"port": 9095, "auth": "scram"}, "STAFF": oidc}
    return [
        hosts(folder, volumes_layout={"main": DISK, "data": EBS}, kafka_listeners=listeners),
        hosts(
            folder,
            ("controllers", "brokers", "connect"),
            controller_key_exchange="hybrid",
            kafka_rack="a",
        ),
        hosts(
            folder, **external, evidence_scanner="cat {sbom}", tls_trust_dir=str(folder / "pinned")
        ),
    ]


def passed(answers):
    return {item.check.id for item in answers if item.outcome is CheckOutcome.HOLDS}


@pytest.mark.parametrize("nothing", ["", PassEvidence(0, "0 files"), PassEvidence(3, "")])
def test_pass_without_evidence_becomes_unknown(nothing):
    (answer,) = evaluate.evaluate_check(Check("x", "x", ()), "a", lambda: CheckResult([], nothing))
    assert answer.outcome is CheckOutcome.UNKNOWN


def state_with_parts(value):
    """Return a host's state with *value* in each part that can have it; the rest is unreadable."""
    parts = {}
    for name, kind in get_type_hints(HostState).items():
        try:
            parts[name] = TypeAdapter(kind).validate_python(value)
        except ValidationError:
            parts[name] = Unreadable("invalid")
    return HostState(**parts)


def test_probe_based_checks_do_not_pass_on_missing_or_empty_host_data(tmp_path):
    ran, no_handshake = set(), PortScan(Handshake(None, "invalid"))
    nothing = (None, {}, [], "", {"error": "unreadable"})
    for declared, value in product(hosts_with_every_check(tmp_path), nothing):
        wires = {
            name: [no_handshake for _ in evaluate.list_ports_to_scan(declared, name)]
            for name in declared
        }
        for host in (None, state_with_parts(value)):
            answers = evaluate.evaluate_all_checks(
                declared, {it: HostInspection(host, wires[it]) for it in declared}, NOW
            )
            ran |= {item.check for item in answers}
            # A port that accepts the connection is reachable, whatever it then sends.
            assert passed(answers) <= {"wire.open"}, (value, host)
        assert not passed(evaluate.evaluate_all_checks(declared, {}, NOW))
    assert ran >= {*evaluate.ALL}


@pytest.mark.parametrize("blank", [False, True], ids=["no answer", "a new host's answer"])
def test_role_checks_do_not_pass_on_missing_or_empty_host_data(tmp_path, monkeypatch, blank):
    def answer(question, *_, **__):
        asked = question.arguments.get("asked")
        return asked.on_new_host if blank and asked else None

    for name in ("get_cached_or_query", "query_fresh_before_change", "query_uncached"):
        real = getattr(fact_cache, name)
        for module in [*sys.modules.values()]:
            if module.__name__.startswith("strongbox.") and vars(module).get(name) is real:
                monkeypatch.setattr(module, name, answer)
    answers = [
        answer
        for declared in hosts_with_every_check(tmp_path)
        for name, item in declared.items()
        for claim in item.role_checks
        if claim.check is not verification_inputs.check_accepted_risks.check  # it reads no host
        for answer in evaluate.evaluate_check(claim.check, name, claim.evaluate)
    ]
    assert {item.check for item in answers} == {item.check for item in ROLE_CHECKS}
    # The forwarder's certificate, the recipients and the reports are on this machine, and were
    # really examined.
    assert passed(answers) <= {"audit.identity", "messages.recipients", "reports.valid"}


@pytest.mark.parametrize(
    "reply",
    [{}, {"packets": 0, "canary": 0, "complete": True, "holding": [], "dumps": [], "read": 0,
          "journal": True, "disks": {}, "ebs": {}, "inside": 0}],
)  # fmt: skip
def test_checks_of_strongbox_prove_are_unknown_on_empty_host_data(tmp_path, monkeypatch, reply):
    host = local_host(lambda call: None if call.function is can_attach_to_broker else reply)
    monkeypatch.setattr(canary_crash_proof, "inventory", Mock(get_host=lambda _: host))
    answers = [
        *canary_crash_proof._search_host_for_leaks(
            hosts(tmp_path)["brokers1"], "canary", 0, crashed=True
        ),
        *evaluate.evaluate_check(
            canary_crash_proof.NETWORK,
            "a",
            lambda: canary_crash_proof._check_no_canary_in_capture(Capture(0, 0, True)),
        ),
        *evaluate.evaluate_check(
            canary_crash_proof.TRACE,
            "a",
            lambda: canary_crash_proof._check_ptrace_denied("a", "kafka"),
        ),
    ]
    assert {item.check for item in answers} == {*canary_crash_proof.CHECKS}
    assert {item.outcome for item in answers} == {CheckOutcome.UNKNOWN}


def best_report(declared, monkeypatch):
    """The report of a cluster on which every check that runs passes."""

    def passing(claim):
        return claim if claim.disabled_by else RoleCheck(claim.check, list, "seen")

    def judged(checks, host, *_):
        return [CheckAnswer(it.check, host.name, CheckOutcome.HOLDS, ("seen",)) for it in checks
                if it.where(host)]  # fmt: skip

    monkeypatch.setattr(evaluate, "_evaluate_applicable_checks", judged)
    looked = {
        name: HostInspection(
            host=host_state(seen()),
            answers=[
                answer
                for claim in map(passing, item.role_checks)
                for answer in evaluate.evaluate_check(claim.check, name, claim.evaluate)
            ],
        )
        for name, item in declared.items()
    }
    return VerificationReport.from_results(
        "payments", declared, looked, evaluate.evaluate_all_checks(declared, looked, NOW), NOW
    )


def required(report):
    return {item["code"]: item for item in json.loads(report.as_json())["requirements"]}


@pytest.fixture(scope="module")
def strict(tmp_path_factory):
    """The best report of a cluster without weaker settings."""
    with pytest.MonkeyPatch.context() as patch:
        return best_report(hosts(tmp_path_factory.mktemp("strict")), patch)


@pytest.fixture(scope="module")
def strict_requirements(strict):
    return required(strict)


WEAKER = {
    role.full_key(name): field
    for role in ROLES
    for name, field in role.security_weakening_fields().items()
}
#: Values of the non-boolean settings, and other settings that a weaker value needs.
VALUES = {
    "kafka_apache_classes": {"kafka_apache_classes": ["Compression"]},
    "kafka_reviewed_classes": {"kafka_reviewed_classes": {"Compression": "0" * 16}},
    "kafka_client_auth": {"kafka_client_auth": "none"},
    "volumes_extra_keyslots": {"volumes_extra_keyslots": ["main/0", "main/7"]},
    "volumes_unencrypted": {"volumes_unencrypted": True, "volumes_layout": {}},
    "volumes_unlock_sealed_by": {"volumes_unlock_sealed_by": "host"},
}


def test_every_weaker_setting_says_which_checks_it_switches_off():
    assert checks_lost_to_weak_settings.SWITCHED_OFF.keys() >= WEAKER.keys()
    named = (
        *checks_lost_to_weak_settings.SWITCHED_OFF.values(),
        checks_lost_to_weak_settings.BY_PLAINTEXT_PORT,
        checks_lost_to_weak_settings.BY_PLAINTEXT_ZOOKEEPER,
    )
    assert {id for ids in named for id in ids} <= {
        check.id for check in verification_inputs.list_all_checks()
    }


def without(setting):
    return {setting: type(STRICT[setting])()}


@pytest.mark.parametrize(
    ("setting", "settings"),
    [(name, VALUES.get(name, {name: True})) for name in WEAKER]
    + [(name, without(name)) for name in STRICT if name.endswith(("_days", "_servers"))],
)
def test_requirement_shows_as_switched_off_when_a_setting_disables_its_check(
    tmp_path, monkeypatch, strict, strict_requirements, setting, settings
):
    weak = best_report(hosts(tmp_path, **settings), monkeypatch)
    before, after = strict_requirements, required(weak)
    assert after.keys() == before.keys()
    assert weak.exit_code == 0
    # Whatever passed before, and no longer does on every host, is switched off by this setting.
    runs = [{(it.check.id, it.host) for it in report.answers if it.outcome is CheckOutcome.HOLDS}
            for report in (strict, weak)]  # fmt: skip
    lost = {id for id, _ in runs[0] - runs[1]}
    assert lost == {*checks_lost_to_weak_settings.SWITCHED_OFF.get(setting, lost)}
    assert lost or setting in WEAKER
    for code, item in before.items():
        if lost & {*item["claims"]}:
            assert after[code]["outcome"] == "switched off", code
            assert any(line.startswith(setting) for line in after[code]["switched_off_by"]), code
        else:
            assert after[code]["outcome"] == item["outcome"], code


def test_unencrypted_volumes_switch_off_the_encryption_at_rest_requirements(tmp_path, monkeypatch):
    found = required(best_report(hosts(tmp_path, **VALUES["volumes_unencrypted"]), monkeypatch))
    for code in ("164.312(a)(2)(iv)", "SC-28(1)", "PCI 3.5.1.3", "RTS 6(2)(a)"):
        assert found[code]["switched_off_by"] == ["volumes_unencrypted = True"]
    # Private keys and SCRAM credentials are on those disks too.
    for code in ("PCI 8.3.2", "PCI 3.6.1.2", "RTS 7(2)", "DORA 9(4)(d)"):
        assert "volumes_unencrypted = True" in found[code]["switched_off_by"]


def test_disk_encryption_alone_does_not_satisfy_pci_3_5_1_2(tmp_path, monkeypatch):
    found = required(best_report(hosts(tmp_path, messages_topics={}), monkeypatch))
    assert found["PCI 3.5.1.2"]["switched_off_by"] == ["messages_topics is not set"]
    assert found["SC-28(1)"]["outcome"] == "holds"


def test_partly_switched_off_check_still_reports_its_findings(tmp_path):
    host = hosts(tmp_path, hardening_kdump_allowed=True)["brokers1"]
    (check,) = host.switched_off
    finding = CheckAnswer(check, host.name, CheckOutcome.FINDING, ("sleep.target is not masked",))
    found = evaluate.evaluate_all_checks(
        {host.name: host}, {host.name: HostInspection(answers=[finding])}, NOW
    )
    assert [it.outcome for it in found if it.check == check] == [
        CheckOutcome.FINDING,
        CheckOutcome.OFF,
    ]


def test_default_connect_worker_has_no_unmitigated_cve(tmp_path):
    worker = hosts(tmp_path, ("controllers", "brokers", "connect"))["connect1"]
    assert cve_advisories.list_unmitigated_cves("connect", "3.9.2", worker.command) == []


def test_external_ca_roots_are_expected_on_the_client_listeners(tmp_path):
    assert hosts(tmp_path)["brokers1"].external_roots == {}
    root = signing_ca.pem(signing_ca.root("Bank root", NOW).root)
    (tmp_path / "ca/payments/external").mkdir(parents=True)
    (tmp_path / "ca/payments/external/trusted.pem").write_bytes(root)
    host = hosts(tmp_path, tls_client_issuer="external")["brokers1"]
    assert host.external_roots == {"clients": root.decode()}


def test_weaker_settings_are_listed_without_python_syntax(tmp_path):
    topics = {"orders": STRICT["messages_topics"]["orders"] | {"clear_until": "9999-12-31"}}
    host = hosts(tmp_path, messages_topics=topics, **VALUES["volumes_extra_keyslots"])["brokers1"]
    keyslots, plaintext = host.weaker
    assert keyslots.startswith("volumes_extra_keyslots = main/0, main/7: ")
    assert plaintext.startswith("messages_topics: orders: clear_until")


@pytest.mark.parametrize(
    ("code", "setting", "enough", "too_weak"),
    [
        ("PCI 10.5.1", "redaction_log_days", 365, 364),
        ("PCI 10.5.1", "audit_keep_days", 365, 1),
        ("PCI 6.3.3", "patch_within_days", 31, 32),
    ],
)
def test_requirement_is_switched_off_if_a_period_setting_is_weaker_than_it_demands(
    tmp_path, monkeypatch, code, setting, enough, too_weak
):
    met, short = (
        best_report(hosts(tmp_path, **{"redaction_log_days": 365, setting: days}), monkeypatch)
        for days in (enough, too_weak)
    )
    before, after = required(met), required(short)
    assert (before[code]["outcome"], after[code]["outcome"]) == ("holds", "switched off")
    (line,) = after[code]["switched_off_by"]
    assert line.startswith(f"{setting} = {too_weak}")
    assert line in short.as_html("")
    assert [key for key in before if before[key] != after[key]] == [code]
    assert short.exit_code == 0


def ids(report, key):
    return [item["id"] for item in json.loads(report.as_json())[key]]


@pytest.mark.parametrize(
    ("settings", "id"),
    [
        ({"hardening_kdump_allowed": True}, "host.system"),
        (VALUES["volumes_extra_keyslots"], "volumes.keys"),
        (VALUES["volumes_unlock_sealed_by"], "volumes.keys"),
    ],
)
def test_partly_weakened_check_stays_listed_among_the_active_checks(
    tmp_path, monkeypatch, settings, id
):
    report = best_report(hosts(tmp_path, **settings), monkeypatch)
    assert (id in ids(report, "claims"), id in ids(report, "switched_off")) == (True, False)


def test_cluster_without_luks_lists_luks_checks_as_switched_off_and_keeps_all_requirements(
    tmp_path, monkeypatch, strict_requirements
):
    ebs = best_report(hosts(tmp_path, volumes_layout={"main": EBS}), monkeypatch)
    assert {"volumes.keys", "volumes.tried"} <= {*ids(ebs, "switched_off")}
    found = required(ebs)
    assert found.keys() == strict_requirements.keys()
    assert (found["PCI 3.6.1.2"]["outcome"], found["SC-28(1)"]["outcome"]) == (
        "switched off", "holds",
    )  # fmt: skip


def test_a_check_that_two_settings_switch_off_is_listed_once(tmp_path, monkeypatch):
    declared = hosts(tmp_path, volumes_layout={"main": EBS}, volumes_unlock_sealed_by="host")
    assert ids(best_report(declared, monkeypatch), "switched_off").count("volumes.keys") == 1


def test_acls_are_not_reported_as_in_force_while_a_plaintext_port_bypasses_them(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(
        verification_inputs,
        "_takeover_plaintext_ports",
        lambda here: {"OLD": 9092} if here.broker else {},
    )
    monkeypatch.setattr(verification_inputs, "_fetch_takeover_join_date", lambda *_: None)
    report = best_report(hosts(tmp_path), monkeypatch)
    assert not passed(report.answers) & {"kafka.acls", "access.declared", "access.revoked"}
