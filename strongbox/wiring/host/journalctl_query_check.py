"""Fails if journalctl rejects the query from which the host's audit log is written.

Runs on hosts, as root: ``python3 -I -c THIS UNIT``, see `engine.bundler`.
"""

from __future__ import annotations

import sys

from strongbox.roles.audit.host.journal_recorder import follow_journal

if __name__ == "__main__":
    # An accepted query never ends: it yields an entry, or None after a quiet moment.
    try:
        next(follow_journal(sys.argv[1], ""))
    except (OSError, StopIteration) as error:
        sys.exit(str(error) or 1)
