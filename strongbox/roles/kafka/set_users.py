"""Tells which passwords of users are not in force as declared, and sets them.

Runs on a broker, as root: ``python3 -I -c THIS QUESTION look|set``, see `roles.common.programs`.
The question is JSON, see `roles.kafka.commands.users_question`. The passwords come on stdin, in
JSON too, by user and mechanism.

Prints one line of JSON: ``due`` has each user's mechanism whose password is not in force, and
``gone`` each that is to be removed; or ``problem``, when the broker could not tell. With ``set`` it
prints nothing, and succeeds once all is in force.

No broker tells a password, or what it was made into: only a login shows whether it is in force.
"""

from __future__ import annotations

import json
import secrets
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from strongbox.roles.common.brokers import PATIENCE_S, identified
from strongbox.roles.common.frames import (
    FrameError,
    Salted,
    Slot,
    alter_users,
    users,
)
from strongbox.roles.common.peer import context, conversation, trust
from strongbox.roles.common.scram import REFUSED, log_in_as, salted

_SETTLES_S, _PAUSE_S = 60.0, 0.2
_ITERATIONS = 16384  # the most that Kafka takes
_NO_SUCH_MECHANISM = 33
_NOT_CONTROLLER = 41
Passwords = dict[Slot, str]


def logs_in(question: dict[str, Any], slot: Slot, password: str) -> bool:
    """Whether this broker lets that user in.

    :raises OSError: when it cannot be asked.
    """
    name, mechanism = slot
    using = context(*question["shown"])
    # Nobody but this broker itself is told anything, whoever signed its certificate.
    trust(using, *question["shown"])
    with conversation(question["host"], question["login"], using, PATIENCE_S) as ask:
        try:
            log_in_as(ask, name, mechanism, password)
        except FrameError as error:
            if error.code == REFUSED:
                return False
            why = str(error)
            if error.code == _NO_SUCH_MECHANISM:
                why = f"the listener accepts only {why}"
            raise FrameError(
                f"the {mechanism} login of {name} at {question['host']}:{question['login']} could "
                f"not be tested: {why}; check that this broker listens on that port, and see its "
                "server.log",
                error.code,
            ) from None
    return True


def look(question: dict[str, Any], wanted: Passwords) -> tuple[list[Slot], list[Slot]]:
    """Which are not in force, and which are to go.

    :raises OSError, FrameError: when the broker cannot tell.
    """
    with identified(question)(question["servers"][0]) as ask:
        there = users(ask)
    due = [
        slot
        for slot, password in wanted.items()
        # A login that fails is logged, so who is not there does not try.
        if slot not in there or not logs_in(question, slot, password)
    ]
    ours = {name for name, _ in wanted}
    gone = [
        slot for slot in sorted(there - wanted.keys()) if question["complete"] or slot[0] in ours
    ]
    return due, gone


def alter(question: dict[str, Any], gone: Sequence[Slot], new: Mapping[Slot, Salted]) -> None:
    """Has the active controller change users; the other brokers say that they are none.

    :raises OSError, FrameError: when it refuses, or nobody is the controller for a while.
    """
    ends = time.monotonic() + _SETTLES_S
    while True:
        for server in question["servers"]:
            try:
                with identified(question)(server) as ask:
                    return alter_users(ask, gone, new)
            except (OSError, FrameError) as error:
                is_other = isinstance(error, OSError) or error.code == _NOT_CONTROLLER
                if not is_other or time.monotonic() > ends:
                    raise
        time.sleep(_PAUSE_S)


def apart(slots: Iterable[Slot]) -> list[list[Slot]]:
    """In as few parts as can be that have each user once, as controllers take no more at a time.
    Each user's stay in order, so that no password goes before there is another."""
    parts: list[dict[str, Slot]] = []
    for slot in slots:
        part = next((part for part in parts if slot[0] not in part), None)
        if part is None:
            parts.append(part := {})
        part[slot[0]] = slot
    return [list(part.values()) for part in parts]


def change(question: dict[str, Any], wanted: Passwords) -> None:
    """Sets what is due and waits until it is in force here.

    :raises OSError, FrameError: when the broker refuses.
    """
    due, gone = look(question, wanted)
    new = {}
    for slot in due:
        salt = secrets.token_bytes(32)
        new[slot] = Salted(_ITERATIONS, salt, salted(slot[1], wanted[slot], salt, _ITERATIONS))
    for part in apart([*new, *gone]):
        changed = {slot: new[slot] for slot in part if slot in new}
        alter(question, [slot for slot in part if slot not in new], changed)
    ends = time.monotonic() + _SETTLES_S
    while any(look(question, wanted)):
        if time.monotonic() > ends:
            raise FrameError(
                f"the broker accepted the change, but it had not taken effect after {_SETTLES_S:g} "
                "s: check the broker's server.log, then run again"
            )
        time.sleep(_PAUSE_S)


def main(question: dict[str, Any], step: str) -> None:
    wanted = {
        (name, mechanism): password
        for name, slots in json.load(sys.stdin).items()
        for mechanism, password in slots.items()
    }
    try:
        if step == "set":
            change(question, wanted)
        else:
            due, gone = look(question, wanted)
            print(json.dumps({"due": due, "gone": gone}))
    except (OSError, FrameError) as error:
        why = getattr(error, "strerror", None) or error
        if step == "set":
            sys.exit(f"the SCRAM passwords were not set: {why}")
        print(json.dumps({"problem": str(why)}))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
