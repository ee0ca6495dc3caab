"""Recognises an operator's copy of a deploy's code, which earlier releases put into each folder."""

from __future__ import annotations

#: A copy of a deploy's code uses both of these names, and no other deploy does. The second pair
#: is the same names in earlier releases.
_IDENTIFYING_NAMES = {
    "prove": (("build_crash_test_brokers", "crash_test_and_verify"), ("crashing", "prove")),
    "rotate_certs": (("build_rotation_hosts", "plan_cert_rotation"), ("fleet", "outlook")),
    "unlock": (("start_stopped", "unlock_volumes"), ("start_down", "unlock")),
    "verify": (("begin_read_only_run", "verify_cluster"), ("begin_looking", "verify")),
}


def find_copied_deploys(identifiers: set[str]) -> set[str]:
    """Return the deploys that a file with these names is a copy of. It may mix both spellings."""
    return {
        deploy
        for deploy, (current, former) in _IDENTIFYING_NAMES.items()
        if all(identifiers & {*spellings} for spellings in zip(current, former, strict=True))
    }
