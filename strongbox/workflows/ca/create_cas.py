"""Creates the CAs that a cluster lacks."""

from __future__ import annotations

import datetime

from strongbox.inventory.cluster import Cluster
from strongbox.pki import (
    ca_lifecycle,
    ca_passphrase,
    cluster_cas,
)
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.wiring.cluster_origin import has_history, record_origin


def create_missing_cas(cluster: Cluster, replace_lost: bool = False) -> cluster_cas.ClusterCas:
    """Create the CAs that the cluster needs, and return all of them.

    :param replace_lost: also those that have existed, and whose certificates are missing.
    :raises CaExistsError: if none is missing.
    """

    def confirm_replacement(names: list[CaName]) -> None:
        if not replace_lost:
            raise cluster_cas.CaError(
                f"{cluster.ca_folder} lacks the certificates of CAs that this cluster has had "
                f"({', '.join(names)}), and its hosts and clients would not trust new ones: run "
                "`git pull`, or restore them from Git or a backup. Only if they are lost, or "
                "their creation was interrupted, run `strongbox ca init -i INVENTORY "
                "--replace-lost`"
            )

    settings = cluster.any_host.tls
    keyring = cluster_cas.CaKeyring.from_settings(settings)
    if not keyring.service:
        ca_passphrase.require_strong_passphrase(keyring.get_passphrase())
    is_new = not any(cluster_cas.list_ca_certificate_files(cluster.ca_folder))
    is_new_cluster = not has_history(cluster)
    cas = ca_lifecycle.create_initial_cas(
        settings.ca_dir,
        cluster.name,
        keyring,
        datetime.datetime.now(datetime.UTC),
        days=settings.ca_days,
        key_type=settings.key_type,
        names=[name for name in CaName if name is not CaName.ZOOKEEPER or cluster.zookeepers],
        confirm_replacement=confirm_replacement,
    )
    if is_new:  # so no record is from an earlier release
        records = TrustedRecords.locate(cas.folder, settings.trust_dir)
        records.drop(records.list_bundle_names())
        records.mark_complete()
    if is_new_cluster:
        record_origin(cluster)
    return cas
