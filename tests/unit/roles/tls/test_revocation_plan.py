"""Revoked certificates and CRLs, from the cluster folder to a host's list."""

import base64
import datetime
from dataclasses import replace
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from pyinfra.api.exceptions import OperationError

from strongbox.pki import certificate_profiles, external_crls, revoked_certificates
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.tls import revocation_check, revocation_sync
from strongbox.roles.tls.host.revocation_file import (
    HostRevocations,
    extend_host_revocations,
    read_host_revocations,
)
from strongbox.roles.tls.revocation_plan import (
    RevocationScope,
    plan_revocations,
    withhold_unenforced_crls,
)
from tests.support.pki.crls import DAY, NOW, CrlIssuer
from tests.support.pki.tls import CLUSTER, make_cluster
from tests.support.roles.kafka.operations import NAMES, Run

CA = CrlIssuer()
FIRST, SECOND = (RevocationEntry("CN=orders,OU=clients,O=pay", it) for it in ("a1", "b2"))
_URL = [x509.UniformResourceIdentifier("http://pki.test/7.crl")]


class _Site:
    def __init__(self, folder):
        self.host, self.crl, self.issuers = folder / "host", folder / "crl", folder / "issuers"
        self.list = folder / revoked_certificates.FILE
        self.issuers.write_bytes(CA.pem)
        self.crl.write_bytes(CA.crl(0xABC, 7, age=1, number=5))
        crls = {"BANK": (str(self.issuers), [str(self.crl)])}
        self.scope = RevocationScope(
            "pay", folder, folder / "trust", ["b", "worker"], ["b"], ["b"], crls
        )

    def sync(self):
        seen = read_host_revocations(str(self.host))
        self.plan = plan_revocations(self.scope, {"b": seen}, NOW)
        differences, self.call = self.plan.plan_host("b", seen)
        self.call.function(*self.call.arguments, str(self.host))
        extend_host_revocations([], [], self.plan.list_undeclared_crls(seen), str(self.host))
        return differences


@pytest.fixture
def site(tmp_path):
    made = _Site(tmp_path)
    assert made.sync() == ["lacks the current CRL of BANK"]
    return made


@pytest.mark.parametrize(
    "content",
    [
        CA.crl(1, 0x2F),
        CA.crl(1, 0x2F, encoding=Encoding.DER),
        base64.encodebytes(CA.crl(1, 0x2F, encoding=Encoding.DER)),
        CA.crl(1, 0x2F).decode().replace("\n", "\r\n").encode("utf-16"),
        CA.pem + CA.crl(1, 0x2F) + CA.crl(9, age=3),
    ],
    ids=["PEM", "DER", "base64", "UTF-16", "with others"],
)
def test_newer_crl_replaces_the_hosts_and_a_second_run_changes_nothing(site, content):
    site.crl.write_bytes(content)
    assert site.sync()
    assert site.host.read_text().endswith(" 2 012f\nend\n")
    assert site.sync() == site.plan.problems == site.plan.stale == []


def _scoped(names=None, indirect=False):
    point = x509.IssuingDistributionPoint(names, None, False, False, None, indirect, False)
    return CA.crl(extension=point)


_REFUSED = {
    "has no valid signature": CrlIssuer().crl(),
    "not in the listener's 'issuers'": CrlIssuer("Other").crl(),
    "is older than the one that b enforces": CA.crl(age=2, number=9),
    "is older": CA.crl(age=1, number=4),
    "ahead of this machine's clock": CA.crl(age=-1),
    "is a delta CRL": CA.crl(extension=x509.DeltaCRLIndicator(1)),
    "is an indirect CRL": _scoped(indirect=True),
    "may be partitioned": _scoped(_URL),
    "unknown critical extension": CA.crl(
        extension=x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3"), b"\5\0")
    ),
    "more than 3 entries": CA.crl(1, 2, 3, 4),
    "larger than 32 MiB": bytes(33 << 20),
    "is cut short": CA.crl() + CA.crl()[:-40],
    "is not a version 2 CRL": b"<html>Sign in</html>",
    "complete, current CRL": b"",
}


@pytest.mark.parametrize("reason", _REFUSED)
def test_refused_crl_changes_nothing(site, monkeypatch, reason):
    monkeypatch.setattr(external_crls, "_MAX_ENTRIES", 3)
    before = site.host.read_bytes()
    site.crl.write_bytes(_REFUSED[reason])
    assert (site.sync(), site.host.read_bytes()) == ([], before)
    (problem,) = site.plan.problems
    assert reason in problem and str(site.crl) in problem


def test_each_issuer_needs_a_crl_and_must_not_be_revoked(site):
    sub = CrlIssuer("Sub", CA)
    site.issuers.write_bytes(CA.pem + sub.pem)
    site.sync()
    assert "BANK has no CRL of CN=Sub" in site.plan.problems[0]
    site.crl.write_bytes(CA.crl(sub.certificate.serial_number) + sub.crl())
    site.sync()
    assert "revokes the CA CN=Sub" in site.plan.problems[0]


@pytest.mark.parametrize(("serial", "is_revoked"), [(0x1000, False), (2**70, True)])
def test_crl_of_a_namesake_revokes_no_ca_with_a_serial_from_a_counter(site, serial, is_revoked):
    namesake = CrlIssuer()
    sub = CrlIssuer("Sub", namesake, serial=serial)
    site.issuers.write_bytes(CA.pem + namesake.pem + sub.pem)
    site.crl.write_bytes(CA.crl(serial) + namesake.crl() + sub.crl())
    site.sync()
    assert ["revokes the CA CN=Sub" in it for it in site.plan.problems] == [True] * is_revoked


def test_renewal_removes_the_crl_of_a_former_ca_but_not_of_a_former_listener(site, monkeypatch):
    successor, removed = CrlIssuer(), []
    former = read_host_revocations(str(site.host)).crls
    seen = HostRevocations(crls=former | {"GONE ab": next(iter(former.values()))})
    site.issuers.write_bytes(successor.pem)
    site.crl.write_bytes(successor.crl())
    monkeypatch.setattr(revocation_sync, "get_host_revocations", lambda _: seen)
    monkeypatch.setattr(
        revocation_sync, "_change", lambda argument, **_: removed.extend(argument.arguments[2])
    )
    revocation_sync.remove_crls_of_former_cas(plan_revocations(site.scope, {"b": seen}, NOW), None)
    assert removed == [*former]


def test_stale_crl_is_installed_and_reported(site):
    site.host.unlink()
    site.crl.write_bytes(CA.crl(1, age=5))
    assert site.sync()
    assert "a CRL of BANK is stale" in site.plan.stale[0]


def test_undeclared_crl_is_removed_only_on_request(site):
    site.scope = replace(site.scope, crls={"BANK": (str(site.issuers), ())})
    site.sync()
    assert "set 'crl' to []" in site.plan.problems[0] and "crl BANK" in site.host.read_text()
    site.scope = replace(site.scope, crls={})
    site.sync()
    assert site.host.read_text() == "end\n"


def test_run_that_was_planned_earlier_undoes_nothing(site):
    late = site.call
    site.crl.write_bytes(CA.crl(1))
    site.list.write_text(f"{FIRST}\n")
    site.sync()
    late.function(*late.arguments, str(site.host))
    assert site.sync() == []


def test_refused_crl_names_the_brokers_behind_and_repairs_no_damaged_list(site):
    site.crl.unlink()
    seen = {"b": read_host_revocations(str(site.host)), "c": HostRevocations(is_damaged=True)}
    plan = plan_revocations(replace(site.scope, brokers=[*seen]), seen, NOW)
    assert plan.problems[1].startswith("c may accept revoked certificates on BANK")
    assert [plan.can_rewrite(*it) for it in seen.items()] == [True, False]


def test_a_host_can_neither_outrank_the_real_crl_nor_fill_the_list(site):
    real = site.host.read_text()
    site.host.write_text(real.replace(f" {real.split()[4]} ", " 9999999999 "))
    site.sync()
    assert (site.host.read_text(), site.plan.problems) == (real, [])
    flood = HostRevocations(tuple(f"serial {it} CN={'x' * 1900}" for it in range(2500)))
    plan = plan_revocations(site.scope, {"b": flood}, NOW)
    assert not plan.entries and "b has 2,500 revocations" in plan.problems[0]


def test_check_finds_a_missed_revocation_an_unloaded_list_and_a_stale_crl(site, monkeypatch):
    def find(now=NOW, later=None, **state):
        seen = replace(read_host_revocations(str(site.host)), **state)
        plan, report = (
            plan_revocations(site.scope, {"b": seen}, now),
            SimpleNamespace(revocations=seen),
        )
        monkeypatch.setattr(revocation_check, "get_cached_or_query", lambda *_: report)
        again = SimpleNamespace(revocations=replace(seen, **later or {}))
        monkeypatch.setattr(revocation_check, "query_uncached", lambda *_: again)
        monkeypatch.setattr(revocation_check, "poll", lambda *_: range(3))
        monkeypatch.setattr(revocation_check, "get_revocation_plan", lambda *_: plan)
        declared = revocation_check.CheckInput(site.scope, SimpleNamespace(name="b", stores={}))
        return " ".join(revocation_check.check_revoked_certificates.judge(declared).findings)

    assert find() == ""
    assert "is stale" in find(NOW + 2 * DAY)
    assert "earlier release" in find(silent=("kafka",))
    assert find(lagging=("kafka",), later={"lagging": ()}) == ""
    assert "one host at a time" in find(lagging=("kafka",))
    site.list.write_text(str(FIRST))
    assert "lacks 1 certificate revocation" in find()


def test_old_clone_lifts_nothing_and_gives_a_new_host_all_entries(site):
    conflict = f"<<<<<<< HEAD\r\n{FIRST}\r\n=======\r\n{SECOND}\r\n>>>>>>> main"
    site.list.write_text(conflict, "utf-16")
    assert site.sync() == ["lacks 2 certificate revocations"]
    site.list.unlink()
    assert (site.sync(), site.plan.unlisted) == ([], {FIRST, SECOND})
    assert site.plan.plan_host("new", HostRevocations())[0] == ["lacks 2 certificate revocations"]


@pytest.mark.parametrize(
    "line",
    [
        "orders",
        "before 0999-01-01T00:00:00Z except 1 CN=x",
        "serial 1 CN=b,OU=brokers,O=pay",
        "before 2999-01-01T00:00:00Z except 1 CN=orders",
    ],
)
def test_invalid_or_harmful_entry_spreads_from_neither_folder_nor_host(site, line):
    site.list.write_text(f"{FIRST}\n{line}\n")
    seen = {"b": HostRevocations((line,)), "worker": HostRevocations((str(SECOND),))}
    plan = plan_revocations(site.scope, seen, NOW)
    assert plan.entries == {FIRST}
    assert "line 2 is invalid" in plan.problems[0]


def test_linked_list_is_refused_and_a_damaged_hosts_list_is_repaired(site):
    site.list.symlink_to(site.issuers)
    site.host.write_bytes(site.host.read_bytes()[:-6])
    assert "has a damaged list of revoked certificates" in site.sync()
    assert site.sync() == []
    assert "symbolic link" in site.plan.problems[0]


@pytest.mark.parametrize(("minutes", "days"), [(1, 365), (20, 7), (600, 30)])
def test_issue_time_is_exact_also_in_a_cas_first_hour(minutes, days):
    (cas, keyring), spec = make_cluster(NOW), certificate_profiles.client(CLUSTER, "orders")
    at = NOW + datetime.timedelta(minutes=minutes)
    leaf = keyring.issue_certificate(spec, cas.generations[spec.ca_name][0], days * DAY, at)
    assert revoked_certificates.identify_certificate(leaf.certificate)[2] == int(at.timestamp())


def test_issue_time_is_inferred_from_any_validity_that_a_host_can_report():
    latest = 86400 * 10**10 + 60
    assert revoked_certificates.infer_issue_time(0, latest) == 60
    assert revoked_certificates.infer_issue_time(latest, 120) == latest + 60


def test_renewal_fails_if_a_service_does_not_enforce_its_list(site, monkeypatch):
    def finish(seen):
        monkeypatch.setattr(revocation_sync, "get_host_revocations", lambda _: seen)
        hosts = SimpleNamespace(all_hosts=lambda: [SimpleNamespace(name="b")])
        with Run({}) as run:
            run.commands(
                NAMES[0],
                revocation_sync.require_enforced_revocations,
                plan=site.plan,
                certificates=hosts,
            )

    seen = read_host_revocations(str(site.host))
    finish(seen)
    with pytest.raises(OperationError, match="b: kafka is starting, or runs the classes"):
        finish(replace(seen, silent=("kafka",)))


def test_outdated_folder_updates_a_crl_but_neither_adds_nor_removes_one(site, monkeypatch):
    site.crl.write_bytes(CA.crl(1))
    enforced = read_host_revocations(str(site.host))
    for seen, is_sent in ((HostRevocations(), False), (enforced, True)):
        plan = plan_revocations(site.scope, {"b": seen}, NOW)
        withhold_unenforced_crls(plan, {"b": seen})
        assert bool(plan.plan_host("b", seen)[0]) is is_sent is not bool(plan.problems)
    newer, removed = replace(enforced, crls={"BANK newer": None}), []
    monkeypatch.setattr(revocation_sync, "get_host_revocations", lambda _: newer)
    monkeypatch.setattr(revocation_sync, "_remove_crls", removed.extend)
    monkeypatch.setattr(revocation_sync, "is_folder_outdated", lambda: True)
    revocation_sync.remove_crls_of_former_cas(plan, None)
    assert not removed
