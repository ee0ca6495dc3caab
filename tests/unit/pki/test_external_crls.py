"""Delta CRLs, and the CRLs that companies' CAs publish."""

import datetime
import json
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from strongbox.pki.external_ca import ExternalCaExchange
from strongbox.pki.external_crls import format_crl_key
from strongbox.roles.kafka.settings import ListenerSettings
from strongbox.roles.tls.host.revocation_file import read_host_revocations
from strongbox.roles.tls.revocation_plan import (
    RevocationScope,
    plan_revocations,
    withhold_unenforced_crls,
)
from tests.support.key_services import vault
from tests.support.pki.crls import NOW, CrlIssuer, make_entry

ROOT = CrlIssuer("Root")
CA = CrlIssuer("Issuing", ROOT, extensions=[x509.SubjectKeyIdentifier(b"old")])
BASE = CA.crl(1, make_entry(2, "certificateHold"), make_entry(3, "keyCompromise"), age=1, number=7)
URL = "https://ca.bank.test/1.0/crl"


class _Listener:
    def __init__(self, folder):
        self.folder, self.host = folder, str(folder / "host")

    def deploy(self, *crls, issuers=CA.pem, urls=(), now=NOW):
        """Return the serials that the host lists afterwards."""
        (self.folder / "issuers").write_bytes(issuers)
        files = [self.folder / f"{number}.crl" for number in range(len(crls))]
        for file, crl in zip(files, crls, strict=True):
            file.write_bytes(crl)
        declared = {"BANK": (str(self.folder / "issuers"), [*map(str, files)])}
        scope = RevocationScope(
            "pay", self.folder, self.folder, ["b"], ["b"], ["b"], declared, "", {"BANK": urls}
        )
        seen = read_host_revocations(self.host)
        self.plan = plan_revocations(scope, {"b": seen}, now)
        self.differences, call = self.plan.plan_host("b", seen)
        call.function(*call.arguments, self.host)
        listed = set()
        for line in (self.folder / "host").read_text().splitlines()[:-1]:
            width, serials = int(line.split(" ")[7]), line.split(" ")[8]
            listed |= {int(serials[at : at + width], 16) for at in range(0, len(serials), width)}
        return listed

    @property
    def reported(self):
        return " ".join([*self.plan.problems, *self.plan.stale])


@pytest.fixture
def listener(tmp_path):
    return _Listener(tmp_path)


def _scope(url=None, only_users=True, reasons=None):
    names = [x509.UniformResourceIdentifier(url)] if url else None
    return x509.IssuingDistributionPoint(names, None, only_users, False, reasons, False, False)


def _key_id(value):
    return [x509.AuthorityKeyIdentifier(value, None, None)]


def _der(pem):
    return x509.load_pem_x509_crl(pem).public_bytes(Encoding.DER)


def test_delta_adds_revocations_and_lifts_only_holds(listener):
    lifted = [make_entry(it, "removeFromCRL") for it in (2, 3, 99)]
    delta = CA.delta(4, make_entry(5, "certificateHold"), *lifted, base=7, number=9)
    earlier = CA.delta(6, base=7, number=8, age=0.5)
    assert listener.deploy(earlier, delta, BASE) == {1, 3, 4, 5}
    listener.deploy(BASE, delta)
    assert (listener.differences, listener.reported) == ([], "")


@pytest.mark.parametrize("deltas", [[], [CA.delta(base=7, number=8, age=0.5)]], ids=["no", "older"])
def test_withheld_or_older_delta_lifts_nothing(listener, deltas):
    listener.deploy(BASE, CA.delta(4, base=7, number=9))
    assert 4 in listener.deploy(BASE, *deltas)
    assert (
        "older than the one that b enforces: download the current CRL, and its delta"
        in listener.reported
    )


def test_delta_applies_to_a_later_base_until_a_base_includes_it(listener):
    delta = CA.delta(make_entry(2, "removeFromCRL"), 4, base=5, number=8, age=0.5)
    assert listener.deploy(BASE, delta) == {1, 3, 4}
    assert listener.deploy(CA.crl(make_entry(2, "certificateHold"), number=9), delta) == {2}
    assert not listener.reported


@pytest.mark.parametrize("base", [CA.crl(number=9), CA.crl(age=1, number=7)])
def test_delta_that_is_not_renewed_is_stale(listener, base):
    listener.deploy(base, CA.delta(base=7, number=8, age=3))
    assert "a CRL of BANK is stale" in listener.plan.stale[0]


def test_base_that_announces_deltas_is_enforced_and_reported_without_one(listener):
    urls = ["ldap:///CN=Issuing CA,DC=bank?deltaRevocationList", "http://pki.test/Issuing+.crl"]
    point = x509.DistributionPoint([*map(x509.UniformResourceIdentifier, urls)], None, None, None)
    base = CA.crl(1, number=7, others=[x509.FreshestCRL([point])])
    assert (listener.deploy(base), listener.plan.problems) == ({1}, [])
    assert f"download the delta from '{urls[1]}'" in listener.plan.stale[0]
    # AD CS publishes an empty delta with each base, and gives both the same number.
    assert (listener.deploy(base, CA.delta(base=7, number=7)), listener.reported) == ({1}, "")


_UNKNOWN = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3"), b"\5\0")
_REFUSED = {
    "without its base": [CA.delta(base=7, number=8)],
    "is a delta to the CRL number 8": [BASE, CA.delta(base=8, number=9)],
    "must both have a CRL number": [BASE, CA.delta(base=7, number=None)],
    "narrower scope": [BASE, CA.delta(base=7, number=8, others=[_scope()])],
    "has no valid signature": [BASE, CrlIssuer("Issuing").delta(base=7, number=8)],
    "bank: find out who changed it": [CrlIssuer("Issuing").crl(others=_key_id(b"old"))],
    "from another key of": [CrlIssuer("Issuing").crl(others=_key_id(b"new"))],
    "entry with the unknown critical extension 1.2.3": [CA.crl(make_entry(1, critical=_UNKNOWN))],
    "is an indirect CRL": [
        CA.crl(make_entry(1, critical=x509.CertificateIssuer([x509.DirectoryName(ROOT.name)])))
    ],
    "add that URL to 'complete_crl_urls' of BANK": [CA.crl(extension=_scope(f"{URL}/7"))],
    "limits its scope": [
        CA.crl(extension=_scope(URL, reasons=frozenset([x509.ReasonFlags.superseded])))
    ],
    "name different distribution points": [
        CA.crl(extension=_scope(it)) for it in (URL, f"{URL}/2")
    ],
    "lists the CA CN=Issuing": [BASE, ROOT.crl(CA.certificate.serial_number)],
    "joins DER with another CRL": [BASE + _der(CA.delta(base=7, number=8))],
    "needs a file of its own": [_der(BASE) + _der(CA.delta(base=7, number=8))],
    "is cut short": [_der(BASE)[:-1]],
    "is JSON without a CRL": [b'{"errors": ["permission denied"]}'],
}


@pytest.mark.parametrize("reason", _REFUSED)
def test_refused_crl_changes_nothing(listener, reason):
    listener.deploy(BASE)
    assert listener.deploy(*_REFUSED[reason], urls=[URL, f"{URL}/2"]) == {1, 2, 3}
    (problem,) = listener.plan.problems
    assert reason in problem and ".crl" in problem


def test_ca_needs_the_key_usage_crl_sign(listener):
    usage = x509.KeyUsage(False, False, False, False, False, True, False, False, False)
    ca = CrlIssuer(extensions=[usage])
    assert not listener.deploy(ca.crl(1), issuers=ca.pem)
    assert "lacks the key usage cRLSign" in listener.reported


def test_delta_that_revokes_a_ca_is_reported(listener):
    delta = ROOT.delta(CA.certificate.serial_number, base=1, number=2)
    listener.deploy(BASE, ROOT.crl(age=1), delta, issuers=ROOT.pem + CA.pem)
    assert "2.crl revokes the CA CN=Issuing" in listener.reported


SUB, OTHER = CrlIssuer("Sub", ROOT), CrlIssuer("Other", ROOT)
BELOW = CrlIssuer("Below", SUB)
CAS = (BELOW, SUB, OTHER, ROOT)
ISSUERS = b"".join(ca.pem for ca in CAS)
BEFORE = [ca.crl(age=1) for ca in CAS]
REVOKING = ROOT.crl(SUB.certificate.serial_number, number=2)


@pytest.fixture
def hierarchy(listener):
    listener.deploy(*BEFORE, issuers=ISSUERS)
    return listener


def admitted(listener):
    keys = read_host_revocations(listener.host).crls
    return {ca for ca in CAS if format_crl_key("BANK", ca.certificate) in keys}


@pytest.mark.parametrize("own", [BEFORE[:2], []], ids=["with its CRL", "without"])
def test_revoked_ca_and_those_below_it_lose_access_and_other_crls_arrive(hierarchy, own):
    assert 7 in hierarchy.deploy(*own, OTHER.crl(7), REVOKING, issuers=ISSUERS)
    assert admitted(hierarchy) == {OTHER, ROOT}
    assert "accepts a revoked CA on BANK" in hierarchy.differences
    assert "revokes the CA CN=Sub" in hierarchy.plan.problems[0]


def test_older_crl_does_not_admit_it_again(hierarchy):
    hierarchy.deploy(*BEFORE, REVOKING, issuers=ISSUERS)
    hierarchy.deploy(*BEFORE, issuers=ISSUERS)
    assert admitted(hierarchy) == {OTHER, ROOT}


def test_released_hold_admits_it_again(hierarchy):
    hierarchy.deploy(*BEFORE, REVOKING, issuers=ISSUERS)
    hierarchy.deploy(*BEFORE, ROOT.crl(number=3), issuers=ISSUERS)
    assert (admitted(hierarchy), hierarchy.reported) == ({*CAS}, "")


def test_key_with_a_second_certificate_keeps_access(hierarchy):
    renewed = CrlIssuer("Sub", ROOT, key=SUB.key)
    hierarchy.deploy(*BEFORE, REVOKING, issuers=ISSUERS + renewed.pem)
    assert admitted(hierarchy) == {*CAS}
    assert "revokes the CA CN=Sub" in hierarchy.reported


def test_listener_keeps_a_crl_as_it_would_check_nothing_without_one(listener):
    listener.deploy(SUB.crl(7), issuers=SUB.pem)
    seen = read_host_revocations(listener.host)
    listener.deploy(ROOT.crl(ROOT.certificate.serial_number), issuers=ROOT.pem + SUB.pem)
    assert admitted(listener) == {SUB} and "revokes the CA CN=Root" in listener.reported

    listener.deploy(REVOKING, issuers=ROOT.pem + SUB.pem)
    withhold_unenforced_crls(listener.plan, {"b": seen})
    assert listener.plan.plan_host("b", seen)[0] == []


@pytest.mark.parametrize(("digest", "reason"), [("sha256", ""), ("sha1", "signed with SHA-1")])
def test_openssls_version_1_crl(listener, tmp_path, digest, reason):
    key = CA.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "ca.pem").write_bytes(key + CA.pem)
    (tmp_path / "index").write_text("R\t400101000000Z\t200101000000Z\t0A\tunknown\t/CN=x\n")
    (tmp_path / "config").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\n")
    command = "openssl ca -gencrl -config config -cert ca.pem -keyfile ca.pem -crldays 2 -md"
    crl = subprocess.check_output([*command.split(), digest], cwd=tmp_path)
    listed = listener.deploy(crl, now=datetime.datetime.now(datetime.UTC))
    assert (listed, bool(listener.reported)) == ((set(), True) if reason else ({10}, False))
    assert reason in listener.reported


def test_crl_that_names_a_declared_distribution_point_is_accepted(listener):
    declared = ListenerSettings(
        port=9098, issuers="ca", applications={"a": "CN=a"}, crl="crl", complete_crl_urls=URL
    )
    crl = CA.crl(1, extension=_scope(URL))
    assert (listener.deploy(crl, urls=declared.complete_crl_urls), listener.reported) == ({1}, "")
    with pytest.raises(ValueError, match="name the CRL's file in 'crl' too"):
        ListenerSettings(port=9098, issuers="ca", applications={"a": "CN=a"}, complete_crl_urls=URL)


@pytest.mark.parametrize(
    "surplus", [ROOT.crl(4), CrlIssuer("Issuing").crl(4, others=_key_id(b"x"))]
)
def test_surplus_crl_is_ignored_and_named(listener, surplus):
    assert (listener.deploy(surplus + BASE), listener.reported) == ({1, 2, 3}, "")
    assert "so BANK ignores that CRL" in listener.plan.ignored[0]


def test_surplus_crl_alone_is_refused_also_if_the_cas_have_expired(listener):
    listener.deploy(ROOT.crl(), now=NOW.replace(year=NOW.year + 12))
    assert "BANK has no CRL of CN=Issuing" in listener.reported


@pytest.mark.parametrize(
    "join",
    [
        lambda *crls: b"".join(crls),
        lambda *crls: json.dumps({"data": [it.decode() for it in crls]}).encode(),
    ],
    ids=["PEM", "JSON"],
)
def test_base_and_delta_may_share_a_file(listener, join):
    assert listener.deploy(join(BASE, CA.delta(4, base=7, number=8))) == {1, 2, 3, 4}


def test_crls_between_the_markers_of_a_certificate_are_read(listener):
    joined = BASE + CA.delta(4, base=7, number=8)
    assert listener.deploy(joined.replace(b"X509 CRL", b"CERTIFICATE")) == {1, 2, 3, 4}


def test_one_crl_for_a_ca_with_two_keys_is_refused_with_the_cause(listener):
    renewed = CrlIssuer("Issuing", ROOT)
    listener.deploy(BASE)
    assert listener.deploy(renewed.crl(9), issuers=CA.pem + renewed.pem) == {1, 2, 3}
    assert "only of that CA's other key: add the last CRL that this key" in listener.reported


def test_entry_with_an_unassigned_reason_stays_revoked(listener):
    reason = x509.UnrecognizedExtension(x509.CRLReason.oid, b"\x0a\x01\x07")
    assert listener.deploy(CA.crl(make_entry(1, critical=reason))) == {1}


def test_path_to_a_root_follows_the_key_among_cas_of_one_name(tmp_path):
    namesake, leaf = CrlIssuer("Issuing", ROOT), CrlIssuer("Leaf", CA)
    exchange = ExternalCaExchange(tmp_path, "kafka1", (ROOT.certificate,), ())
    for cas in ((CA, namesake), (namesake, CA)):
        path = exchange._build_chain_to_root(tuple(it.certificate for it in (leaf, *cas)))
        assert path == (leaf.certificate, CA.certificate, ROOT.certificate)


@vault.needs_openbao
def test_openbaos_delta_is_applied_across_a_new_base(listener, tmp_path):
    def download(name):
        return json.dumps(server.call(f"pki/cert/{name}", "GET")).encode()

    def deploy(*crls):
        now = datetime.datetime.now(datetime.UTC)
        return listener.deploy(*crls, issuers=issued["issuing_ca"].encode(), now=now)

    (tmp_path / "vault").mkdir()
    with vault.running(tmp_path / "vault") as server:
        vault.company_pki(server, "bank.test", "24h")
        server.call("pki/config/crl", auto_rebuild=True, enable_delta=True)
        server.call("pki/crl/rotate", "GET")
        issued = server.call("pki/issue/kafka", common_name="a.bank.test", key_type="ec")["data"]
        serial = int(issued["serial_number"].replace(":", ""), 16)
        server.call("pki/revoke", serial_number=issued["serial_number"])
        server.call("pki/crl/rotate-delta", "GET")
        base, delta = download("crl"), download("delta-crl")
        assert deploy(base) == set()
        assert (deploy(base, delta), listener.reported) == ({serial}, "")
        assert deploy(base) == {serial} and "is older" in listener.reported
        server.call("pki/crl/rotate", "GET")
        assert deploy(base, download("delta-crl")) == {serial}
        assert "download the current complete CRL too" in listener.reported
        for it in (delta, download("delta-crl")):
            assert (deploy(download("crl"), it), listener.reported) == ({serial}, "")
