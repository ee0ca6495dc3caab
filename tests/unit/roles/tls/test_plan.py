"""Keystore planning: each reason for a change, in isolation, and that plans converge."""

import datetime
from dataclasses import dataclass, field, replace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from hypothesis import given
from hypothesis import strategies as st

from strongbox.pki import certificate_profiles, keystores, private_keys
from strongbox.pki.certificate_profiles import CaName, IssuedLeaf
from strongbox.pki.keystores import StoreError, StoreType
from strongbox.pki.private_keys import KeyType
from strongbox.roles.tls.keystore_diff import (
    DesiredStore,
    ObservedStore,
    StoreChangeReason,
    summarize_certificate,
    summarize_desired_certificate,
    summarize_truststore,
)
from strongbox.roles.tls.plan import decide_keystore_action, describe_ca_directory_mismatch
from tests.support.execution.thorough import examples
from tests.support.pki.pkcs12_stores import parse_pkcs12_certificates
from tests.support.pki.tls import CLUSTER, NOW, YEAR, build, make_authority, make_key

DAY = datetime.timedelta(days=1)
FIRST, FIRST_KEY = make_authority(CaName.CLUSTER, 1)
SECOND, SECOND_KEY = make_authority(CaName.CLUSTER, 2)
# Same subject as the first CA, but another key: only the signature differs.
AGAIN, AGAIN_KEY = make_authority(CaName.CLUSTER, 1)
ENDING, ENDING_KEY = make_authority(CaName.CLUSTER, 1, days=40)
SPEC = certificate_profiles.broker_internal(CLUSTER, "kafka1", ["10.0.0.1"])
WANTED = DesiredStore(
    SPEC,
    FIRST.certificate,
    (FIRST.certificate,),
    (FIRST.certificate,),
    YEAR,
    1 / 3,
)


def issue(spec=SPEC, issuer=FIRST.certificate, key=FIRST_KEY, now=NOW, lifetime=YEAR):
    return certificate_profiles.issue_leaf_certificate(spec, issuer, key, lifetime, now)


def observe(made, *trusted):
    return ObservedStore(
        True,
        (made.certificate,),
        private_keys.spki_sha256(made.key),
        True,
        trusted or (FIRST.certificate,),
    )


GOOD = issue()


def reasons(seen, wanted=WANTED, now=NOW):
    return set(decide_keystore_action(seen, wanted, now).change_reasons)


def test_valid_keystore_is_not_rewritten():
    decision = decide_keystore_action(observe(GOOD), WANTED, NOW)
    assert decision.is_up_to_date
    assert not decision.writes_truststore and not decision.has_wrong_format_files
    assert str(decision) == "nothing to do"
    decision = decide_keystore_action(replace(observe(GOOD), left_over=True), WANTED, NOW)
    assert decision.change_reasons == {StoreChangeReason.LEFT_OVER}
    assert decision.has_wrong_format_files and not decision.writes_truststore


def issued(**change):
    """Return an installed store that was issued for a different spec."""
    spec = replace(SPEC, **change)
    key = make_key(spec.key_type)
    certificate = certificate_profiles.issue_leaf_for_key(
        spec, key.public_key(), FIRST.certificate, FIRST_KEY, YEAR, NOW
    )
    return observe(IssuedLeaf(key, certificate))


SECOND_ISSUES = {"issuer": SECOND.certificate, "known": (FIRST.certificate, SECOND.certificate)}


@pytest.mark.parametrize(
    ("seen", "wanted", "reasons", "shown"),
    [
        (ObservedStore(), {}, {StoreChangeReason.MISSING, StoreChangeReason.TRUST_MISSING}, ""),
        (
            ObservedStore(left_over=True),
            {},
            {
                StoreChangeReason.MISSING,
                StoreChangeReason.TRUST_MISSING,
                StoreChangeReason.LEFT_OVER,
            },
            "files of the other store type remain",
        ),
        (replace(observe(GOOD), chain=()), {}, {StoreChangeReason.UNREADABLE}, ""),
        (
            replace(observe(GOOD), key_spki_sha256=private_keys.spki_sha256(issue().key)),
            {},
            {StoreChangeReason.KEY_MISMATCH},
            "",
        ),
        (
            replace(observe(GOOD), key_spki_sha256=""),
            {},
            {StoreChangeReason.KEY_MISMATCH},
            "the key cannot be read",
        ),
        (
            observe(GOOD),
            SECOND_ISSUES,
            {StoreChangeReason.WRONG_ISSUER},
            "CA g1,O=payments -> CN=payments cluster CA g2",
        ),
        (
            replace(observe(GOOD), chain=(GOOD.certificate, FIRST.certificate)),
            {},
            {StoreChangeReason.CHAIN_CHANGED},
            "",
        ),
        (issued(common_name="kafka2"), {}, {StoreChangeReason.SUBJECT_CHANGED}, ""),
        (issued(unit="operators"), {}, {StoreChangeReason.SUBJECT_CHANGED}, ""),
        (issued(addresses=()), {}, {StoreChangeReason.NAMES_CHANGED}, ""),
        (
            issued(addresses=("10.0.0.9",)),
            {},
            {StoreChangeReason.NAMES_CHANGED},
            "+IP:10.0.0.1 -IP:10.0.0.9",
        ),
        (issued(addresses=("10.0.0.1", "10.0.0.2")), {}, {StoreChangeReason.NAMES_CHANGED}, ""),
        (issued(dns_names=("kafka1", "lb")), {}, {StoreChangeReason.NAMES_CHANGED}, ""),
        (issued(dns_names=(), addresses=()), {}, {StoreChangeReason.NAMES_CHANGED}, ""),
        (
            issued(usages=(certificate_profiles.SERVER_AUTH,)),
            {},
            {StoreChangeReason.USAGE_CHANGED},
            "",
        ),
        (
            issued(usages=(certificate_profiles.CLIENT_AUTH,)),
            {},
            {StoreChangeReason.USAGE_CHANGED},
            "",
        ),
        (issued(key_type=KeyType.RSA_3072), {}, {StoreChangeReason.KEY_TYPE_CHANGED}, ""),
    ],
)
def test_each_keystore_defect_leads_to_a_new_certificate(seen, wanted, reasons, shown):
    decision = decide_keystore_action(seen, replace(WANTED, **wanted), NOW)
    assert decision.change_reasons == reasons
    assert decision.issue
    assert decision.has_wrong_format_files == seen.left_over
    assert shown in str(decision)


def test_certificate_with_a_malformed_san_is_treated_as_unreadable_and_reissued():
    made = issue()
    builder = x509.CertificateBuilder(
        SPEC.subject, SPEC.subject, made.key.public_key(), 7, NOW, NOW + DAY
    ).add_extension(
        x509.UnrecognizedExtension(x509.SubjectAlternativeName.oid, b"\x30\x05broken"), False
    )
    broken = builder.sign(made.key, hashes.SHA256())
    seen = replace(observe(made), chain=(broken,))
    decision = decide_keystore_action(seen, WANTED, NOW)
    assert decision.change_reasons == {StoreChangeReason.UNREADABLE}
    # Its contents are not displayed.
    assert decision.current_certificate is None and decision.issue


def test_certificate_from_a_dropped_ca_or_expired_needs_immediate_reissue():
    known = (FIRST.certificate, SECOND.certificate)
    wanted = replace(WANTED, issuer=SECOND.certificate, known=known, trusted=known)
    assert not decide_keystore_action(observe(GOOD), wanted, NOW).needs_immediate_reissue
    assert decide_keystore_action(
        observe(GOOD), replace(wanted, trusted=known[1:]), NOW
    ).needs_immediate_reissue
    assert decide_keystore_action(observe(GOOD), wanted, NOW + 366 * DAY).needs_immediate_reissue


def test_certificate_from_an_unknown_ca_is_classified_as_foreign_even_with_the_same_ca_name():
    """The CA may have the same name, if the cluster's CAs were created again."""
    for known in ((FIRST.certificate,), (FIRST.certificate, SECOND.certificate)):
        made = issue(issuer=AGAIN.certificate, key=AGAIN_KEY)
        decision = decide_keystore_action(observe(made), replace(WANTED, known=known), NOW)
        assert decision.change_reasons == {StoreChangeReason.FOREIGN}
    only = replace(WANTED, issuer=SECOND.certificate, known=(SECOND.certificate,))
    assert decide_keystore_action(observe(GOOD), only, NOW).change_reasons >= {
        StoreChangeReason.FOREIGN
    }


def stranger(seen, *known, outside=False, retired=0):
    """:param known: CAs, oldest first; the first *retired* of them are retired."""
    certificates = [item.certificate for item in known]
    return describe_ca_directory_mismatch(seen, certificates, certificates[retired:][::-1], outside)


def test_store_using_a_ca_missing_from_the_ca_directory_is_reported():
    """As with a CA directory from before a rotation, or of a recreated cluster."""
    first, second = FIRST.certificate, SECOND.certificate
    successor = issue(issuer=second, key=SECOND_KEY)
    assert stranger(observe(GOOD), FIRST) == ""
    assert stranger(observe(GOOD, second, first), FIRST, SECOND) == ""
    assert "trusts CN=payments cluster CA g2" in stranger(observe(GOOD, second, first), FIRST)
    assert "was issued by CN=payments cluster CA g2" in stranger(observe(successor), FIRST)
    assert "trusts CN=payments cluster CA g1" in stranger(observe(GOOD, AGAIN.certificate), FIRST)
    # An unrelated CA is no sign of that, and is removed from the truststore.
    other, _ = make_authority(CaName.CLIENTS)
    assert stranger(observe(GOOD, other.certificate), FIRST) == ""
    assert stranger(observe(successor), FIRST, outside=True) == ""
    assert stranger(ObservedStore(), FIRST) == ""


def test_ca_directory_that_still_uses_a_ca_the_host_dropped_is_reported():
    """The dropped CA's key may have leaked, so no host may trust it again."""
    successor = issue(issuer=SECOND.certificate, key=SECOND_KEY)
    dropped = observe(successor, SECOND.certificate)
    assert "no longer trusts CN=payments cluster CA g1" in stranger(dropped, FIRST, SECOND)
    assert stranger(dropped, FIRST, SECOND, retired=1) == ""
    # A host that was left out, or whose truststore is not updated yet.
    behind = observe(GOOD, FIRST.certificate)
    assert stranger(behind, FIRST, SECOND) == stranger(behind, FIRST, SECOND, retired=1) == ""


def test_san_order_does_not_trigger_a_reissue():
    spec = replace(SPEC, dns_names=("kafka1", "lb"))
    made = issue(replace(spec, dns_names=("lb", "kafka1")))
    assert reasons(observe(made), replace(WANTED, spec=spec)) == set()


def test_ca_certificate_in_a_keystore_is_reissued_as_wrong_usage():
    builder = x509.CertificateBuilder(
        FIRST.certificate.subject, SPEC.subject, GOOD.key.public_key(), 7, NOW, NOW + YEAR
    )
    builder = builder.add_extension(x509.BasicConstraints(True, None), True)
    for extension in GOOD.certificate.extensions:
        if not isinstance(extension.value, x509.BasicConstraints):
            builder = builder.add_extension(extension.value, extension.critical)
    made = IssuedLeaf(GOOD.key, builder.sign(FIRST_KEY, hashes.SHA256()))
    assert reasons(observe(made)) == {StoreChangeReason.USAGE_CHANGED}


def test_certificate_is_due_expired_or_not_yet_valid_by_date():
    seen = observe(GOOD)
    # A third of 365 days and 5 minutes is left after 243 days and 8 hours.
    assert reasons(seen, now=NOW + 243 * DAY) == set()
    assert reasons(seen, now=NOW + 244 * DAY) == {StoreChangeReason.DUE}
    assert reasons(seen, now=NOW + 365 * DAY) == {StoreChangeReason.DUE}
    assert reasons(seen, now=NOW + 366 * DAY) == {StoreChangeReason.EXPIRED}
    assert reasons(seen, now=NOW - DAY) == {StoreChangeReason.NOT_YET_VALID}


def test_renewal_is_not_due_when_a_new_one_would_end_no_later():
    made = issue(issuer=ENDING.certificate, key=ENDING_KEY)
    only = (ENDING.certificate,)
    wanted = replace(WANTED, issuer=ENDING.certificate, known=only, trusted=only)
    seen = observe(made, ENDING.certificate)
    assert made.certificate.not_valid_after_utc == ENDING.certificate.not_valid_after_utc
    assert reasons(seen, wanted, NOW + 39 * DAY) == set()


def test_forced_renewal_covers_only_certificates_issued_before_the_cutoff():
    later = NOW + DAY
    asked = replace(WANTED, renew_before=later)
    decision = decide_keystore_action(observe(GOOD), asked, later)
    assert decision.change_reasons == {StoreChangeReason.FORCED}
    assert decision.issue
    assert decide_keystore_action(observe(issue(now=later)), asked, later).is_up_to_date


def test_certificate_from_a_successor_ca_is_left_alone():
    """The CA directory may be a copy from before that CA was in use."""
    made = issue(issuer=SECOND.certificate, key=SECOND_KEY)
    known = (FIRST.certificate, SECOND.certificate)
    behind = replace(WANTED, known=known, successors=(SECOND.certificate,))
    assert decide_keystore_action(observe(made), behind, NOW).is_up_to_date
    assert decide_keystore_action(observe(made), replace(behind, successors=()), NOW).issue


@pytest.mark.parametrize(
    ("trusted", "seen", "reason"),
    [
        ((FIRST, SECOND), (FIRST,), StoreChangeReason.TRUST_CHANGED),
        ((SECOND,), (FIRST, SECOND), StoreChangeReason.TRUST_CHANGED),
        ((FIRST,), (AGAIN,), StoreChangeReason.TRUST_CHANGED),
        ((FIRST,), (), StoreChangeReason.TRUST_MISSING),
    ],
)
def test_changed_trusted_cas_rewrite_the_truststore_without_reissuing_the_certificate(
    trusted, seen, reason
):
    wanted = replace(WANTED, trusted=tuple(it.certificate for it in trusted))
    there = replace(observe(GOOD), trusted=tuple(it.certificate for it in seen))
    decision = decide_keystore_action(there, wanted, NOW)
    assert decision.change_reasons == {reason}
    assert decision.writes_truststore and not decision.issue


def test_trust_order_does_not_matter():
    wanted = replace(WANTED, trusted=(SECOND.certificate, FIRST.certificate))
    assert reasons(observe(GOOD, FIRST.certificate, SECOND.certificate), wanted) == set()


def test_current_and_desired_certificate_summaries_have_the_same_fields():
    now_lines, then_lines = (
        summarize_certificate(GOOD.certificate),
        summarize_desired_certificate(WANTED, NOW),
    )
    assert [line.split()[0] for line in now_lines] == [line.split()[0] for line in then_lines]
    differing = [one for one, two in zip(now_lines, then_lines, strict=True) if one != two]
    assert [line.split()[0] for line in differing] == ["serial", "sha256"]
    assert "SANs DNS:kafka1 IP:10.0.0.1" in now_lines
    assert "usages serverAuth+clientAuth" in now_lines
    assert "expires 2031-05-01 12:00 UTC" in now_lines
    assert f"serial {GOOD.certificate.serial_number:040x}" in now_lines


def test_trust_summary_is_sorted():
    lines = summarize_truststore([SECOND.certificate, FIRST.certificate])
    assert lines == sorted(lines)
    assert lines[0].startswith("trusts CN=payments cluster CA g1,O=payments until 2040-")


# Arbitrary hosts: each file is absent, damaged, or left from an earlier state.


@dataclass
class HostStore:
    """The files of one store on a host, seen as the host's own openssl sees them."""

    wanted: StoreType
    files: dict[str, bytes] = field(default_factory=dict)

    def write(self, built):
        paths = keystores.build_store_paths("s", built.store_type)
        self.files[paths.keystore] = built.keystore
        self.files[paths.truststore] = built.truststore
        if paths.password:
            self.files[paths.password] = built.password.encode()

    def remove(self, store_type):
        for path in keystores.build_store_paths("s", store_type).all_paths():
            self.files.pop(path, None)

    def certificates(self, path):
        data = self.files[path]
        try:
            if path.endswith(".pem"):
                return keystores.parse_pem_certificates(data)
            return parse_pkcs12_certificates(data, self.files["s.password"].decode())
        except StoreError, KeyError, ValueError:
            return ()

    def key(self, path):
        data = self.files[path]
        if not path.endswith(".pem"):
            # These tests change PKCS#12 stores only as a whole.
            chain = self.certificates(path)
            return private_keys.spki_sha256(chain[0]) if chain else ""
        try:
            return private_keys.spki_sha256(private_keys.private_key_from_pem(data))
        except ValueError:
            return ""

    @property
    def other(self):
        return StoreType.PKCS12 if self.wanted is StoreType.PEM else StoreType.PEM

    def observe(self):
        paths = keystores.build_store_paths("s", self.wanted)
        there, trusts = paths.keystore in self.files, paths.truststore in self.files
        return ObservedStore(
            there,
            self.certificates(paths.keystore) if there else (),
            self.key(paths.keystore) if there else "",
            trusts,
            self.certificates(paths.truststore) if trusts else (),
            any(
                path in self.files
                for path in keystores.build_store_paths("s", self.other).all_paths()
            ),
        )

    def apply(self, decision, wanted, now):
        key = {item.certificate: secret for item, secret in AUTHORITIES}[wanted.issuer]
        if decision.issue:
            made = certificate_profiles.issue_leaf_certificate(
                wanted.spec, wanted.issuer, key, wanted.lifetime, now
            )
            self.write(build(self.wanted, made, wanted.trusted))
        elif decision.writes_truststore:
            paths = keystores.build_store_paths("s", self.wanted)
            self.files[paths.truststore] = (
                keystores.encode_pkcs12_truststore(
                    wanted.trusted, self.files[paths.password].decode()
                )
                if paths.password
                else keystores.encode_pem_certificates(wanted.trusted)
            )
        if decision.has_wrong_format_files:
            self.remove(self.other)


AUTHORITIES = [
    (FIRST, FIRST_KEY),
    (SECOND, SECOND_KEY),
    (AGAIN, AGAIN_KEY),
    (ENDING, ENDING_KEY),
]
specs = st.builds(
    certificate_profiles.broker_client_listener,
    st.just(CLUSTER),
    st.sampled_from(["kafka1", "kafka2"]),
    st.sets(st.sampled_from(["10.0.0.1", "10.0.0.2", "fd00::1"])),
    st.sets(st.sampled_from(["lb", "other"])),
).map(lambda spec: replace(spec, ca_name=CaName.CLUSTER)) | st.sampled_from(
    [SPEC, certificate_profiles.operator(CLUSTER, "admin")]
)
chosen = st.sampled_from(AUTHORITIES)
certificates = st.lists(chosen, min_size=1, max_size=3, unique_by=id).map(
    lambda items: tuple(item.certificate for item, _ in items)
)
wanteds = st.builds(
    DesiredStore,
    spec=specs,
    issuer=chosen.map(lambda item: item[0].certificate),
    known=st.just(tuple(item.certificate for item, _ in AUTHORITIES)),
    trusted=certificates,
    lifetime=st.integers(1, 825).map(lambda days: days * DAY),
    renew_fraction=st.floats(0.05, 0.8),
)


kinds = st.sampled_from(StoreType)


@st.composite
def hosts(draw):
    host = HostStore(draw(kinds))
    for store_type in draw(st.lists(st.sampled_from(StoreType), max_size=2)):
        authority, key = draw(chosen)
        made = certificate_profiles.issue_leaf_certificate(
            draw(specs),
            authority.certificate,
            key,
            draw(st.integers(1, 825)) * DAY,
            NOW + draw(st.integers(0, 38)) * DAY,
        )
        built = build(store_type, made, draw(certificates))
        host.write(built)
    for path in list(host.files):
        fault = draw(st.sampled_from(["none", "none", "none", "absent", "garbage", "cut", "key"]))
        if fault == "absent":
            del host.files[path]
        elif fault == "garbage":
            host.files[path] = draw(st.binary(max_size=60))
        elif fault == "cut":
            host.files[path] = host.files[path][: draw(st.integers(0, 300))]
        elif fault == "key" and path == "s.pem":
            other = private_keys.private_key_to_pem(
                private_keys.generate_private_key(KeyType.EC_P256)
            )
            host.files[path] = other + host.files[path][len(other) :]
    return host


@examples(80)
@given(host=hosts(), wanted=wanteds, day=st.integers(0, 38))
def test_any_keystore_state_is_up_to_date_after_one_applied_plan(host, wanted, day):
    now = NOW + day * DAY
    decision = decide_keystore_action(host.observe(), wanted, now)
    assert decision.is_up_to_date == (
        not (decision.writes_truststore or decision.has_wrong_format_files)
    )
    host.apply(decision, wanted, now)
    after = decide_keystore_action(host.observe(), wanted, now)
    assert after.is_up_to_date, str(after)
    assert set(host.files) == set(keystores.build_store_paths("s", host.wanted).all_paths())


@examples(50)
@given(kind=kinds, wanted=wanteds, issued=st.integers(0, 38), share=st.floats(0, 1))
def test_valid_matching_certificate_is_not_reissued_before_it_is_due(kind, wanted, issued, share):
    host, begin = HostStore(kind), NOW + issued * DAY
    host.apply(decide_keystore_action(host.observe(), wanted, begin), wanted, begin)
    certificate = host.observe().chain[0]
    end, start = certificate.not_valid_after_utc, certificate.not_valid_before_utc
    due = end - (end - start) * wanted.renew_fraction
    now = begin + (due - begin) * share
    decision = decide_keystore_action(host.observe(), wanted, now)
    assert decision.is_up_to_date, str(decision)


@examples(30)
@given(kind=kinds, wanted=wanteds, share=st.floats(0, 0.999))
def test_certificate_becomes_due_for_renewal_before_it_expires(kind, wanted, share):
    host = HostStore(kind)
    host.apply(decide_keystore_action(host.observe(), wanted, NOW), wanted, NOW)
    certificate = host.observe().chain[0]
    end, start = certificate.not_valid_after_utc, certificate.not_valid_before_utc
    left = (end - start) * wanted.renew_fraction * (1 - share)
    decision = decide_keystore_action(host.observe(), wanted, end - left + DAY / 86400)
    if end < wanted.issuer.not_valid_after_utc and left > DAY / 86400:
        assert StoreChangeReason.DUE in decision.change_reasons
