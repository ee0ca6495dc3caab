"""What is reported about the client certificates that the servers have seen."""

import datetime

import pytest

from strongbox.roles.tls.certificates_in_use import judge_certificates_in_use
from strongbox.roles.tls.host.certificate_uses import CertificateUse

DAY = 86400
NOW = datetime.datetime.fromtimestamp(1000 * DAY, datetime.UTC)


def use(serial, *, issued, expires, last_used=999, connections=0):
    """Return a use of an external certificate. Times are days since the epoch."""
    return CertificateUse(
        listener="CLIENT",
        subject="CN=orders",
        issuer="CN=CA",
        serial=serial,
        address="10.0.0.7",
        not_before=issued * DAY,
        not_after=expires * DAY,
        last_used_ms=last_used * DAY * 1000,
        connections=connections,
    )


def judge(*uses):
    return judge_certificates_in_use({"kafka1": uses}, [], {"CN=orders": "orders"}, [], NOW)


@pytest.mark.parametrize(("expires", "problem"), [(1100, ""), (1005, "expiring"), (999, "expired")])
def test_certificate_in_the_last_tenth_of_its_lifetime_has_a_problem_and_a_remedy(expires, problem):
    (found,) = judge(use("a1", issued=900, expires=expires))
    assert found.problem == problem
    assert found.remedy == (problem and "restart orders with a new certificate from its CA")


@pytest.mark.parametrize(
    ("last_used", "connections", "serials"),
    [(980, 0, ["b2"]), (980, 1, ["a1", "b2"]), (995, 0, ["a1", "b2"])],
)
def test_older_certificate_is_left_out_once_its_client_has_switched(
    last_used, connections, serials
):
    old = use("a1", issued=900, expires=1100, last_used=last_used, connections=connections)
    new = use("b2", issued=950, expires=1150, last_used=990)
    assert [found.serial for found in judge(old, new)] == serials
