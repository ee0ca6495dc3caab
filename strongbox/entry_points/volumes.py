"""The entry points for encrypted volumes: setup, unlocking, their keys, and EBS."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any

from pyinfra import host, state

from strongbox.compliance.check_types import Check, CheckResult, RoleCheck
from strongbox.engine.current_host import host_error, is_host_in_limit
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.host_identity import allow_unlock_on_ssh_key
from strongbox.engine.operations import once_per_run
from strongbox.engine.package_operations import (
    ensure_packages_and_accounts,
    require_available_packages,
)
from strongbox.entry_points import checks
from strongbox.entry_points.peers import observe_peers
from strongbox.entry_points.service import NEW_VOLUMES, observe_service, render_drop_in
from strongbox.entry_points.session import (
    begin_role,
    entry_point,
    plan_and_recheck,
    protect_secret_files,
    tell_operator,
)
from strongbox.entry_points.settings import (
    declare_once,
    get_declarations,
    load_service_arguments,
    load_with_peers,
)
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.role_hosts import ANY_VOLUMES
from strongbox.roles.volumes import checks as role_checks
from strongbox.roles.volumes import deploy as role
from strongbox.roles.volumes import files
from strongbox.roles.volumes.boot import deploy as boot
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.keys import deploy as key_steps
from strongbox.roles.volumes.locked_notice import install_locked_notice
from strongbox.roles.volumes.operations import (
    find_pending_header_writes,
    had_locked_volume_at_planning,
    has_volume_with_data,
)
from strongbox.roles.volumes.role import VolumesHostRole
from strongbox.roles.volumes.unlock_precheck import require_age_identity
from strongbox.wiring.host_context import build_ebs_hosts, check_ebs_volumes_in_aws, volumes_by_host
from strongbox.wiring.membership_evidence import find_revoked_in_anchor
from strongbox.wiring.prechecks.stale_folder import require_current_key_backups

#: As ``volumes_layout``: the settings of each volume, by its name.
Layout = Mapping[str, Mapping[str, Any]]
_UNIT = Check("volumes.unit", "The unit that must not start without the volumes exists", ())


def _begin(
    layout: Layout | None,
    *more_roles: str,
    read_only: bool = False,
    wraps_keys: bool = True,
    is_essential: bool = False,
    allows_revoked: bool = False,
    **arguments: Any,
) -> tuple[Cluster, dict[str, VolumesHost]]:
    """Return the declared hosts, and the role's input with the current host as its only one.

    :param wraps_keys: False for a step that may go on while other hosts are down.
    :param is_essential: as for `begin_role`.
    :param allows_revoked: for a step that sends a revoked host no key.
    """
    roles = ("volumes", "custody", "evidence", *more_roles)
    cluster = load_with_peers(
        roles,
        "volumes_layout",
        allows_revoked=allows_revoked or read_only,
        volumes_layout=layout,
        **arguments,
    )
    volumes = volumes_by_host(cluster)[host.name]
    if volumes.settings.unencrypted:
        raise host_error(
            "volumes_unencrypted is for whole clusters: leave out the call for such a host, or the "
            "host with --exclude"
        )
    declare_once("volumes", volumes.settings.layout)
    begin_role(read_only, is_essential)
    if not read_only:
        observe = partial(observe_peers, cluster, layout, needs_all=wraps_keys)
        peers = once_per_run(f"peers with {sorted(layout or ())}, {wraps_keys}", observe)
        require_current_key_backups(volumes, peers)
    return cluster, {host.name: volumes}


@entry_point("Encrypted volumes")
def encrypted_volumes(
    layout: Layout | None = None, *, service: str | None = None, check_only: bool = False
) -> None:
    """Encrypt, open and mount empty disks, and back up their keys. No data is moved onto them.

    + layout: default: ``volumes_layout``
    + service: a systemd unit that must not start without the volumes; default:
    ``strongbox_service``, or none
    + check_only: change nothing, and run the role's checks
    """
    unit = load_service_arguments(service=service).service
    cluster, hosts = _begin(layout, *(["ebs"] if check_only else []), read_only=check_only)
    volumes = hosts[host.name]
    protect_secret_files(cluster, only_warn=check_only)
    drop_in = _render_start_guard(unit, volumes) if unit else []
    node = cluster.nodes[host.name]
    declared = VolumesHostRole(lambda: volumes, node.custody)
    if check_only:
        ask_aws = partial(check_ebs_volumes_in_aws, cluster, node)
        subject = role_checks.CheckInput(
            node.name, hosts, node.ebs.kms_key, ask_aws, node.custody.try_days
        )
        checks.report_checks(
            *checks.list_checks(role_checks, subject),
            checks.make_files_check("volumes", [*declared.files, *drop_in]),
            *([RoleCheck(_UNIT, partial(_check_unit_exists, unit))] if unit else []),
        )
        return
    declare_once(NEW_VOLUMES, True)
    header_writes = find_pending_header_writes(volumes)  # refuses this host's unsafe disks
    at_boot, packages = declared.boot_unlock, [*declared.packages]
    require_available_packages(packages)
    ensure_packages_and_accounts(name="Packages", packages=packages, accounts=())
    if at_boot:
        boot.install_boot_unlock(at_boot)
    role.provision_volumes(volumes, hosts)
    install_locked_notice(volumes, unit)
    key_steps.ensure_recovery_keys_and_backups(volumes, header_writes)
    if not at_boot:
        boot.remove_boot_unlock()
    if drop_in:
        ensure_files_and_folders(
            name="Volumes: start guard in the service's unit",
            wanted=drop_in,
            after=["systemctl daemon-reload"],
        )
    is_new = not has_volume_with_data(host.name, hosts)
    tell_operator(name="Next steps", list_steps=partial(_list_next_steps, volumes, unit, is_new))


def _check_unit_exists(unit: str) -> CheckResult:
    finding = f"there is no unit {unit}.service, so nothing is guarded: correct its name"
    return CheckResult([finding] if observe_service(unit) is None else [], f"{unit}.service")


def _render_start_guard(unit: str, volumes: VolumesHost) -> checks.Files:
    mounts, command = files.get_unit_mounts_and_check_command(
        volumes, [item.mount for item in volumes.desired_volumes]
    )
    return render_drop_in(
        unit,
        "volumes",
        "[Unit]",
        f"RequiresMountsFor={' '.join(mounts)}",
        *(f"ConditionPathIsMountPoint={mount}" for mount in mounts),
        "[Service]",
        f"ExecStartPre=+{command}",
    )


def _list_next_steps(volumes: VolumesHost, unit: str | None, is_new: bool) -> Iterator[str]:
    mounts = ", ".join(item.mount for item in volumes.desired_volumes)
    if is_new:
        yield (
            f"no data is moved to {mounts}: stop the service, move its data and logs there, "
            "point its configuration at them, and start it. The old disk keeps traces in clear"
        )
        if volumes.luks_volumes:
            yield volumes.commit_reminder
        if not unit:
            yield f"a service can start without {mounts}, unless you pass its unit as service"
    if unit and observe_service(unit) is None:
        yield f"there is no unit {unit}.service yet: check the name, or the service is not guarded"


@entry_point("Unlock volumes")
def unlock_volumes(layout: Layout | None = None) -> None:
    """Open and mount existing volumes, as after a reboot. No service is started."""
    allow_unlock_on_ssh_key([host])
    cluster, hosts = _begin(layout, wraps_keys=False, is_essential=True)
    require_age_identity(hosts[host.name], cluster.nodes[host.name].custody)
    steps = ["no service is started: start those that use the volumes"]
    steps *= had_locked_volume_at_planning(host.name, hosts)
    role.unlock_volumes(hosts[host.name])
    tell_operator(name="Next steps", list_steps=steps.copy)


@entry_point("Rotate volume keys")
def rotate_volume_keys(layout: Layout | None = None, *, keys: str | None = None) -> None:
    """Replace keyslot keys while the volumes are in use.

    + keys: ``machine``, ``recovery``, ``all`` or ``due``; default: ``volumes_rotate``
    """
    key_steps.rotate_keyslot_keys(_begin(layout, volumes_rotate=keys)[1])


@entry_point("Try volume keys")
def try_volume_keys(layout: Layout | None = None) -> None:
    """Test that this operator can unlock and recover the volumes."""
    key_steps.run_key_recovery_drills(_begin(layout, wraps_keys=False)[1])


@entry_point("Re-encrypt volume")
def reencrypt_volume(layout: Layout | None = None) -> None:
    """Re-encrypt the volume in ``volumes_reencrypt_confirm`` with a new volume key."""
    key_steps.reencrypt_confirmed_volume(_begin(layout)[1])


@entry_point("Restore volume header")
def restore_volume_header(layout: Layout | None = None) -> None:
    """Restore the LUKS header of the volume in ``volumes_restore`` from its backup."""
    key_steps.restore_selected_luks_header(_begin(layout)[1])


@entry_point("Erase volume")
def erase_volume(layout: Layout | None = None) -> None:
    """Irreversibly crypto-erase the volume in ``volumes_erase_confirm``."""
    cluster, hosts = _begin(layout, wraps_keys=False, allows_revoked=True)
    key_steps.erase_volume(hosts, revoked=find_revoked_in_anchor(cluster))


@entry_point("EBS volumes")
def ebs_volumes(volumes: Layout | None = None) -> None:
    """Create a KMS key, and create and attach EBS volumes that it encrypts.

    Call it on every host that has ``ebs_instance``, with the same argument.

    + volumes: default: ``ebs_volumes``, which may differ between hosts
    """
    from strongbox.roles.ebs.deploy import provision_ebs_volumes  # boto3 is slow to import

    cluster = load_with_peers(("ebs", "custody", ANY_VOLUMES), "ebs_instance", ebs_volumes=volumes)
    hosts = build_ebs_hosts(cluster)
    if host.name not in hosts:
        raise host_error("ebs_volumes needs ebs_instance and ebs_region: set them in its host data")
    declare_once("EBS volumes", volumes)
    if any(other != volumes for other in get_declarations("EBS volumes").values()):
        raise host_error(
            "ebs_volumes has another argument than for other hosts: put what differs into their "
            "host data, as ebs_volumes"
        )
    begin_role()
    plan_and_recheck("EBS: all hosts take part", partial(_require_all_ebs_hosts, [*hosts]))
    provision_ebs_volumes(hosts)


def _require_all_ebs_hosts(names: list[str]) -> None:
    """Refuse a run that leaves out hosts, as the role picks one of them to create the KMS key."""
    absent = sorted({*filter(is_host_in_limit, names)} - get_declarations("EBS volumes").keys())
    if state.is_executing and absent:
        raise host_error(
            f"{', '.join(absent)} has ebs_instance, but ebs_volumes was not called for it: call "
            "it, or leave the host out with --exclude"
        )
