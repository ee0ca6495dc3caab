"""The common start of the deploys that send disk keys to the hosts in order to manage them."""

from __future__ import annotations

from strongbox.roles.volumes.files import VolumesHost
from strongbox.runtime._membership_steps import check_members_for_unlock
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring.host_context import volumes_by_host


def begin_key_deploy() -> dict[str, VolumesHost]:
    """Lock the hosts, refuse a revoked one, and return the volumes of each by its name."""
    cluster = begin_deploy()
    check_members_for_unlock(cluster)
    return volumes_by_host(cluster)
