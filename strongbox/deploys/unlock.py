"""Unlock and mount the volumes after a reboot, then start the stopped services.

Changes nothing else and formats nothing. Keys are passed on the standard input of the command that
opens the volume, and are not stored on the host. volumes_without skips a host that is unreachable.
See `strongbox help volumes`.

Examples:
    pyinfra INVENTORY deploys/unlock.py
    pyinfra INVENTORY deploys/unlock.py --data volumes_without=kafka3
"""

from pyinfra import host

from strongbox.roles.common.operations import barrier
from strongbox.roles.connect import deploy as connect
from strongbox.roles.controller import deploy as controller
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.running.session import begin
from strongbox.site import HostSite
from strongbox.site import site as declared


def unlock() -> None:
    here = declared(begin(), host.name)

    volumes.unlock(here.volumes)
    barrier(name="wait for all hosts: volumes are unlocked", label="volumes are open")
    for of, hosts in ((zookeeper, here.ensemble), (controller, here.controllers)):
        if hosts:
            of.start_down(hosts, lambda: _brokers_have_data(here), here.was_closed)
    kafka.start_down(here.brokers, lambda _: False, lambda _: True, here.was_closed)
    if here.workers:
        connect.start_down(here.workers, here.was_closed)


def _brokers_have_data(here: HostSite) -> bool:
    return kafka.have_data(here.brokers) or any(map(here.was_closed, here.brokers))
