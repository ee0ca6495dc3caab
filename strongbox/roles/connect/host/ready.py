"""Exits with status 0 if a Connect worker is healthy.

Runs on hosts: ``python3 -I -c THIS HOST:PORT KEYSTORE TRUSTSTORE PASSWORD``, see
`engine.bundler`.
"""

from __future__ import annotations

import sys

from strongbox.roles.connect.host.worker import problem

if __name__ == "__main__":
    sys.exit(problem(sys.argv[1], sys.argv[2:]) or None)
