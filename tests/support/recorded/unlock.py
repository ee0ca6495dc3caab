"""Recorded replies of hosts whose services are stopped, for several test files."""

from tests.support.hosts.call_replies import answer

STOPPED = {
    "text_file_probes.probe_properties_file": answer({}),
    "server_probe.probe_zookeeper": answer({"has_data": True}),
    "broker_probe.probe_broker": answer({"has_data": True}),
}
