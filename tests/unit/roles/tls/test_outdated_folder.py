"""What a renewal from an outdated folder takes from a host's certificate."""

from dataclasses import replace

import pytest

from strongbox.pki import revoked_certificates
from strongbox.pki.certificate_profiles import broker_internal
from strongbox.pki.private_keys import KeyType
from strongbox.roles.tls.keystore_diff import DesiredStore, ObservedStore
from strongbox.roles.tls.outdated_folder import keep_deployed_settings
from tests.support.pki.signing_ca import DAY
from tests.support.pki.tls import CLUSTER, NOW, YEAR, make_cluster

DECLARED = replace(broker_internal(CLUSTER, "kafka1", ["10.0.0.1"]), key_type=KeyType("rsa-3072"))
DEPLOYED = broker_internal(CLUSTER, "kafka1", ["10.0.0.2", "::2"])


def _renew(spec=DEPLOYED, age=80, is_foreign=False):
    cas, keyring = make_cluster(NOW)
    issuer = cas.generations[spec.ca_name][0]
    leaf = keyring.issue_certificate(spec, issuer, 90 * DAY, NOW).certificate
    ca = make_cluster(NOW - DAY)[0].generations[spec.ca_name][0] if is_foreign else issuer
    wanted = DesiredStore(DECLARED, ca.certificate, (), (), YEAR, 0.3)
    return keep_deployed_settings(ObservedStore(True, (leaf,)), wanted, NOW + age * DAY)


def test_sans_key_type_and_a_shorter_lifetime_are_kept():
    wanted = _renew()
    assert wanted.spec.subject_alt_names == DEPLOYED.subject_alt_names
    assert (wanted.spec.key_type, wanted.lifetime) == (DEPLOYED.key_type, 90 * DAY)


@pytest.mark.parametrize(
    "shown", [{"is_foreign": True}, {"age": 91}, {"spec": broker_internal(CLUSTER, "kafka2")}]
)
def test_foreign_expired_or_another_hosts_certificate_supplies_nothing(shown):
    assert _renew(**shown).spec == DECLARED


def test_trusted_cas_are_the_hosts_unless_it_has_none():
    declared, deployed = (
        make_cluster(it)[0].generations[DECLARED.ca_name][0].certificate for it in (NOW, NOW - DAY)
    )
    wanted = replace(DesiredStore(DECLARED, declared, (), (), YEAR, 0.3), trusted=(declared,))
    seen = ObservedStore(trusted=(deployed,))
    assert keep_deployed_settings(seen, wanted, NOW).trusted == (deployed,)
    assert keep_deployed_settings(ObservedStore(), wanted, NOW).trusted == (declared,)


def test_hosts_revocations_are_not_written_through_a_link(tmp_path):
    (folder := tmp_path / "ca").mkdir()
    (folder / ".local").symlink_to(tmp_path)
    with pytest.raises(revoked_certificates.RevokedCertificatesError, match="symbolic link"):
        revoked_certificates.remember_revocations(folder, [])
    assert [*tmp_path.iterdir()] == [folder]
