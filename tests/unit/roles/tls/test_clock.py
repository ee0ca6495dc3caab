"""What a verification says of a host's clock."""

from types import SimpleNamespace

import pytest

from strongbox.roles.tls import certificate_checks_role


@pytest.mark.parametrize(
    ("ahead", "wrong"),
    [
        (0.0, []),
        (-4.9, []),
        (61.2, ["its clock is 61 seconds ahead"]),
        (-7200.0, ["its clock is 7200 seconds behind"]),
    ],
)
def test_a_clock_that_is_certainly_off_is_found(monkeypatch, ahead, wrong):
    monkeypatch.setattr(certificate_checks_role, "get_clock_offset", lambda *_: ahead)
    assert (
        certificate_checks_role.CertificatesRole(SimpleNamespace(name="kafka1"))._check_clock_skew()
        == wrong
    )
