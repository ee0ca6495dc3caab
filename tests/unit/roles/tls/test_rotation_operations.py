"""A CA is retired only once every service has loaded its new stores."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
from pyinfra.api.exceptions import OperationError

from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import RotationStage
from strongbox.roles.tls.rotation import operations
from strongbox.roles.tls.rotation.ca_plan import CaRotationState, RotationParticipant


@pytest.fixture
def effects(monkeypatch):
    effects = MagicMock()
    for name in (
        "host",
        "ca_lifecycle",
        "warn_of_destructive_change",
        "add_next_step",
        "_add_key_destruction_step",
        "_fetch_rotations_in_progress",
    ):
        monkeypatch.setattr(operations, name, getattr(effects, name))
    monkeypatch.setattr(operations, "postpone_if_unattended", lambda _: False)
    effects.host.data = {}
    return effects


def advance(effects, new_stage, issued_by, is_loaded):
    stores = {("zk1", "quorum"): RotationParticipant(issued_by, frozenset({1, 2}))}
    rotation = CaRotationState({1: RotationStage.ISSUING, 2: new_stage}, stores, {})
    effects._fetch_rotations_in_progress.return_value = {CaName.ZOOKEEPER: rotation}
    service = SimpleNamespace(has_current_keystores=is_loaded)
    operations.advance_ca_rotation_stages({"zk1": MagicMock()}, MagicMock(), lambda _: service)
    return [call.args[1] for call in effects.ca_lifecycle.set_rotation_stage.call_args_list]


def test_service_with_outdated_stores_fails_only_a_run_that_would_advance_the_ca(effects):
    with pytest.raises(OperationError, match="zk1: the service there may not have loaded"):
        advance(effects, RotationStage.ISSUING, issued_by=2, is_loaded=False)
    assert advance(effects, RotationStage.ISSUING, issued_by=1, is_loaded=False) == []


@pytest.mark.parametrize(
    ("stage", "issued_by", "reached"),
    [
        (RotationStage.OFFERED, 1, RotationStage.ISSUING),
        (RotationStage.ISSUING, 2, RotationStage.RETIRED),
    ],
)
def test_destroying_a_key_is_advised_only_for_a_retired_ca(effects, stage, issued_by, reached):
    assert advance(effects, stage, issued_by, is_loaded=True) == [reached]
    is_retired = reached is RotationStage.RETIRED
    assert effects._add_key_destruction_step.called is is_retired
    assert ("restart zookeeper" in str(effects.add_next_step.mock_calls)) is is_retired
