"""Finds the SCRAM passwords that differ from the declared ones, and sets them.

Runs on a broker, as root: ``python3 -I -c THIS QUESTION look|set``, see `engine.bundler`.
QUESTION is JSON, see `roles.kafka.shell_commands.build_scram_program_argument`. The passwords come
on stdin as JSON, by user and mechanism.

With ``look`` it prints one line of JSON: ``due`` lists the user and mechanism of each password to
set, and ``gone`` of each to remove; or ``problem``, if the broker could not be queried. With
``set`` it prints nothing, and succeeds once all changes have taken effect.

Brokers reveal neither a password nor its hash, so only a login shows whether a password is set.
"""

from __future__ import annotations

import json
import secrets
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from strongbox.protocol.any_server_query import PATIENCE_S, make_server_connect_function
from strongbox.protocol.connection import load_truststore, make_tls_client_context, open_transport
from strongbox.protocol.kafka_api import (
    ProtocolError,
    ScramCredential,
    ScramUserKey,
    alter_scram_users,
    fetch_scram_users,
)
from strongbox.protocol.scram import REFUSED, derive_salted_password, scram_login

_SETTLES_S, _PAUSE_S = 60.0, 0.2
_ITERATIONS = 16384  # Kafka's maximum
_NO_SUCH_MECHANISM = 33
_NOT_CONTROLLER = 41
Passwords = dict[ScramUserKey, str]


def can_log_in(question: dict[str, Any], slot: ScramUserKey, password: str) -> bool:
    """Return whether this broker accepts the password for a user and SCRAM mechanism.

    :raises OSError: if the broker cannot be reached.
    """
    name, mechanism = slot
    tls = make_tls_client_context(*question["shown"])
    # Trust only the broker's own keystore, so that no other server gets the login, whichever CA
    # signed the certificate.
    load_truststore(tls, *question["shown"])
    with open_transport(question["host"], question["login"], tls, PATIENCE_S) as ask:
        try:
            scram_login(ask, name, mechanism, password)
        except ProtocolError as error:
            if error.code == REFUSED:
                return False
            why = str(error)
            if error.code == _NO_SUCH_MECHANISM:
                why = f"the listener accepts only {why}"
            raise ProtocolError(
                f"the {mechanism} login of {name} at {question['host']}:{question['login']} could "
                f"not be tested: {why}; check that this broker listens on that port, and see its "
                "server.log",
                error.code,
            ) from None
    return True


def diff_scram_credentials(
    question: dict[str, Any], wanted: Passwords
) -> tuple[list[ScramUserKey], list[ScramUserKey]]:
    """Return the SCRAM credentials to set and those to remove, as (user, mechanism) pairs.

    :raises OSError, ProtocolError: if the broker cannot be queried.
    """
    with make_server_connect_function(question)(question["servers"][0]) as ask:
        existing = fetch_scram_users(ask)
    to_set = [
        slot
        for slot, password in wanted.items()
        # Failed logins are logged, so credentials that do not exist are not tried.
        if slot not in existing or not can_log_in(question, slot, password)
    ]
    declared_users = {name for name, _ in wanted}
    to_remove = [
        slot
        for slot in sorted(existing - wanted.keys())
        if question["complete"] or slot[0] in declared_users
    ]
    return to_set, to_remove


def alter_scram_credentials(
    question: dict[str, Any],
    gone: Sequence[ScramUserKey],
    new: Mapping[ScramUserKey, ScramCredential],
) -> None:
    """Remove and set SCRAM credentials, trying each broker until the active controller accepts.

    :raises OSError, ProtocolError: if the controller refuses, or none is found in time.
    """
    deadline = time.monotonic() + _SETTLES_S
    while True:
        for server in question["servers"]:
            try:
                with make_server_connect_function(question)(server) as ask:
                    return alter_scram_users(ask, gone, new)
            except (OSError, ProtocolError) as error:
                is_retriable = isinstance(error, OSError) or error.code == _NOT_CONTROLLER
                if not is_retriable or time.monotonic() > deadline:
                    raise
        time.sleep(_PAUSE_S)


def batch_without_repeated_users(slots: Iterable[ScramUserKey]) -> list[list[ScramUserKey]]:
    """Split credentials into the fewest batches in which no user occurs twice, as Kafka requires.

    Each user's credentials keep their order, so that no password is removed before its replacement
    is set.
    """
    parts: list[dict[str, ScramUserKey]] = []
    for slot in slots:
        part = next((part for part in parts if slot[0] not in part), None)
        if part is None:
            parts.append(part := {})
        part[slot[0]] = slot
    return [list(part.values()) for part in parts]


def apply_scram_passwords(question: dict[str, Any], wanted: Passwords) -> None:
    """Set and remove SCRAM credentials as declared, and wait until this broker reflects that.

    :raises OSError, ProtocolError: if the broker refuses.
    """
    to_set, to_remove = diff_scram_credentials(question, wanted)
    new = {}
    for slot in to_set:
        salt = secrets.token_bytes(32)
        new[slot] = ScramCredential(
            _ITERATIONS, salt, derive_salted_password(slot[1], wanted[slot], salt, _ITERATIONS)
        )
    for part in batch_without_repeated_users([*new, *to_remove]):
        changed = {slot: new[slot] for slot in part if slot in new}
        alter_scram_credentials(question, [slot for slot in part if slot not in new], changed)
    deadline = time.monotonic() + _SETTLES_S
    while any(diff_scram_credentials(question, wanted)):
        if time.monotonic() > deadline:
            raise ProtocolError(
                f"the broker accepted the change, but it had not taken effect after {_SETTLES_S:g} "
                "s: check the broker's server.log, then run again"
            )
        time.sleep(_PAUSE_S)


def main(question: dict[str, Any], step: str) -> None:
    desired = {
        (name, mechanism): password
        for name, slots in json.load(sys.stdin).items()
        for mechanism, password in slots.items()
    }
    try:
        if step == "set":
            apply_scram_passwords(question, desired)
        else:
            due, gone = diff_scram_credentials(question, desired)
            print(json.dumps({"due": due, "gone": gone}))
    except (OSError, ProtocolError) as error:
        reason = getattr(error, "strerror", None) or error
        if step == "set":
            sys.exit(f"the SCRAM passwords were not set: {reason}")
        print(json.dumps({"problem": str(reason)}))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), *sys.argv[2:])
