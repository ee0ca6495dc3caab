"""Settings for the local lab (inventories/lab.py)."""

import json as _json
import os as _os
from pathlib import Path as _Path

import strongbox as _strongbox
from lab import classes as _classes
from lab import state as _state

_lab = _state.current()
try:
    _lab.plan()
except _state.LabError, PermissionError:
    # pyinfra loads this file for every inventory. Only inventories/lab.py reports the error.
    _lab = _state.Lab("none")

common_cluster = "lab"
tls_ca_dir = str(_lab.ca_dir)
if "STRONGBOX_CA_PASSPHRASE" not in _os.environ:
    tls_passphrase_file = str(_lab.passphrase)
if _lab.recipient:
    custody_recipients = [_lab.recipient]
custody_identity_file = str(_lab.identity)
custody_records_dir = str(_lab.records)
kafka_archive = str(_state.PROJECT / ".lab" / "dist" / f"kafka_2.13-{_lab.release}.tgz")
zookeeper_archive = kafka_archive
zookeeper_heap = "128m"
controller_heap = "192m"
kafka_heap = "384m"
connect_heap = "384m"
zookeeper_jvm_options = _classes.java_options(_lab, "zookeeper")
kafka_jvm_options = _classes.java_options(_lab, "kafka")
controller_jvm_options = _classes.java_options(_lab, "kafka-controller")
connect_jvm_options = _classes.java_options(_lab, "kafka-connect")
evidence_allow_crashes = True
evidence_dir = str(_lab.evidence)
metrics_port = 9100

# Tests backdate keys and replace root disks, so a lab has only the periods that `make lab` or a
# test gives it. An early release does not know these settings.
if _Path(_strongbox.__file__).with_name("compliance").joinpath("cryptoperiods.py").exists():
    _policy = _json.loads(_lab.key_policy.read_text()) if _lab.key_policy.exists() else {}
    evidence_cryptoperiod_days = _policy.get("evidence_cryptoperiod_days", {})
    redaction_log_days = 0

# All hosts start at once and share one machine's CPUs, so timeouts scale with the number of hosts
# and with the duration of their first boot (pace).
_count = max(3, len(_lab.hosts()))
zookeeper_start_timeout_s = min(3600, int(100 * _count * _lab.pace))
controller_start_timeout_s = zookeeper_start_timeout_s
connect_start_timeout_s = zookeeper_start_timeout_s
kafka_start_timeout_s = min(86_400, int(100 * _count * _lab.pace))
# Default sessions tolerate a machine half as fast. Longer ones would prolong a failover.
zookeeper_tick_time_ms = min(10_000, max(2000, int(1000 * _lab.pace)))
zookeeper_init_limit = 60
# The default buffer would take a third of the small heap at each start.
kafka_config = {"log.cleaner.dedupe.buffer.size": 8 << 20}
if _lab.has_zookeeper:
    kafka_config |= {
        "zookeeper.session.timeout.ms": 9 * zookeeper_tick_time_ms,
        "zookeeper.connection.timeout.ms": int(600_000 * _lab.pace),
    }
