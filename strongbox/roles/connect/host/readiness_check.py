"""Exits with status 0 if a Connect worker is healthy.

Runs on hosts: ``python3 -I -c THIS HOST:PORT KEYSTORE TRUSTSTORE PASSWORD``, see
`engine.bundler`.
"""

from __future__ import annotations

import sys

from strongbox.roles.connect.host.worker_probes import get_worker_health_error

if __name__ == "__main__":
    sys.exit(get_worker_health_error(sys.argv[1], sys.argv[2:]) or None)
