"""Plans the key changes of a formatted LUKS volume, one step at a time. Pure.

A complete volume has two keyslots, one for its machine key and one for its recovery key, each named
by a LUKS2 token. The key backups on the operator's machine hold the wrapped recovery key and an
encrypted header backup, taken after the last change.

No state is kept between steps. `plan_next_key_step` chooses a step from the header and the key
backups, and the key that it needs is unwrapped from there again. So the next run finishes one that
was killed after any step, and a key that cannot be unwrapped is never relied on.

A new key is announced before it is added: its wrapped form and future keyslot are staged in a token
of type ``strongbox-next``, and a recovery key is backed up before that. A keyslot therefore never
holds a key that exists only in a process's memory.

A rotation takes the steps ESCROW (for a recovery key), STAGE, ADD, BIND, BACKUP, KILL,
REMOVE_TOKEN, BACKUP and FORGET. `Purpose.VOLUME` is the machine key. The key that encrypts the data
never changes here: that takes a re-encryption.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from dataclasses import dataclass, replace
from enum import Enum

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.problem import Problem
from strongbox.roles.volumes.header_digest_check import BACKUP
from strongbox.roles.volumes.token import KEYSLOTS, ObservedVolumeKeys, Purpose, Token

TOKENS = 32  # the number of tokens in a LUKS2 header
_NO_TOKEN = Token(None, 0)


@dataclass(frozen=True)
class KeyGoal:
    """The desired state of a volume's keys.

    :param epochs: the minimum epoch (rotation counter) of the machine key and of the recovery key.
    :param kill: unknown keyslots that may be removed.
    :param extra: additional keyslots that ``volumes_extra_keyslots`` allows.
    """

    epochs: Mapping[Purpose, int]
    kill: frozenset[int]
    extra: frozenset[int] = frozenset()


def compute_target_key_epochs(
    seen: ObservedVolumeKeys,
    rotate: frozenset[Purpose] = frozenset(),
    kill: frozenset[int] = frozenset(),
    extra: frozenset[int] = frozenset(),
) -> KeyGoal:
    """Return the key epochs (rotation counters) that the volume must reach, which includes
    finishing an interrupted rotation.

    A requested rotation always ends with a key that this run generates: anyone can make a header
    look as if a rotation had begun, and the person who began it may be the reason for this one.
    """
    epochs = {
        purpose: _compute_target_epoch(seen, purpose, purpose in rotate) for purpose in Purpose
    }
    return KeyGoal(epochs, kill, extra)


def _compute_target_epoch(observed: ObservedVolumeKeys, purpose: Purpose, rotate: bool) -> int:
    current, top = observed.get_current_token(purpose), observed.get_highest_epoch(purpose)
    # After a re-encryption, the recovery key is not current until it has a keyslot again.
    added = max(
        (token.epoch for token in observed.list_tokens(purpose) if not token.staged), default=0
    )
    if rotate or (observed.retired and added <= observed.retired):
        # Above the keys of abandoned rotations too, so that the pin drops them.
        return max(top, observed.announced.get(purpose, 0), observed.retired) + 1
    announced = bool(observed.list_staged_tokens(purpose)) or (
        purpose is Purpose.RECOVERY
        and top > 0
        and not observed.never_had_recovery_key
        and top not in observed.unproven
    )
    if current is None:
        return top if announced else top + 1
    begun = len(observed.list_tokens(purpose)) > 1 or (
        purpose is Purpose.RECOVERY and max(observed.escrowed, default=0) > current.epoch
    )
    return top if begun and announced else current.epoch


class KeyRepairNeededError(OperatorError):
    """The keys cannot be changed before a repair, by the deploy that the message names."""


class KeyChange(Enum):
    """The kinds of key management step. Each value is the message template that describes
    the step.
    """

    #: Generates a recovery key and stores it, wrapped, in the key backups.
    ESCROW = "create and back up a new {label}, epoch {token.epoch}"
    #: Announces the next key in a token, before it is added.
    STAGE = "{made} new {label}, epoch {token.epoch}, for keyslot {token.slot}"
    #: Adds the announced key to its keyslot, using an existing key.
    ADD = "add the new {label} in keyslot {token.slot}"
    #: Turns the staged token into the key's regular token, once the key has opened its keyslot.
    BIND = "test the new {label} against keyslot {token.slot}, and write its token"
    #: Removes a keyslot, after testing that the step's token still opens its own.
    KILL = "remove keyslot {number}, after testing the {label}"
    REMOVE_TOKEN = "remove token {number}: {why}"  # noqa: S105
    BACKUP = "back up the LUKS header"
    FORGET = "delete older backups of the header and the recovery key"


@dataclass(frozen=True)
class KeyStep:
    """One planned change to a volume's keyslots, tokens or key backups.

    :param token: the new key; for KILL, the key that stays, which is tested first.
    :param number: the keyslot or token that is removed.
    """

    change: KeyChange
    token: Token = _NO_TOKEN
    number: int = -1
    why: str = ""

    def __str__(self) -> str:
        purpose = self.token.purpose
        verb = "create a" if purpose is Purpose.VOLUME else "announce the"
        return self.change.value.format(label=purpose.display_name, made=verb, **vars(self))


def plan_next_key_step(seen: ObservedVolumeKeys, goal: KeyGoal) -> KeyStep | None:
    """Return the next change to a volume's keyslots, tokens or key backups, or None if its keys are
    as desired.

    :raises OperatorError: if a key that the step needs is not available.
    """
    for purpose in Purpose:
        if step := _plan_step_towards_epoch(seen, purpose, goal.epochs[purpose]):
            return step
    return _plan_old_key_cleanup_step(seen, goal)


def _plan_step_towards_epoch(
    observed: ObservedVolumeKeys, purpose: Purpose, epoch: int
) -> KeyStep | None:
    """Return the next step in adding a machine or recovery key of the given epoch (rotation
    counter), or None once it has its keyslot and token.
    """
    current = observed.get_current_token(purpose)
    if current is not None and current.epoch >= epoch:
        if _lacks_backup(observed, purpose, current.epoch):
            raise KeyRepairNeededError(
                f"the recovery key of epoch {current.epoch} is not in the key backups on this "
                "machine: run `git pull`. Only if no copy is left, create a new one with "
                "`strongbox run rotate-volume-keys --volumes-rotate recovery`"
            )
        return None
    select_unlocking_token(observed)  # raises if no key could authorize the steps
    epoch = _choose_next_epoch(observed, purpose, epoch)
    staged = next(
        (item for item in observed.list_staged_tokens(purpose) if item.epoch == epoch), None
    )

    if _lacks_backup(observed, purpose, epoch):
        if staged is not None:
            raise OperatorError(
                f"a recovery key of epoch {epoch} was announced in the LUKS header by an "
                "unfinished key rotation, but is not in the key backups on this machine: get them "
                "from the machine that created the key"
            )
        return KeyStep(KeyChange.ESCROW, Token(slot=None, epoch=epoch, purpose=purpose))
    if staged is None:
        return KeyStep(KeyChange.STAGE, _make_staged_token(observed, purpose, epoch))
    if staged.slot not in observed.keyslots:
        return KeyStep(KeyChange.ADD, staged)
    if _is_keyslot_of_other_key(observed, staged.slot):
        why = f"keyslot {staged.slot} was taken by another key"
        return KeyStep(KeyChange.REMOVE_TOKEN, number=staged.id, why=why)
    return KeyStep(KeyChange.BIND, staged)


def _lacks_backup(observed: ObservedVolumeKeys, purpose: Purpose, epoch: int) -> bool:
    """Return whether this is a recovery key that the key backups do not have."""
    return purpose is Purpose.RECOVERY and epoch not in observed.escrowed


def _choose_next_epoch(observed: ObservedVolumeKeys, purpose: Purpose, goal_epoch: int) -> int:
    """Return the epoch of the key to add next.

    An earlier run's key that has a keyslot gets its token first, so that it is retired in turn.
    """
    current = observed.get_current_token(purpose)
    epochs = [goal_epoch]
    for token in observed.list_staged_tokens(purpose):
        is_newer = current is None or token.epoch > current.epoch
        if is_newer and token.slot in observed.keyslots:
            epochs.append(token.epoch)
    return min(epochs)


def _make_staged_token(observed: ObservedVolumeKeys, purpose: Purpose, epoch: int) -> Token:
    """Return the token that announces a new key, with a free keyslot and token number."""
    taken_slots = observed.keyslots | {token.slot for token in observed.tokens if token.staged}
    slot = _find_free_slot_or_token_id(KEYSLOTS, taken_slots, "keyslots")
    taken_ids = (
        {token.id for token in observed.tokens} | observed.damaged.keys() | observed.other_tokens
    )
    token_id = _find_free_slot_or_token_id(TOKENS, taken_ids, "tokens")
    return Token(slot=slot, epoch=epoch, purpose=purpose, id=token_id, staged=True)


def _is_keyslot_of_other_key(observed: ObservedVolumeKeys, slot: int | None) -> bool:
    """Return whether a regular token, or another program's, names the keyslot."""
    bound_slots = {token.slot for token in observed.tokens if not token.staged}
    return slot in observed.others or slot in bound_slots


def _find_free_slot_or_token_id(count: int, taken: Set[int | None], what: str) -> int:
    """Return the lowest keyslot or token number that is not taken."""
    free = next((number for number in range(count) if number not in taken), None)
    if free is None:
        raise OperatorError(
            f"all {what} of the LUKS header are in use: remove an unneeded one (`cryptsetup "
            "luksDump DEVICE` lists them; see `strongbox help volume-keys`)"
        )
    return free


def _plan_old_key_cleanup_step(observed: ObservedVolumeKeys, goal: KeyGoal) -> KeyStep | None:
    """Return the next step that removes a replaced key or updates the key backups, or None if none
    is left.
    """
    current_tokens = {
        purpose: token for purpose in Purpose if (token := observed.get_current_token(purpose))
    }
    current_slots = {token.slot for token in current_tokens.values()}
    # The header is also backed up before a keyslot is removed.
    backup = KeyStep(KeyChange.BACKUP) if observed.backup != observed.image else None
    # Confirmed keyslots go first: a replaced key's token stays while that key opens any keyslot.
    for slot in sorted(goal.kill & observed.unknown_keyslots):
        return backup or KeyStep(KeyChange.KILL, current_tokens[Purpose.VOLUME], slot)
    for token in observed.tokens:
        if token in current_tokens.values():
            continue
        if token.staged or token.slot in current_slots or token.slot not in observed.keyslots:
            why = "its key has been replaced"
            return KeyStep(KeyChange.REMOVE_TOKEN, number=token.id, why=why)
        assert token.slot is not None
        return backup or KeyStep(KeyChange.KILL, current_tokens[token.purpose], token.slot)
    for damaged in sorted(observed.damaged):
        return KeyStep(KeyChange.REMOVE_TOKEN, number=damaged, why="it cannot be read")
    forget = KeyStep(KeyChange.FORGET)
    return backup or (forget if simulate_key_step(observed, forget) != observed else None)


def select_unlocking_token(seen: ObservedVolumeKeys) -> Token:
    """Return the token of an existing key with which to authorize changes: the machine key, or else
    the recovery key.
    """
    machine, recovery = (seen.get_current_token(purpose) for purpose in Purpose)
    if machine is not None:
        return machine
    if recovery is not None and recovery.epoch in seen.escrowed:
        return recovery
    raise KeyRepairNeededError(
        "no key for the volume is available: its header has no machine key token, and the key "
        "backups have no recovery key; restore the header with `strongbox run restore-header "
        "--volumes-restore HOST/VOLUME`, or get the key backups from the machine that has them"
    )


def simulate_key_step(seen: ObservedVolumeKeys, step: KeyStep) -> ObservedVolumeKeys:
    """Return the key state that is expected after the step.

    The digest of a changed header cannot be predicted, so it is only marked as different.
    """
    token, tokens, keyslots, damaged = step.token, seen.tokens, seen.keyslots, seen.damaged
    match step.change:
        case KeyChange.ESCROW:
            return replace(seen, escrowed=seen.escrowed | {token.epoch})
        case KeyChange.BACKUP:
            return replace(
                seen, backup=seen.image, backups=seen.backups | {compute_next_backup_epoch(seen)}
            )
        case KeyChange.FORGET:
            recovery = seen.get_current_token(Purpose.RECOVERY)
            oldest = recovery.epoch if recovery else 0
            escrowed = frozenset(epoch for epoch in seen.escrowed if epoch >= oldest)
            return replace(seen, escrowed=escrowed, backups=frozenset(sorted(seen.backups)[-1:]))
        case KeyChange.STAGE:
            tokens = tuple(sorted((*tokens, token), key=lambda token: token.id))
        case KeyChange.ADD:
            assert token.slot is not None
            keyslots = keyslots | {token.slot}
        case KeyChange.BIND:
            bound = replace(token, staged=False)
            tokens = tuple(bound if other == token else other for other in tokens)
        case KeyChange.REMOVE_TOKEN:
            tokens = tuple(token for token in tokens if token.id != step.number)
            damaged = {number: why for number, why in damaged.items() if number != step.number}
        case KeyChange.KILL:
            keyslots = keyslots - {step.number}
            seen = replace(seen, others=seen.others - {step.number})
            # cryptsetup takes the keyslot out of the tokens that name it.
            tokens = tuple(
                replace(token, slot=None)
                if token.slot == step.number and not token.staged
                else token
                for token in tokens
            )
    return replace(seen, tokens=tokens, keyslots=keyslots, damaged=damaged, image=f"{seen.image}~")


def compute_next_backup_epoch(seen: ObservedVolumeKeys) -> int:
    """Return the sequence number (epoch) for the next LUKS header backup.

    It is above those of all earlier backups, and at least the machine key's rotation counter.
    """
    machine = seen.get_current_token(Purpose.VOLUME)
    newest = max([*seen.backups, seen.announced.get(BACKUP, 0)])
    return max(newest + 1, machine.epoch if machine else 1)


def plan_all_key_steps(seen: ObservedVolumeKeys, goal: KeyGoal) -> Iterator[KeyStep]:
    """Yield all key changes that a volume needs to reach its desired keys, for display. At
    execution, `plan_next_key_step` chooses each one again.
    """
    while (step := plan_next_key_step(seen, goal)) is not None:
        yield step
        seen = simulate_key_step(seen, step)


def describe_unknown_keyslots(seen: ObservedVolumeKeys, goal: KeyGoal) -> list[str]:
    """Return one warning for each unknown keyslot that is neither declared nor confirmed for
    removal.
    """
    return [
        Problem(
            f"keyslot {slot} holds neither the machine key nor the recovery key, and is left "
            "alone: remove it with `strongbox run rotate-volume-keys --volumes-keyslot-confirm "
            f"HOST/VOLUME/{slot}`, or declare it in volumes_extra_keyslots",
            names_its_fix=True,
        )
        for slot in sorted(seen.unknown_keyslots - goal.kill - goal.extra)
    ]


def check_intact_and_not_reencrypting(
    requirements: tuple[str, ...], whole: bool, name: str = "HOST/VOLUME"
) -> None:
    """Raise `OperatorError` if the LUKS header is damaged or a re-encryption is unfinished.

    :param name: the volume, for the command in the error message.
    """
    if not whole:
        raise KeyRepairNeededError(
            "its LUKS header is damaged or missing: restore it with `strongbox run restore-header "
            f"--volumes-restore {name}` before its keys are changed (a new volume is set up by "
            "`strongbox run site`)"
        )
    if requirements:
        raise KeyRepairNeededError(
            f"a re-encryption is unfinished ({', '.join(requirements)}): finish it with "
            f"`strongbox run reencrypt-volumes --volumes-reencrypt-confirm {name}` before its "
            "keys are changed"
        )


def describe_keyslots(seen: ObservedVolumeKeys) -> Mapping[int, str]:
    """Return a description of the key in each keyslot, by keyslot number, for display and
    reports.
    """
    descriptions = {
        token.slot: f"{token.purpose.display_name}, epoch {token.epoch}" for token in seen.tokens
    }
    return {
        slot: descriptions.get(slot, "another program's" if slot in seen.others else "unknown")
        for slot in sorted(seen.keyslots)
    }
