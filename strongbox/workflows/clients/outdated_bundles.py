"""Names the bundles to renew because their principals have become writers or readers."""

from __future__ import annotations

from strongbox.inventory.cluster import Cluster
from strongbox.pki.issued_client_certs import load_issued_cert_records, skipping_damaged_records
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.wiring.bundle_roles import find_role_change
from strongbox.workflows.clients.revoked_bundles import load_revocations


def list_bundle_renewal_steps(cluster: Cluster) -> list[str]:
    """Return an instruction for each bundle that does not fit its principal's declared ACLs."""
    # Damaged records must not stop a change of ACLs. `strongbox clients list` reports them.
    with skipping_damaged_records(lambda _: None):
        clients = load_issued_cert_records(cluster.ca_folder)
    changed = [(client, find_role_change(cluster, client)) for client in clients]
    if not any(reason for _, reason in changed):
        return []
    is_revoked = load_revocations(cluster)
    records = TrustedRecords.locate(cluster.ca_folder, cluster.any_host.tls.trust_dir)
    return [
        f"renew the bundle of {client.bundle_name}, as {reason}: {client.command}"
        for client, reason in changed
        if reason and not is_revoked(client) and not records.is_suspended(client.bundle_name)
    ]
