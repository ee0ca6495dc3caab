"""A forced renewal replaces the certificates from before its cutoff, and not their successors."""

import datetime

import pytest

from strongbox.pki import certificate_profiles
from strongbox.roles.tls.keystore_diff import is_issued_before
from tests.support.pki.company_ca import DAY, NOW, CompanyCa

MINUTE = datetime.timedelta(minutes=1)


@pytest.mark.parametrize("ca_age", [20 * MINUTE, DAY])
def test_backdated_client_certificate_counts_from_its_issue_time(ca_age):
    ca, spec = CompanyCa(), certificate_profiles.client("payments", "connect")
    issued = NOW.replace(microsecond=0) - DAY + ca_age
    leaf = certificate_profiles.issue_leaf_certificate(
        spec, ca.chain[0], ca.key, 30 * DAY, issued
    ).certificate
    assert not is_issued_before(leaf, issued, False, spec.backdated)
    assert is_issued_before(leaf, issued + MINUTE, False, spec.backdated)
