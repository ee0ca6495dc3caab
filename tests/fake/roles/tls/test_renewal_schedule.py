"""The note of `strongbox status` on a cluster that nothing renews."""

import json
import time

import pytest

from tests.support.pki.signing_ca import DAY
from tests.support.recorded.status import HealthyHosts


@pytest.mark.parametrize(
    ("age_days", "attempt_days_ago", "leaf_days", "is_noted"),
    [
        (1, None, 365, False),
        (40, None, 365, True),
        (90, 40, 365, True),
        (90, 1, 365, False),
        (90, -400, 365, True),
        (10, 6, 30, True),
    ],
)
def test_status_notes_a_long_time_without_an_attempt(
    inventory, pyinfra, tmp_path, age_days, attempt_days_ago, leaf_days, is_noted
):
    inventory.everywhere(tls_leaf_days=leaf_days)
    cluster = HealthyHosts(inventory, tmp_path / "ca")
    for host, base in [*cluster.leaves]:
        cluster.issue(host, base, leaf_days * DAY, age_days * DAY)
    if attempt_days_ago:
        attempt = int(time.time() - attempt_days_ago * DAY.total_seconds())
        cluster.differences["kafka2"]["stores"] = {"renewal_attempt": attempt}
    cluster.record()
    result = pyinfra(inventory, "--json", before=("-m", "strongbox", "status"))
    assert ("strongbox schedule" in str(json.loads(result.stdout)["notes"])) == is_noted
