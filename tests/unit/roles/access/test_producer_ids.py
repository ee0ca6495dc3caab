"""tests/machine/brokers/test_bundles.py asks real brokers about the same entries."""

import pytest

from strongbox.roles.access.producer_ids import may_get_producer_id
from strongbox.roles.access.settings import PrincipalAcls
from tests.support.roles.access.producer_ids import READERS, WRITERS


@pytest.mark.parametrize("entry", [*READERS, *WRITERS], ids=str)
def test_producer_id_needs_a_write_acl_that_is_not_denied(entry):
    acls = PrincipalAcls.model_validate(entry).to_kafka_acls("billing")
    assert may_get_producer_id(acls) == (entry in WRITERS)
