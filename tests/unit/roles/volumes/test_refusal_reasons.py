"""The text of the refusals agrees with what the plan does."""

import pytest

from strongbox.roles.volumes.plan import CONFIRMABLE
from strongbox.roles.volumes.refusal_reasons import VolumeRefusalReason


@pytest.mark.parametrize("reason", VolumeRefusalReason, ids=lambda reason: reason.name)
def test_refusal_advises_a_wipe_exactly_if_a_confirmation_overrides_it(reason):
    assert ("{wipe}" in reason.remedy) is (reason in CONFIRMABLE)
