"""Key states that an undisturbed rotation does not pass through."""

import pytest

from strongbox.operator_io.errors import OperatorError
from strongbox.roles.volumes.keys.plan import KeyChange, KeyGoal, plan_next_key_step
from strongbox.roles.volumes.token import ObservedVolumeKeys, Purpose, Token
from tests.support.disks.volumes import TOKEN

RECOVERY = Token(slot=1, epoch=1, purpose=Purpose.RECOVERY, id=1)


def plan_step(*tokens, keyslots, recovery_epoch, escrowed=(), others=()):
    observed = ObservedVolumeKeys(
        keyslots=frozenset(keyslots),
        tokens=(TOKEN, *tokens),
        others=frozenset(others),
        escrowed=frozenset(escrowed),
    )
    epochs = {Purpose.VOLUME: 1, Purpose.RECOVERY: recovery_epoch}
    return plan_next_key_step(observed, KeyGoal(epochs, kill=frozenset()))


def stage_recovery_key(slot):
    return Token(slot=slot, epoch=2, purpose=Purpose.RECOVERY, id=2, staged=True)


def test_current_recovery_key_without_a_backup_is_refused():
    with pytest.raises(OperatorError, match="epoch 1 is not in the key backups"):
        plan_step(RECOVERY, keyslots={0, 1}, recovery_epoch=1)


def test_announced_recovery_key_without_a_backup_is_refused():
    with pytest.raises(OperatorError, match="epoch 2 was announced in the LUKS header"):
        plan_step(RECOVERY, stage_recovery_key(2), keyslots={0, 1}, recovery_epoch=2, escrowed={1})


@pytest.mark.parametrize(
    ("slot", "others", "change"),
    [(2, (), KeyChange.BIND), (2, {2}, KeyChange.REMOVE_TOKEN), (1, (), KeyChange.REMOVE_TOKEN)],
)
def test_announced_key_is_bound_only_to_a_keyslot_that_no_other_token_names(slot, others, change):
    staged = stage_recovery_key(slot)
    step = plan_step(
        RECOVERY, staged, keyslots={0, 1, 2}, recovery_epoch=2, escrowed={1, 2}, others=others
    )
    assert step.change is change
