"""Renew certificates or rotate CAs in a running cluster.

By default, renews the certificates that are due. `rotate=leaf` renews all certificates, and
`rotate=ca` replaces the CAs; neither restarts a service. `rotate=recover` recovers a cluster whose
certificates have expired, with restarts. See `strongbox help rotation`.

Examples:
    pyinfra INVENTORY deploys/rotate_certs.py
    pyinfra INVENTORY deploys/rotate_certs.py --data rotate=ca --data rotate_ca=clients
"""

from pyinfra import host

from strongbox.engine.operations import barrier, in_run, refuse
from strongbox.roles.connect import deploy as connect
from strongbox.roles.controller import deploy as controller
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.tls.csr import all_are_signed
from strongbox.roles.tls.rotation import deploy as rotation
from strongbox.roles.tls.rotation import recovery
from strongbox.roles.tls.rotation.participants import Fleet
from strongbox.roles.tls.rotation.plan import Step
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.runtime.session import begin
from strongbox.wiring import HostSite, fleet, site


def rotate_certs() -> None:
    cluster = begin()
    host_site, hosts = site(cluster, host.name), fleet(cluster)
    if not all(map(in_run, hosts.hosts)):
        raise refuse("a rotation works on all hosts, so --limit and --exclude cannot be used")
    _recover(host_site, hosts) if hosts.recovers else _rotate(host_site, hosts)


def _recover(here: HostSite, hosts: Fleet) -> None:
    """Write new stores and restart all services, for a cluster whose certificates have expired."""
    recovery.outlook(hosts, lambda: _serves(here))
    recovery.write_stores(hosts)
    zookeeper.restart_all(here.ensemble)
    controller.restart_all(here.controllers)
    kafka.restart_all(here.brokers)
    if here.workers:
        connect.restart_all(here.workers)
    all_are_signed(name="TLS: every certificate was signed", certificates=here.certificates)


def _serves(here: HostSite) -> bool:
    has_leader = zookeeper.has_leader(here.ensemble) or controller.has_leader(here.controllers)
    return has_leader and kafka.all_serve(here.brokers, here.stores_usable)


def _rotate(here: HostSite, hosts: Fleet) -> None:
    """Rotate in three steps: trust the new CAs, issue certificates host by host, then drop the old
    CAs.
    """
    plan = rotation.outlook(hosts)
    rotation.announce(hosts, plan)
    rotation.write_trust(hosts, plan, Step.TRUST)
    _all_use(here, hosts, plan, Step.TRUST)
    for name in host.loop(hosts.order):  # type: ignore[no-untyped-call]
        if host.name == name:
            rotation.issue(hosts, plan)
            zookeeper.use_stores(here.ensemble, plan.changed_by(Step.ISSUE), here.differs)
            controller.use_stores(here.controllers, plan.changed_by(Step.ISSUE))
            kafka.use_stores(here.brokers, plan.changed_by(Step.ISSUE))
            connect.use_stores(here.workers, plan.changed_by(Step.ISSUE))
        barrier(
            name=f"wait for all hosts: {name} has its certificates", label=f"certificates of {name}"
        )
    rotation.advance(hosts, Step.ISSUE)
    rotation.write_trust(hosts, plan, Step.DROP)
    _all_use(here, hosts, plan, Step.DROP)
    rotation.finish(hosts)


def _all_use(here: HostSite, hosts: Fleet, plan: rotation.Outlook, step: Step) -> None:
    """Make every service load the stores that `step` wrote, then advance the rotation past that
    step.
    """
    zookeeper.take_over(here.ensemble, plan.changed_by(step), here.differs)
    controller.take_over(here.controllers, plan.changed_by(step))
    kafka.take_over(here.brokers, plan.changed_by(step))
    connect.take_over(here.workers, plan.changed_by(step))
    rotation.advance(hosts, step)
