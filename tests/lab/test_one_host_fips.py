"""The scenario one_host, on a host whose OpenSSL offers only its FIPS provider."""

import pytest

from tests.support.execution.thorough import takes_long
from tests.support.scenarios.variants import run_one_host

pytestmark = [pytest.mark.own_kernel, takes_long]


def test_one_host_passes_with_the_fips_provider():
    run_one_host("fips")
