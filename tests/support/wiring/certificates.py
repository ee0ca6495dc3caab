"""Issued certificates, for several test files."""

import datetime

from strongbox.pki import certificate_profiles
from tests.support.pki.tls import YEAR, make_cluster

NOW = datetime.datetime.now(datetime.UTC)
AUTHORITIES, KEYRING = make_cluster(NOW)
CA = AUTHORITIES.get_host_cert_issuer(certificate_profiles.CaName.CLUSTER, NOW)


def issued(spec):
    return KEYRING.issue_certificate(spec, CA, YEAR, NOW)
