"""The retention job for a service's audit log: compresses delivered files and deletes expired ones.

Runs on hosts, as the service's user, without a network: ``python3 -I THIS CONFIG``. It also writes
metrics for node_exporter: how long events have waited for delivery, and for how many periods none
was logged.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from strongbox.roles.audit.host.log_files import (
    apply_log_retention,
    event_time_s,
    last_log_line,
    read_delivery_offsets,
    read_lines_after,
)

#: The log takes at most the volume's size divided by this.
SERVICE_PART = 10


def render_audit_metrics(config: Mapping[str, Any]) -> str:
    """Return the delivery lag and the silence of each audit log as Prometheus metrics."""
    offsets, lines = read_delivery_offsets(Path(config["places"])), []
    for name, folder in sorted(config["folders"].items()):
        pending = read_lines_after(folder, offsets.get(folder), 1) if config["receiver"] else []
        lag_s = max(0, time.time() - event_time_s(pending[0][1])) if pending else 0
        lines.append(f'strongbox_audit_waiting_seconds{{of="{name}"}} {lag_s:.0f}\n')
        last = last_log_line(folder)
        if last and name != "host":  # the host's own log has no heartbeat
            periods = max(0, time.time() - event_time_s(last)) / config["period_s"]
            lines.append(f'strongbox_audit_silent_periods{{of="{name}"}} {periods:.2f}\n')
    return "".join(sorted(lines))


def main() -> None:
    config = json.loads(Path(sys.argv[1]).read_bytes())
    folder = config["folders"].get(config["unit"])
    try:
        if folder:  # first, as a full disk may have no room for the metrics
            apply_log_retention(config, folder, SERVICE_PART, config["keep"]["gib"])
    finally:
        if config["metrics"]:
            target = Path(config["metrics"])
            new = target.with_suffix(".new")
            new.write_text(render_audit_metrics(config))
            new.replace(target)


if __name__ == "__main__":
    main()
