"""Finds the hosts and services that have left the cluster, and whose certificates still work.

It compares the trust anchor with the inventory, and contacts no host. An outdated clone lacks a
newer host in both, and so does not take it for a removed one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

from strongbox.custody import header_backup_list
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.text import abbreviate
from strongbox.pki import certified_hosts, revoked_hosts, trust_anchor
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.certified_hosts import ZOOKEEPER
from strongbox.pki.cluster_cas import RotationStage, load_cluster_cas
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.tls.store_specs import HostCertificates, StoreSpec


@dataclass(frozen=True)
class Departure:
    """A host that was removed or replaced, or that a service or connector has left.

    :param subjects: those of its former certificates.
    """

    hostname: str
    subjects: Collection[str]
    is_removed: bool
    is_replaced: bool

    @property
    def command(self) -> str:
        option = "" if self.is_removed else " --superseded"
        return f"strongbox revoke -i INVENTORY --host {self.hostname}{option}"

    def __str__(self) -> str:
        if self.is_removed:
            return f"the certificates of the removed host {self.hostname}"
        if self.is_replaced:
            return f"the certificates of the host or disk that {self.hostname} has replaced"
        return f"{self.hostname}'s former certificates of {abbreviate(sorted(self.subjects), 3)}"


@dataclass(frozen=True)
class _Exposure:
    """Former certificates that still work, and the command that ends that.

    :param condition: what the operator must confirm first; it completes "If ...".
    """

    problem: str
    command: str
    condition: str = ""

    def __str__(self) -> str:
        if self.condition:
            return f"{self.problem}. If {self.condition}: {self.command}"
        return f"{self.problem}: {self.command}"


def locate_cluster_anchor(cluster: Cluster) -> Path:
    return trust_anchor.locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)


def map_listed_subjects(certificates: HostCertificates) -> dict[str, str]:
    """Return, by base path, what the anchor lists for each keystore of a host's Java services."""

    def name(store: StoreSpec) -> str:
        spec = store.spec
        return ZOOKEEPER if spec.ca_name is CaName.ZOOKEEPER else spec.subject.rfc4514_string()

    return {base: name(certificates.stores[base]) for base in certificates.list_service_stores()}


def _map_declared_subjects(cluster: Cluster) -> dict[str, set[str]]:
    """A host that stays deletes its keys for ZooKeeper itself, so they count as declared."""
    from strongbox.wiring.host_context import get_host_context  # slow, as it loads every role

    declared: dict[str, set[str]] = {}
    for name, node in cluster.nodes.items():
        subjects = map_listed_subjects(get_host_context(cluster, name).certificates)
        declared.setdefault(node.common.hostname, {ZOOKEEPER}).update(subjects.values())
    return declared


def find_departures(cluster: Cluster) -> list[Departure]:
    listed = certified_hosts.load_certified_hosts(locate_cluster_anchor(cluster))
    declared = _map_declared_subjects(cluster) if listed else {}
    return [
        Departure(name, subjects, name not in declared, bool(host.replaced))
        for name, host in listed.items()
        if (subjects := host.list_unrevoked(declared.get(name, ())))
    ]


def record_revocation(cluster: Cluster, hostname: str, subjects: Collection[str]) -> None:
    """Drop the lines that a revocation has settled, for any host, as workers share subjects."""
    anchor, declared = locate_cluster_anchor(cluster), _map_declared_subjects(cluster)
    for name, host in certified_hosts.load_certified_hosts(anchor).items():
        own, settled = declared.get(name, set()), {*subjects}
        if name == hostname and ZOOKEEPER in host.list_unrevoked(own):
            settled.add(ZOOKEEPER)
            host.exposed = _list_trusted_zookeeper_cas(cluster)
        host.replaced -= settled
        host.holds -= settled - own
        host.pending -= settled - own
        certified_hosts.save_certified_host(anchor, name, host)


def _list_trusted_zookeeper_cas(cluster: Cluster) -> set[str]:
    if not cluster.zookeepers:
        return set()
    cas = load_cluster_cas(cluster.any_host.tls.ca_dir, cluster.name)
    generations = cas.generations.get(CaName.ZOOKEEPER, ())
    return {ca.id for ca in generations if ca.stage is not RotationStage.RETIRED}


def describe_zookeeper_exposure(cluster: Cluster) -> list[str]:
    """Return a line, with its fix, if ZooKeeper still trusts the CA of a former host."""
    return [*map(str, _find_zookeeper_exposure(cluster))]


def _find_zookeeper_exposure(cluster: Cluster) -> list[_Exposure]:
    listed = certified_hosts.load_certified_hosts(locate_cluster_anchor(cluster))
    exposed = {name: host.exposed for name, host in listed.items() if host.exposed}
    trusted = _list_trusted_zookeeper_cas(cluster) if exposed else set()
    names = [name for name in exposed if exposed[name] & trusted]
    if not names:
        return []
    problem = (
        "ZooKeeper checks no revocations, and accepts the former certificates of "
        f"{abbreviate(names)} until its CA is rotated"
    )
    rotate = "strongbox run rotate-certs --rotate ca --rotate-ca zookeeper"
    return [_Exposure(problem, rotate)]


def describe_unrevoked_hosts(
    cluster: Cluster,
    suspects: Collection[str] = (),
    *,
    deploy: str = "",
    spared: Collection[str] = (),
) -> list[str]:
    """Return a line, with its fix, for each former host whose certificates still work.

    A host that an earlier release has removed is known only by its header backups.

    :param suspects: further names that may be those of removed hosts.
    :param deploy: the fix for the hosts that ``deploys/site.py`` revokes by itself, in place of
        each one's command.
    :param spared: hosts that may still serve, so that no revocation is advised.
    """
    return [*map(str, _find_exposures(cluster, suspects, deploy=deploy, spared=spared))]


def _find_exposures(
    cluster: Cluster,
    suspects: Collection[str] = (),
    *,
    deploy: str = "",
    spared: Collection[str] = (),
) -> list[_Exposure]:
    """Return the lines of `describe_unrevoked_hosts` in their parts."""
    departures = find_departures(cluster)
    exposures = [
        _Exposure(f"{departure} are not revoked", deploy or departure.command)
        for departure in departures
        if departure.hostname not in spared
    ]
    names = _list_undeclared_names(cluster, suspects)
    names -= {*spared, *(departure.hostname for departure in departures)}
    revoked = revoked_hosts.load_revoked_hosts(locate_cluster_anchor(cluster)) if names else {}
    if not cluster.joins:  # a takeover has undeclared servers
        exposures += [
            _Exposure(
                f"{name} is not in the inventory, and its certificates are not revoked",
                f"strongbox revoke -i INVENTORY --host {name}",
                condition="it has left the cluster",
            )
            for name in sorted(names)
            if not _is_wholly_revoked(cluster, name, revoked.get(name, ()))
        ]
    return exposures + _find_zookeeper_exposure(cluster)


def _list_undeclared_names(cluster: Cluster, suspects: Collection[str]) -> set[str]:
    """Return the suspects and the owners of header backups that the inventory does not have."""
    folder = locate_cluster_anchor(cluster) / header_backup_list.FOLDER
    names = {path.name for path in folder.glob("[!.]*") if path.is_dir()}
    names -= {node.volumes_host for node in cluster.nodes.values()}  # it need not be a host's name
    return names.union(suspects) - {node.common.hostname for node in cluster.nodes.values()}


def _is_wholly_revoked(
    cluster: Cluster, hostname: str, entries: Iterable[RevocationEntry | None]
) -> bool:
    # An entry from --superseded has kept a certificate.
    ended = {item.subject for item in entries if item and item.kept == (revoked_hosts.NO_SERIAL,)}
    return ended.issuperset(revoked_hosts.list_own_subjects(cluster.name, hostname))
