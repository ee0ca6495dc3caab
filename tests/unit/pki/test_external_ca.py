"""Certificates from an external CA: each possible defect, and that no keystore is replaced by one
that applications would refuse.
"""

import json
import re
from base64 import b64encode
from dataclasses import dataclass, field, replace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, pkcs7, pkcs12
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from hypothesis import given
from hypothesis import strategies as st

from strongbox.pki import (
    certificate_profiles,
    external_ca,
    issued_client_certs,
    keystores,
    private_keys,
)
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.external_ca import ExternalCaError, ExternalCaExchange
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.private_keys import KeyType, PrivateKey
from strongbox.pki.settings import TlsSettings
from strongbox.roles.clients import client_bundle
from strongbox.roles.tls import keystore_planning
from strongbox.roles.tls.keystore_diff import ObservedStore, StoreChangeReason
from strongbox.roles.tls.plan import decide_keystore_action
from strongbox.roles.tls.rotation.ca_plan import RotationStep, simulate_ca_rotation
from strongbox.roles.tls.rotation.participants import build_ca_rotation_states
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec
from tests.support.execution.thorough import examples
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY, pem
from tests.support.pki.tls import CLUSTER, NOW, YEAR, make_cluster, with_anchor
from tests.support.roles.tls.external_ca import (
    ASKED,
    FOLDER,
    GOOD,
    IN_USE,
    INTERMEDIATE,
    ISSUING,
    KEY,
    LONG_AGO,
    NEW_KEY,
    OWN,
    OWN_KEY,
    OWN_ONLY,
    PRESENT,
    ROOT,
    SPEC,
    _plain,
    request,
    store,
    wanted,
)

OTHER_ROOT = signing_ca.root("Bank root 2", LONG_AGO)


def test_new_host_creates_a_csr_and_waits_for_the_signature():
    decision = decide_keystore_action(ObservedStore(), wanted(), NOW)
    assert decision.request and decision.writes_truststore and not decision.issue
    assert not decision.is_current_store_usable and not decision.refused
    assert "kafka1.csr waits for its signature" in decision.waits
    asked = ObservedStore(new_spki_sha256=private_keys.spki_sha256(NEW_KEY))
    for saved in (ASKED, ASKED.decode().encode("utf-16")):
        again = decide_keystore_action(asked, wanted(asked=saved), NOW)
        assert again.waits == decision.waits
        assert not again.request


@pytest.mark.parametrize(
    "answer",
    [
        (GOOD, INTERMEDIATE),
        (GOOD, INTERMEDIATE, ROOT.root),
        (ROOT.root, INTERMEDIATE, GOOD),
    ],
)
def test_signed_chain_is_accepted_in_any_order_and_sorted(answer):
    for seen in (
        IN_USE,
        replace(ObservedStore(), new_spki_sha256=private_keys.spki_sha256(NEW_KEY)),
    ):
        decision = decide_keystore_action(seen, wanted(pem(*answer), ASKED), NOW)
        assert decision.issue and not decision.waits
        assert decision.signed == (GOOD, INTERMEDIATE)
        assert StoreChangeReason.SIGNED in decision.change_reasons


def test_certificate_for_an_ip_address_host_is_accepted():
    spec = certificate_profiles.broker_client_listener(CLUSTER, "10.0.0.1")
    asked = request(NEW_KEY, spec)
    answer = pem(ISSUING.sign(asked, NOW), INTERMEDIATE)
    of_address = replace(wanted(answer, asked, hostname="10.0.0.1"), spec=spec)
    assert decide_keystore_action(IN_USE, of_address, NOW).issue


def test_certificate_signed_directly_by_the_root_is_accepted():
    made = ROOT.sign(ASKED, NOW)
    assert decide_keystore_action(IN_USE, wanted(pem(made), ASKED), NOW).signed == (made,)


def _weak(asked):
    weak = ROOT.subordinate("Weak", LONG_AGO, key=signing_ca.weak_key())
    return pem(weak.sign(asked, NOW), weak.certificate)


def _ends_first(asked):
    short = ROOT.subordinate("Short", LONG_AGO, days=200)
    return pem(short.sign(asked, NOW), short.certificate)


def _forbidden_depth(asked):
    deep = ISSUING.subordinate("Deep", LONG_AGO)
    return pem(deep.sign(asked, NOW), deep.certificate, INTERMEDIATE)


def _namesake(asked):
    """Return a chain with the right names, but not under the root that applications trust."""
    other = signing_ca.root("Bank root", LONG_AGO).subordinate("Bank issuing", LONG_AGO)
    return pem(other.sign(asked, NOW), other.certificate)


def _own(asked):
    made = signing_ca.Signer(OWN_KEY, (OWN.certificate,))
    return pem(made.sign(asked, NOW))


def signed(*chain, start=NOW, **how):
    return lambda asked: pem(ISSUING.sign(asked, start, **how), *chain)


FAULTS = {
    "a page": (lambda asked: b"<html>Log in first</html>", "holds no certificate"),
    "what was asked": (lambda asked: asked, "holds a CSR and no c"),
    "a ZIP archive": (lambda asked: b"PK\x03\x04\0\0", "an archive, a keystore or joined DER"),
    "PKCS#12": (
        lambda asked: pkcs12.serialize_key_and_certificates(
            b"x", OWN_KEY, OWN.certificate, None, NoEncryption()
        ),
        "a keystore or joined DER files must be converted to PEM",
    ),
    "another encoding": (
        lambda asked: pem(GOOD).decode().encode("utf-16-le"),
        "is neither PEM in UTF-8",
    ),
    "damaged": (lambda asked: pem(GOOD).replace(b"M", b"*", 3), "holds a damaged certificate"),
    "another key": (
        lambda asked: pem(
            ISSUING.sign(request(private_keys.generate_private_key(KeyType.EC_P256)), NOW)
        ),
        "it is for another key",
    ),
    "only the chain": (lambda asked: pem(INTERMEDIATE), "it is for another key"),
    "leaf only": (
        signed(),
        "the certificate of CN=Bank issuing,O=Bank AG,C=DE is neither in the signed chain nor in "
        "trusted.pem",
    ),
    "another root": (
        lambda asked: pem(OTHER_ROOT.sign(asked, NOW)),
        "the certificate of CN=Bank root 2",
    ),
    "a namesake": (_namesake, "signature does not match"),
    "our own": (_own, "another CA or generation issued it"),
    "no names": (signed(INTERMEDIATE, names=[]), "+DNS:kafka1 +DNS:lb.bank.test"),
    "a name less": (
        signed(INTERMEDIATE, names=[x509.DNSName("kafka1")]),
        "+DNS:lb.bank.test",
    ),
    "for clients": (signed(INTERMEDIATE, usages=[certificate_profiles.CLIENT_AUTH]), "+serverAuth"),
    "not for signing": (signed(INTERMEDIATE, signs=False), "+digitalSignature"),
    "not valid yet": (
        signed(INTERMEDIATE, start=NOW + DAY),
        "it is not valid yet (from 2030-05-02",
    ),
    "expired": (signed(INTERMEDIATE, start=NOW - 3 * DAY, days=2), "it has expired (2030-04-30"),
    "a weak issuer": (_weak, "RSA key is too weak"),
    "an issuer that ends first": (
        _ends_first,
        "CN=Short,O=Bank AG,C=DE, a CA in its chain, expires",
    ),
    "a chain that must not be": (_forbidden_depth, "path length constraint violated"),
}


def _pkcs7(encoding):
    return pkcs7.serialize_certificates([INTERMEDIATE, GOOD], encoding)


def _bare(*certificates):
    return [b64encode(item.public_bytes(Encoding.DER)).decode() for item in certificates]


#: What `vault write -format=json pki/sign/ROLE csr=@HOST.csr` prints.
VAULT = json.dumps({
    "lease_id": "", "data": {
        "ca_chain": [pem(INTERMEDIATE).decode()], "certificate": pem(GOOD).decode(),
        "expiration": 1900000000, "issuing_ca": pem(INTERMEDIATE).decode(),
    }, "warnings": None,
}, indent=2)  # fmt: skip
#: As EJBCA answers over REST, and others.
REST = json.dumps({
    "certificate": _bare(GOOD)[0], "serial_number": "39DD", "response_format": "DER",
    "certificate_chain": _bare(INTERMEDIATE),
})  # fmt: skip


@pytest.mark.parametrize(
    "answer",
    [
        _pkcs7(Encoding.DER),
        _pkcs7(Encoding.PEM),
        _pkcs7(Encoding.PEM).replace(b"PKCS7", b"CERTIFICATE"),
        b"0 s:CN = kafka1\n" + pem(GOOD, INTERMEDIATE),
        pem(GOOD, INTERMEDIATE).decode().encode("utf-16"),
        pem(GOOD, INTERMEDIATE).replace(b"\n", b" \r\n\r\n"),
        pem(GOOD, INTERMEDIATE).replace(b" CERT", b" X509 CERT"),
        VAULT.encode(),
        VAULT.replace("\n", "\r\n").encode("utf-16"),
        f"certificate   {pem(GOOD).decode()}ca_chain   [{pem(INTERMEDIATE).decode()}]".encode(),
        REST.encode(),
        "\r\n\r\n".join(_bare(GOOD, INTERMEDIATE)).encode(),
        "\n".join(_bare(GOOD, INTERMEDIATE)).encode(),
    ],
)
def test_signed_chain_is_accepted_in_pkcs7_and_other_delivery_formats(answer):
    decision = decide_keystore_action(IN_USE, wanted(answer, ASKED), NOW)
    assert decision.issue and decision.signed == (GOOD, INTERMEDIATE)


def test_lone_der_certificate_is_reported_as_lacking_its_issuer():
    decision = decide_keystore_action(IN_USE, wanted(GOOD.public_bytes(Encoding.DER), ASKED), NOW)
    assert "the certificate of CN=Bank issuing,O=Bank AG,C=DE is neither in" in decision.waits


@pytest.mark.parametrize("host", ["kafka1", "10.0.0.1"])
@pytest.mark.parametrize(("organization", "accepted"), [("Bank AG", True), ("Other AG", False)])
def test_name_constraints_of_the_ca_chain_are_enforced(organization, accepted, host):
    """A corporate CA is often constrained to its organization's directory name."""
    root = _plain(None)
    only = x509.Name([x509.NameAttribute(NameOID.COUNTRY_NAME, "DE"),
                      x509.NameAttribute(NameOID.ORGANIZATION_NAME, organization)])  # fmt: skip
    issuing = _plain(root, x509.NameConstraints([x509.DirectoryName(only)], None))
    outside = ExternalCaExchange(FOLDER, host, (root.certificate,))
    chain = (issuing.sign(ASKED, NOW), issuing.certificate)
    if accepted:
        assert outside.verify_chain(chain, NOW) == (*chain, root.certificate)
    else:
        with pytest.raises(ExternalCaError, match="directoryName"):
            outside.verify_chain(chain, NOW)


@pytest.mark.parametrize(
    "purpose",
    [
        x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING]),
        certificate_profiles.build_key_usage(KeyType.EC_P256),
    ],
)
def test_issuing_ca_with_the_wrong_key_usage_is_refused(purpose):
    root = _plain(None)
    issuing = _plain(root, purpose)
    outside = ExternalCaExchange(FOLDER, "kafka1", (root.certificate,))
    with pytest.raises(ExternalCaError, match=r"a CA in its chain, (lacks|may not issue)"):
        outside.verify_chain((issuing.sign(ASKED, NOW), issuing.certificate), NOW)


@pytest.mark.parametrize("lacks", ["10.0.0.1", "8.8.8.8"])
def test_signed_certificate_may_omit_private_but_not_public_ip_sans(lacks):
    spec = replace(SPEC, addresses=(lacks,))
    answer = pem(ISSUING.sign(ASKED, NOW, names=[*map(x509.DNSName, SPEC.dns_names)]), INTERMEDIATE)
    decision = decide_keystore_action(
        IN_USE, replace(wanted(answer, request(NEW_KEY, spec)), spec=spec), NOW
    )
    assert decision.issue is (lacks == "10.0.0.1")


@pytest.mark.parametrize("fault", FAULTS)
def test_unusable_signed_certificate_is_refused_and_the_keystore_kept(fault):
    make, reason = FAULTS[fault]
    decision = decide_keystore_action(IN_USE, wanted(make(ASKED), ASKED), NOW)
    assert decision.refused and not decision.writes_truststore and not decision.request
    assert reason in decision.waits
    assert "kafka1.crt is not used" in decision.waits and "matches ca/payments" in decision.waits
    assert "\n" not in decision.waits


def test_valid_external_certificate_gets_no_new_csr_until_it_is_due():
    seen = store(NEW_KEY, pem(GOOD, INTERMEDIATE), NEW_KEY)
    # The signed chain, and the key that a killed run has left, are those in use.
    full = wanted(pem(GOOD, INTERMEDIATE), ASKED)
    assert decide_keystore_action(seen, full, NOW).is_up_to_date
    later = decide_keystore_action(seen, full, NOW + 300 * DAY)
    assert later.change_reasons == {StoreChangeReason.DUE}
    assert later.request and later.waits and later.is_current_store_usable and not later.refused


def test_changed_sans_trigger_a_new_csr():
    more = replace(SPEC, dns_names=(*SPEC.dns_names, "new.bank.test"))
    decision = decide_keystore_action(
        IN_USE, replace(wanted(pem(GOOD, INTERMEDIATE), ASKED), spec=more), NOW
    )
    assert decision.request and not decision.refused
    assert StoreChangeReason.NAMES_CHANGED in decision.change_reasons


def test_external_certificate_is_held_until_client_bundles_trust_its_root():
    known = ClientIdentity("orders", False, PRESENT, OWN_ONLY)
    aware = replace(known, name="billing", trusts=(*OWN_ONLY, ROOT.root))
    answer = pem(GOOD, INTERMEDIATE)
    from_own = store(
        KEY, pem(signing_ca.Signer(OWN_KEY, OWN_ONLY).sign(request(KEY), NOW)), NEW_KEY
    )
    held = decide_keystore_action(from_own, wanted(answer, ASKED, identities=(known, aware)), NOW)
    assert not held.issue and not held.refused
    assert "strongbox clients renew -i INVENTORY orders;" in held.waits
    assert "billing" not in held.waits
    assert decide_keystore_action(from_own, wanted(answer, ASKED, identities=(aware,)), NOW).issue
    # Clients already accept the current certificate from that root, or cannot connect anyway.
    assert decide_keystore_action(IN_USE, wanted(answer, ASKED, identities=(known,)), NOW).issue
    new = ObservedStore(new_spki_sha256=private_keys.spki_sha256(NEW_KEY))
    assert decide_keystore_action(new, wanted(answer, ASKED, identities=(known,)), NOW).issue


def test_external_signer_is_called_only_once_clients_trust_its_root():
    known = ClientIdentity("orders", False, PRESENT, OWN_ONLY)
    aware = replace(known, name="billing", trusts=(*OWN_ONLY, ROOT.root))
    from_own = store(KEY, pem(signing_ca.Signer(OWN_KEY, OWN_ONLY).sign(request(KEY), NOW)))
    held = decide_keystore_action(from_own, wanted(at_once=True, identities=(known, aware)), NOW)
    assert "renew -i INVENTORY orders;" in held.waits and not (
        held.needs_external_signer or held.request or held.refused
    )
    for seen, known_to in ((from_own, [aware]), (IN_USE, [known]), (ObservedStore(), [known])):
        due = decide_keystore_action(seen, wanted(at_once=True, identities=known_to), NOW)
        assert due.needs_external_signer and due.request and due.writes_truststore and not due.waits
    # A usable signed chain needs no signer call; an unusable one is requested again.
    answered = wanted(pem(GOOD, INTERMEDIATE), ASKED, at_once=True)
    assert (
        decide_keystore_action(IN_USE, answered, NOW).signed
        and not decide_keystore_action(IN_USE, answered, NOW).needs_external_signer
    )
    unfit = decide_keystore_action(IN_USE, wanted(b"<html>", ASKED, at_once=True), NOW)
    assert unfit.needs_external_signer and not (unfit.request or unfit.refused)


def test_failure_to_save_the_signed_chain_is_reported(tmp_path):
    outside = ExternalCaExchange(tmp_path, "kafka1.test", ())
    outside.signed_chain_path.mkdir()
    with pytest.raises(ExternalCaError, match=r"kafka1\.test\.crt: Is a directory"):
        external_ca.save_signed_chain(outside, ())


@pytest.mark.parametrize("chain", [(GOOD, INTERMEDIATE), (ROOT.sign(ASKED, NOW),)])
def test_switching_back_to_the_internal_ca_reissues_the_certificate(tmp_path, chain):
    own = replace(wanted(), external=None, known=(*OWN_ONLY, ROOT.root))
    decision = decide_keystore_action(store(NEW_KEY, pem(*chain)), own, NOW)
    assert (
        decision.issue
        and StoreChangeReason.FOREIGN not in decision.change_reasons
        and not decision.signed
    )
    assert StoreChangeReason.WRONG_ISSUER in decision.change_reasons
    (tmp_path / "external").mkdir()
    (tmp_path / "external" / "trusted.pem").write_bytes(pem(ROOT.root))
    host = HostCertificates(
        "kafka1", CLUSTER, "kafka1", "java", TlsSettings(), "kafka", {"client": StoreSpec(SPEC)}
    )
    authorities = replace(make_cluster()[0], folder=tmp_path)
    reissued = signing_ca.root("Bank root", LONG_AGO).root
    seen = {"client": replace(store(NEW_KEY, pem(*chain)), trusted=(reissued,))}
    assert keystore_planning.find_ca_directory_mismatches(host, seen, authorities, NOW) == {
        "client": ""
    }


def test_trusted_file_must_contain_only_valid_root_cas(tmp_path):
    with pytest.raises(ExternalCaError, match=r"trusted\.pem has no valid root: put"):
        external_ca.load_external_ca_csr_exchange(tmp_path, "kafka1", [], NOW)
    (tmp_path / "external").mkdir()
    trusted = tmp_path / "external" / "trusted.pem"
    for content, reason in (
        (b"garbage", "holds no certificate: put the external CA's root certificates there"),
        (pem(ROOT.root, INTERMEDIATE), "CN=Bank issuing,O=Bank AG,C=DE is not a root CA"),
        (pem(GOOD), "is not a root CA"),
    ):
        trusted.write_bytes(content)
        with pytest.raises(ExternalCaError, match=reason):
            external_ca.load_external_ca_csr_exchange(tmp_path, "kafka1", [], NOW)
    trusted.write_bytes(pem(ROOT.root, OTHER_ROOT.root))
    assert external_ca.load_external_ca_csr_exchange(tmp_path, "kafka1", [], NOW).roots == (
        ROOT.root,
        OTHER_ROOT.root,
    )
    with pytest.raises(ExternalCaError, match="no valid root"):
        external_ca.load_external_ca_csr_exchange(tmp_path, "kafka1", [], NOW + 4000 * DAY)


@dataclass
class Site:
    """A model of a host, the CA directory and the external CA; runs can be killed anywhere."""

    keystore: tuple[PrivateKey, bytes] | None = None
    new_key: PrivateKey | None = None
    files: dict[str, bytes] = field(default_factory=dict)
    forced: bool = False

    def plan(self):
        new = private_keys.spki_sha256(self.new_key) if self.new_key else ""
        seen = ObservedStore(new_spki_sha256=new)
        if self.keystore:
            seen = store(*self.keystore, self.new_key)
        asked = wanted(self.files.get("crt", b""), self.files.get("csr", b""))
        return decide_keystore_action(
            seen, replace(asked, renew_before=NOW + DAY if self.forced else None), NOW
        )

    def run(self, commands):
        """Run only the given number of the plan's commands."""
        decision = self.plan()
        if decision.request:
            fresh = not self.new_key or (self.keystore and self.keystore[0] is self.new_key)
            if fresh and commands > 0:
                self.new_key = private_keys.generate_private_key(KeyType.EC_P256)
            if self.new_key and commands > 1:
                self.files = {"csr": request(self.new_key)}
        elif decision.issue:
            assert self.new_key
            if commands > 0:
                self.keystore, self.forced = (self.new_key, pem(*decision.signed)), False
            if commands > 1:
                self.new_key = None

    def sign(self, fault=""):
        if "csr" in self.files:
            made = ISSUING.sign(self.files["csr"], NOW)
            right = pem(made, INTERMEDIATE)
            self.files["crt"] = FAULTS[fault][0](self.files["csr"]) if fault else right

    def serves(self):
        """Return whether an application that trusts the root accepts the host's certificate."""
        if not self.keystore:
            return False
        key, chain = self.keystore
        outside = wanted().external
        certificates = keystores.parse_pem_certificates(chain)
        return outside.verify_chain(certificates, NOW)[
            -1
        ] == ROOT.root and private_keys.spki_sha256(certificates[0]) == private_keys.spki_sha256(
            key
        )


events = st.lists(
    st.tuples(st.just("run"), st.integers(0, 2))
    | st.tuples(st.just("sign"), st.sampled_from(["", "", *FAULTS]))
    | st.tuples(st.just("force"), st.none()),
    max_size=12,
)


@examples(30)
@given(events)
def test_working_keystore_is_never_replaced_by_a_broken_one(what):
    site, served = Site(), False
    for event, detail in what:
        if event == "run":
            site.run(detail)
        elif event == "sign":
            site.sign(detail)
        else:
            site.forced = True
        assert site.serves() or not served
        served = site.serves()
    # From any state: once the CSR is signed as requested, one more run completes.
    site.run(2)
    site.sign()
    site.run(2)
    assert site.serves()
    site.forced = False
    assert site.plan().is_up_to_date


def test_application_bundles_trust_the_external_root_and_operator_bundles_do_not(tmp_path):
    authorities, keyring = make_cluster()
    folder = tmp_path / "ca/payments"
    (folder / "external").mkdir(parents=True)
    (folder / "external/trusted.pem").write_bytes(pem(ROOT.root))
    authorities = with_anchor(authorities, folder)
    for operator in (False, True):
        made = client_bundle.create_bundle(
            tmp_path / "clients",
            client_bundle.BundleClient(f"a{operator}", operator),
            client_bundle.ClientCertIssuer(authorities, keyring, YEAR, NOW),
        )
        trusted = keystores.parse_pem_certificates((made.folder / "truststore.pem").read_bytes())
        assert (ROOT.root in trusted) is not operator
    on_record = {
        item.name: item.trusts for item in issued_client_certs.load_issued_cert_records(folder)
    }
    assert ROOT.root in on_record["aFalse"]


@pytest.mark.parametrize("issuers", [{}, {"client": "company.pem"}])
def test_internal_ca_rotation_does_not_reissue_external_certificates(issuers):
    authorities, _ = make_cluster()
    own = authorities.get_host_cert_issuer(CaName.CLIENTS, NOW).certificate
    tls = TlsSettings(client_issuer="external")
    host = HostCertificates(
        "kafka1",
        CLUSTER,
        "kafka1",
        "java",
        tls,
        "kafka",
        {"client": StoreSpec(SPEC, issuers=issuers)},
    )
    seen = {"kafka1": {"client": replace(store(NEW_KEY, pem(GOOD)), trusted=(own,))}}
    found = build_ca_rotation_states(authorities, {"kafka1": host}, seen, [], NOW)[CaName.CLIENTS]
    forecast = simulate_ca_rotation(found, renew=(), announce=True)
    assert forecast.issuer == 2
    assert not forecast.steps[RotationStep.ISSUE]
    # Its truststore changes only if the listener trusts the internal clients CA.
    learns = set() if issuers else {("kafka1", "client")}
    assert forecast.steps[RotationStep.TRUST] == forecast.steps[RotationStep.DROP] == learns


def trusted_by_a_listener(folder, content, now=NOW):
    """Return the CAs that a listener trusts whose issuers file has this content."""
    file = folder / "company.pem"
    file.write_bytes(content)
    authorities, _ = make_cluster()
    known = {CaName.CLIENTS: (OWN,)}
    authorities = replace(authorities, generations={**authorities.generations, **known})
    return {
        *keystore_planning._desired_trusted_cas(
            StoreSpec(SPEC, issuers=str(file)), authorities, now
        )
    }


COMPANY = [ROOT.root, ISSUING.certificate]


@pytest.mark.parametrize(
    "content",
    [
        pem(*COMPANY),
        b"\xef\xbb\xbf" + pem(*COMPANY).replace(b"\n", b"\r\n"),
        pkcs7.serialize_certificates(COMPANY, Encoding.DER),
        pkcs7.serialize_certificates(COMPANY, Encoding.PEM),
    ],
)
def test_listener_issuers_file_is_read_in_pem_and_pkcs7_formats(tmp_path, content):
    assert trusted_by_a_listener(tmp_path, content) == {*COMPANY}


@pytest.mark.parametrize("end", [b"\n", b" \r\n"])
def test_consecutive_base64_certificates_without_pem_markers_are_read(tmp_path, end):
    """Certificates of many lengths, so that some end with a full line."""
    roots = [signing_ca.root("R" * length, NOW).root for length in range(1, 25)]
    bare = re.sub(rb"-----.*\n", b"", pem(*roots)).replace(b"\n", end)
    assert trusted_by_a_listener(tmp_path, bare) == {*roots}


def test_expired_issuer_is_dropped_once_its_successor_is_present(tmp_path):
    later = signing_ca.root("Bank root", NOW, days=9000)
    content, then = pem(ROOT.root, later.root), NOW + 5000 * DAY
    assert trusted_by_a_listener(tmp_path, content) == {ROOT.root, later.root}
    assert trusted_by_a_listener(tmp_path, content, then) == {later.root}
    assert trusted_by_a_listener(tmp_path, pem(ROOT.root), then) == {ROOT.root}


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"<html>Sign in", "holds no certificate: put the certificates of the CAs that sign"),
        (pem(ROOT.root, GOOD), "CN=kafka1,O=Bank AG,C=DE is not a CA"),
        (pem(OWN.certificate), "is this cluster's own CA"),
    ],
)
def test_issuers_file_without_ca_certificates_is_refused(tmp_path, content, reason):
    with pytest.raises(ExternalCaError, match=reason):
        trusted_by_a_listener(tmp_path, content)
