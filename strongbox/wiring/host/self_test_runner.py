"""Runs a new host's self-tests, and the query from which its audit log will be written."""

from __future__ import annotations

import os

from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.connection import create_memory_file
from strongbox.roles.audit.host.journal_recorder import follow_journal
from strongbox.roles.common.host.os_feature_trials import SelfTest, run_self_tests

JOURNAL_QUERY = "the audit log's journal query"
DEFAULT_FIX = "install the distribution's updates, and report it if that does not help"


def require_self_tests(trials: list[SelfTest], unit: str) -> None:
    """Run the self-tests and the journal query for a service, and fail with a line for each that
    does not pass.
    """
    failed = run_self_tests(trials)
    if why := explain_rejected_journal_query(unit):
        failed.append(f"{JOURNAL_QUERY} failed: {why}. To fix it, {DEFAULT_FIX}")
    if failed:
        raise CallError(
            "\n".join([*failed, "No disk was formatted. See `strongbox help prepare-hosts`."])
        )


def explain_rejected_journal_query(unit: str) -> str:
    """Return why journalctl rejects the audit log's query; empty if it accepts it."""
    stderr, errors = os.dup(2), create_memory_file("errors")
    os.dup2(errors, 2)  # journalctl inherits it
    try:
        # An accepted query never ends: it yields an entry, or None after a quiet moment.
        next(follow_journal(unit, ""))
    except (OSError, StopIteration) as error:
        lines = [*os.pread(errors, 300, 0).decode(errors="replace").splitlines(), str(error)]
        return "; ".join(filter(None, lines)) or "journalctl was ended"
    finally:
        os.dup2(stderr, 2)
        os.close(stderr)
        os.close(errors)
    return ""
