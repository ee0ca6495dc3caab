"""Names who gains access when keys are wrapped as the settings now declare."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import combinations

from strongbox.custody import age
from strongbox.custody.protocol import Custody, WrappedKey

_MOST_ADDED = 3


def describe_new_holders(custody: Custody, wrapped: Iterable[WrappedKey]) -> list[str]:
    """Return a line for each holder that may not yet be able to unwrap one of the keys.

    Contacts no service. A key service is named only if it replaces another kind of custody, as its
    own policy decides who can use it.
    """
    holders = custody.holders()
    is_age = all(name.startswith("age1") for name in holders)
    before = {(key.scheme, key.key_id) for key in wrapped if not custody.is_current(key)}
    added: set[str] = set()
    unknown: set[str] = set()
    for scheme, key_id in before:
        if is_age != (scheme == age.SCHEME):
            added.update(holders)
        elif is_age and (found := _find_added_recipients(holders, key_id)):
            added.update(found)
        elif is_age:
            unknown.update(holders)
    keys = "each key that is created, rotated or rewrapped"
    lines = [f"{name} gains access to {keys}" for name in sorted(added)]
    if others := sorted(unknown - added):
        lines.append(
            f"custody_recipients has changed; these get or keep access to {keys}: "
            + ", ".join(others)
        )
    return lines


def _find_added_recipients(recipients: Sequence[str], key_id: str) -> tuple[str, ...]:
    """Return the recipients that were added since a key was wrapped; none if any were removed.

    A wrapped key has only the digest of its recipients, so the candidates are tried.
    """
    for count in range(1, _MOST_ADDED + 1):
        for added in combinations(recipients, count):
            if age.compute_recipients_digest({*recipients} - {*added}) == key_id:
                return added
    return ()
