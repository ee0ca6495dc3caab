"""A host call may cover any number of hosts."""

from strongbox.engine.host_calls import host_call
from strongbox.workflows.verify.host.peer_tls_port_scan import scan_peer_ports
from strongbox.workflows.verify.host.port_scan_types import ScanTarget
from tests.support.hosts.call_replies import call_locally


def test_port_scan_call_handles_400_targets():
    """Linux refuses a command of more than 128 KiB."""
    targets = [ScanTarget("x" * 500, "127.0.0.1", 1, "kafka", "", True, False, False)] * 400
    scans = call_locally(host_call(scan_peer_ports, {}, targets))
    assert len(scans) == 400
    assert all(answer.absent for answer in scans)
