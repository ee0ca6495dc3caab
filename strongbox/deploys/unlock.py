"""Unlock and mount the volumes after a reboot, then start the stopped services.

Changes nothing else and formats nothing. Keys are passed on the standard input of the command that
opens the volume, and are not stored on the host. volumes_without skips a host that is unreachable.
See `strongbox help volumes`.

Examples:
    pyinfra INVENTORY deploys/unlock.py
    pyinfra INVENTORY deploys/unlock.py --data volumes_without=kafka3
"""

from pyinfra import host

from strongbox.engine.operations import barrier
from strongbox.roles.connect import deploy as connect
from strongbox.roles.controller import deploy as controller
from strongbox.roles.kafka import deploy as kafka
from strongbox.roles.volumes import deploy as volumes
from strongbox.roles.zookeeper import deploy as zookeeper
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import HostContext, get_host_context


def unlock() -> None:
    host_site = get_host_context(begin_deploy(), host.name)

    volumes.unlock_volumes(host_site.volumes)
    barrier(name="wait for all hosts: volumes are unlocked", label="volumes are open")
    for role, hosts in ((zookeeper, host_site.ensemble), (controller, host_site.controllers)):
        if hosts:
            role.start_stopped(
                hosts, lambda: _brokers_have_data(host_site), host_site.had_locked_volume
            )
    kafka.start_stopped_brokers(
        host_site.brokers, lambda _: False, lambda _: True, host_site.had_locked_volume
    )
    if host_site.workers:
        connect.start_stopped_workers(host_site.workers, host_site.had_locked_volume)


def _brokers_have_data(here: HostContext) -> bool:
    return kafka.has_any_data(here.brokers) or any(map(here.had_locked_volume, here.brokers))
