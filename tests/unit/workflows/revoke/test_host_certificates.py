"""Whether a certificate that is still in use counts as revoked."""

import pytest

from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.tls.host.certificate_uses import CertificateUse
from strongbox.workflows.revoke.host_certificates import _is_revoked

START = 1_800_000_000
# The CA's expiry has cut the lifetime, so it does not show the backdating.
END = START + 30 * 86_400 + 7_200


@pytest.mark.parametrize(
    ("subject", "is_revoked"),
    [("CN=kafka1,OU=brokers,O=payments", True), ("CN=billing,OU=clients,O=payments", False)],
)
def test_server_certificate_is_backdated_less_than_a_client_certificate(subject, is_revoked):
    use = CertificateUse("INTERNAL", subject, "CN=ca", "1f", "192.0.2.1", START, END, 0, 1)
    entry = RevocationEntry(subject, before=START + 600)
    assert _is_revoked(use, [entry]) is is_revoked
