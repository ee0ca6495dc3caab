import dataclasses
import datetime

import pytest

from strongbox.engine.tls_port_spec import Listener
from strongbox.pki.certificate_profiles import CaName, broker_internal, client
from strongbox.pki.cluster_cas import ClusterCas, RotationStage
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls import expiry_report
from strongbox.roles.tls.facts import PortHandshake
from strongbox.roles.tls.keystore_diff import ObservedStore
from tests.support.pki import signing_ca
from tests.support.pki.tls import CLUSTER, NOW, YEAR, make_authority, make_cluster

AUTHORITIES, KEYRING = make_cluster()
ISSUER = AUTHORITIES.generations[CaName.CLUSTER][0]
BASE = "/srv/tls/internal"
DAY = datetime.timedelta(days=1)


def broker(lasts=YEAR):
    return KEYRING.issue_certificate(broker_internal(CLUSTER, "kafka1"), ISSUER, lasts, NOW)


LEAF = broker()


def store(leaf=LEAF):
    return ObservedStore(
        keystore=True,
        chain=(leaf.certificate,),
        truststore=True,
        trusted=(ISSUER.certificate,),
    )


@pytest.mark.parametrize(
    ("days", "problem", "remedy"),
    [
        (1, "", ""),
        (243, "", ""),
        (244, "renewal is due", "strongbox run rotate-certs"),
        (364, "renewal is due", "strongbox run rotate-certs"),
        (366, "expired", "--data rotate=recover"),
        (-1, "not valid yet", "strongbox run rotate-certs"),
    ],
)
def test_keystore_is_reported_as_valid_due_or_expired_by_age(days, problem, remedy):
    (entry,) = expiry_report.report_keystore_certificates(
        "kafka1", {BASE: store()}, 1 / 3, NOW + days * DAY, {BASE: ""}
    )
    assert (entry.name, entry.certificate, entry.problem) == ("internal", LEAF.certificate, problem)
    assert entry.remedy.endswith(remedy)
    assert bool(entry.remedy) == bool(problem)


def test_missing_or_unreadable_keystore_is_reported():
    seen = {BASE: ObservedStore(), "/b": ObservedStore(keystore=True)}
    found = expiry_report.report_keystore_certificates(
        "kafka1", seen, 0.3, NOW, dict.fromkeys(seen, "")
    )
    assert [entry.problem for entry in found] == ["there is none", "cannot be read"]


def test_keystore_that_trusts_an_unknown_ca_is_reported():
    strangers = {BASE: "trusts CN=other, which is not in the CA directory"}
    (entry,) = expiry_report.report_keystore_certificates(
        "kafka1", {BASE: store()}, 0.3, NOW, strangers
    )
    assert entry.problem == strangers[BASE]
    assert "newest copy" in entry.remedy


def test_keystore_from_a_retired_ca_needs_renewal():
    """As on a host left out of a rotation: others refuse it, though it has not expired."""
    retired = [ISSUER.certificate]
    (entry,) = expiry_report.report_keystore_certificates(
        "kafka1", {BASE: store()}, 0.3, NOW, {BASE: ""}, retired
    )
    assert entry.problem == "its CA was replaced"
    assert entry.remedy == expiry_report.RENEW


PORTS = [(BASE, Listener(port, "kafka", "cluster")) for port in (9093, 9094, 9095)]
LEADER_S = BASE, Listener(2888, "quorum", "zookeeper", optional=True)


def ports(served, seen=None):
    shown_on = [PORTS[0], LEADER_S]
    return list(
        expiry_report.report_port_certificates(
            "kafka1", {BASE: seen or store()}, shown_on, {9093: served}
        )
    )


def test_port_that_presents_the_certificate_on_disk_has_no_problem():
    (entry,) = ports(
        PortHandshake(LEAF.certificate, frozenset([ISSUER.certificate.subject.rfc4514_string()]))
    )
    assert (entry.name, entry.problem, entry.remedy) == ("9093 internal", "", "")


def test_port_whose_certificate_or_trust_differs_from_disk_is_reported():
    (other,) = ports(PortHandshake(broker().certificate))
    assert other.problem == "presents a different certificate from the one on disk"
    (trust,) = ports(PortHandshake(LEAF.certificate, frozenset(["CN=other"])))
    assert trust.problem == "trusts different CAs from those on disk"
    (gone,) = ports(PortHandshake(LEAF.certificate), ObservedStore())
    assert gone.problem == "presents a certificate whose files cannot be read"


def test_only_required_ports_are_reported_as_unresponsive():
    answers = {9093: PortHandshake(LEAF.certificate), 9094: PortHandshake(None)}
    assert expiry_report.find_unresponsive_ports([*PORTS, LEADER_S], answers) == [9094, 9095]


def with_generations(*stages):
    """Return CAs whose clients CA has these generations; the first has issued so far."""
    made = [AUTHORITIES.generations[CaName.CLIENTS][0]]
    made += [make_authority(CaName.CLIENTS, number)[0] for number in range(2, len(stages) + 1)]
    return ClusterCas(
        CLUSTER,
        AUTHORITIES.folder,
        {
            **AUTHORITIES.generations,
            CaName.CLIENTS: tuple(
                dataclasses.replace(item, stage=stage)
                for item, stage in zip(made, stages, strict=True)
            ),
        },
    )


def test_ca_is_due_when_it_would_shorten_leaf_lifetimes():
    settings = TlsSettings(leaf_days=100)
    authorities = with_generations(RotationStage.RETIRED, RotationStage.ISSUING)

    def due(days):
        found = expiry_report.report_ca_certificates(authorities, settings, NOW + days * DAY)
        return [entry.name for entry in found if entry.problem == "renewal is due"]

    assert due(3549) == []
    assert due(3551) == ["cluster g1", "zookeeper g1", "clients g2"]


def test_expiring_external_ca_is_reported_with_advice_on_its_successor():
    company = signing_ca.root("Bank root", NOW, days=1000)

    def report_after(days, *others):
        entry, *_ = expiry_report.report_trusted_external_cas(
            "company.pem", [company.certificate, *others], TlsSettings(), NOW + days * DAY
        )
        assert (entry.kind, entry.name) == (
            expiry_report.CertificateLocation.AUTHORITY,
            "Bank root",
        )
        return entry.problem, entry.remedy

    assert report_after(600) == ("", "")
    assert report_after(900)[0] == "renewal is due"
    assert report_after(900)[1].startswith(
        "put its successor into company.pem beside it, then strongbox run"
    )
    assert report_after(1001)[1].startswith(
        "replace it by its successor in company.pem, then strongbox run site"
    )
    assert report_after(1001, signing_ca.root("Bank root 2", NOW).certificate) == (
        "expired",
        "remove it from company.pem, then strongbox run site",
    )


@pytest.mark.parametrize(
    ("stages", "well"),
    [
        ([RotationStage.ISSUING], True),
        ([RotationStage.ISSUING, RotationStage.ANNOUNCED], True),
        ([RotationStage.ISSUING, RotationStage.OFFERED], False),
        ([RotationStage.ISSUING, RotationStage.ISSUING], False),
        ([RotationStage.RETIRED, RotationStage.ISSUING], False),
    ],
)
def test_client_certificate_is_due_during_a_ca_rotation(stages, well):
    issuer = AUTHORITIES.generations[CaName.CLIENTS][0]
    leaf = KEYRING.issue_certificate(client(CLUSTER, "orders"), issuer, YEAR, NOW)
    identity = ClientIdentity("orders", False, leaf.certificate, (issuer.certificate,))
    (entry,) = expiry_report.report_client_certificates(
        [identity], with_generations(*stages), 1 / 3, NOW
    )
    assert entry.name == "orders"
    assert (entry.problem == "") is well
    assert well or entry.remedy.startswith("strongbox clients renew -i INVENTORY orders")


@pytest.mark.parametrize(
    "stages", [[RotationStage.ISSUING], [RotationStage.ISSUING, RotationStage.ISSUING]]
)
def test_scram_client_is_due_only_for_a_ca_rotation(stages):
    """A password does not expire, so a renewal would change nothing."""
    issuer = AUTHORITIES.generations[CaName.CLIENTS][0].certificate
    identity = ClientIdentity("billing", False, issuer, (issuer,), "PARTNERS")
    late = issuer.not_valid_after_utc - DAY
    (entry,) = expiry_report.report_client_certificates(
        [identity], with_generations(*stages), 1 / 3, late
    )
    assert (entry.problem == "") is (len(stages) == 1)
