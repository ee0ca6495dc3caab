"""Settings for the Vagrant machines (inventories/vagrant.py)."""

import os as _os

from lab import state as _state
from lab.vagrant import plan as _plan

_lab = _plan.lab()

common_cluster = "vagrant"
tls_ca_dir = str(_lab.ca_dir)
if "STRONGBOX_CA_PASSPHRASE" not in _os.environ:
    tls_passphrase_file = str(_lab.passphrase)
custody_kind = "local"
if _lab.recipient:
    custody_recipients = [_lab.recipient]
custody_identity_file = str(_lab.identity)
custody_records_dir = str(_lab.records)
zookeeper_archive = str(_state.PROJECT / ".lab" / "dist" / "kafka_2.13-3.9.2.tgz")
kafka_archive = zookeeper_archive
zookeeper_heap = "128m"
kafka_heap = "384m"
# The JVM starts slowly on an emulated CPU, which its optimizing compiler would also take.
zookeeper_jvm_options = ["-XX:TieredStopAtLevel=1"]
kafka_jvm_options = zookeeper_jvm_options
zookeeper_start_timeout_s = 600
kafka_start_timeout_s = 600
