"""Apache's own tests of Kafka 4 pass with strongbox's classes, except for listed differences."""

from dataclasses import replace

import pytest

from lab.dist.__main__ import KAFKA_4
from tests.support.execution.thorough import takes_long
from tests.support.local.apache_suites import SUITES
from tests.support.local.apache_tests import Harness, Suite

_SUITES = {
    **SUITES,
    "records": replace(SUITES["records"], min_passed=1_540),
    "authorizers": Suite(
        "(Standard)?AuthorizerTest", min_passed=65, min_calls={"Rights.authorize": 400}
    ),
}


@pytest.fixture(scope="module")
def harness(tmp_path_factory):
    return Harness.build(KAFKA_4, tmp_path_factory.mktemp("apache"))


@takes_long
@pytest.mark.parametrize("subject", _SUITES)
def test_only_the_listed_cases_differ_from_stock_kafka(harness, subject, tmp_path):
    harness.check(_SUITES[subject], tmp_path)
