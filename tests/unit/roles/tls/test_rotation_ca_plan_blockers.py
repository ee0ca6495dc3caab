"""Each kind of participant that keeps a CA rotation from finishing is reported with its fix."""

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import RotationStage
from strongbox.roles.tls.rotation import operations
from strongbox.roles.tls.rotation.ca_plan import COMPANY_ROOT, CaRotationState, RotationParticipant

OLD = RotationParticipant(1, frozenset({1}))
CONNECTED = RotationParticipant(1, frozenset({1}), is_connection=True)


@pytest.mark.parametrize(
    ("stores", "identities", "cause", "detail"),
    [
        ({("kafka1", "client"): OLD}, {}, "waiting for the external CA", "kafka1: client has a"),
        ({}, {"renew orders": OLD}, "have not been renewed", "    renew orders\n"),
        ({}, {"orders": CONNECTED}, "use their old bundles", "    orders\n"),
        ({}, {COMPANY_ROOT: OLD}, "root would reject clients-g2", "rotate_without_chain"),
    ],
)
def test_blocker_is_reported_alone_with_its_cause(monkeypatch, stores, identities, cause, detail):
    stages = dict.fromkeys((1, 2), RotationStage.ISSUING)
    rotations = {CaName.CLIENTS: CaRotationState(stages, stores, identities)}
    monkeypatch.setattr(operations, "_fetch_rotations_in_progress", lambda *_: rotations)
    with pytest.raises(OperationError) as raised:
        operations.report_rotation_blockers({}, load=None)
    (heading,) = [line for line in str(raised.value).splitlines() if not line.startswith(" ")]
    assert cause in heading
    assert detail in str(raised.value)
