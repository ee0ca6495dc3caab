"""The entry point that hardens a host's kernel and a named systemd service."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from pyinfra import host, state
from pyinfra.api.operation import operation

from strongbox.compliance.check_types import (
    Check,
    CheckResult,
    InspectionError,
    PassEvidence,
    RoleCheck,
)
from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_distro, host_error, require_fact
from strongbox.engine.fact_cache import make_probe_query, query_fresh_before_change
from strongbox.engine.file_operations import ensure_files_and_folders
from strongbox.engine.file_plan import PathKind
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.entry_points import checks
from strongbox.entry_points.host.private_files import (
    FileScan,
    make_files_private,
    probe_private_files,
)
from strongbox.entry_points.host.service_probe import JAVA_OPTIONS, ObservedService, Protection
from strongbox.entry_points.service import (
    NO_JVM_DUMPS,
    observe_folder,
    observe_service,
    render_drop_in,
)
from strongbox.entry_points.session import begin_role, entry_point, plan_and_recheck, tell_operator
from strongbox.entry_points.settings import declare_once, load_host, load_service_arguments
from strongbox.roles.hardening import checks as role_checks
from strongbox.roles.hardening.deploy import harden_kernel
from strongbox.roles.hardening.files import (
    RESTORE_SYSCTLS,
    HardenedHost,
    render_hardening_files,
    render_needrestart_override,
)
from strongbox.roles.hardening.operations import check_kernel_can_be_hardened

UNIT = Check(
    "unit.hardening",
    "The service and its process make private files, no core dumps and no heap dumps",
    ("SC-4", "SI-11"),
)
FILES = Check("unit.files", "Only the service can access the files in its folders", ("AC-3",))
_DROP_IN = (
    "[Service]",
    "UMask=0077",
    "LimitCORE=0",
    "MemorySwapMax=0",
    RESTORE_SYSCTLS,
    # Unlike JAVA_TOOL_OPTIONS, it overrides the command line.
    f'Environment="{JAVA_OPTIONS}={" ".join(NO_JVM_DUMPS)}"',
)


@entry_point("Harden service")
def harden_service(
    service: str | None = None,
    folders: Sequence[str] | None = None,
    *,
    swap: str | None = None,
    check_only: bool = False,
) -> None:
    """Keep a service's memory off the disks, and its files private. It is not restarted.

    + service: its systemd unit; default: ``strongbox_service``
    + folders: the folders that it owns and writes to; default: ``strongbox_service_folders``
    + swap: ``off`` or ``encrypted``; default: ``hardening_swap``
    + check_only: change nothing, and run the role's checks
    """
    arguments = load_service_arguments(service=service, service_folders=folders)
    if not arguments.service:
        raise host_error("harden_service needs a systemd unit: pass service='kafka', for example")
    # Nothing here is named after a cluster or a host, so the project need not name them.
    node = load_host(["hardening"], hardening_swap=swap, common_cluster="a", common_hostname="a")
    hardened = HardenedHost(
        node.hardening, "", arguments.service, arguments.service_folders, "", "", ""
    )
    declare_once("hardened services", hardened)
    begin_role(read_only=check_only)
    folders = [*hardened.folders]
    drop_in = render_drop_in(hardened.unit, "hardening", *_DROP_IN)
    if check_only:
        files = render_needrestart_override(hardened.unit, host_distro())
        files += [*render_hardening_files(node.hardening), *drop_in]
        checks.report_checks(
            *checks.list_checks(role_checks, role_checks.CheckInput(node.name, node.hardening)),
            checks.make_files_check("hardening", files),
            RoleCheck(UNIT, partial(_check_unit, hardened.unit)),
            RoleCheck(FILES, partial(_check_files, hardened.unit, folders)),
        )
        return
    check_kernel_can_be_hardened(hardened.settings)
    plan_and_recheck("Inspect the service", partial(_refuse_unsuitable, hardened.unit, folders))
    harden_kernel(hardened)
    ensure_files_and_folders(
        name="Hardening: drop-in for the service's unit",
        wanted=drop_in,
        after=["systemctl daemon-reload"],
    )
    if folders:
        _ensure_private(
            name="Hardening: file ownership and permissions", unit=hardened.unit, folders=folders
        )
    tell_operator(name="Next steps", list_steps=partial(_list_next_steps, hardened.unit, folders))


def _refuse_unsuitable(unit: str, folders: list[str]) -> None:
    """Refuse a service or folder that hardening would break."""
    seen = observe_service(unit)
    if seen is None and state.is_executing:
        raise host_error(f"there is no unit {unit}.service: install it first, or correct its name")
    if seen and seen.unit.has_other_java_options:
        raise host_error(
            f"{unit}.service sets {JAVA_OPTIONS}, which hardening would replace: move its options "
            "to JAVA_TOOL_OPTIONS, and run systemctl daemon-reload"
        )
    _refuse_foreign_folders(unit, seen, folders)
    if seen and seen.group != seen.user and (shared := _scan_files(seen, folders).shared):
        raise host_error(_explain_shared(shared[0]))


def _explain_shared(ownership: str) -> str:
    return (
        f"{ownership}, which shares the service's group and would lose access: give each service "
        "its own folder, or leave this one out of folders"
    )


def _refuse_foreign_folders(unit: str, seen: ObservedService | None, folders: list[str]) -> None:
    if seen and folders and (not seen.user or (seen.user, seen.group) == ("nobody", "nogroup")):
        raise host_error(
            f"{unit}.service needs an account of its own to keep its files private: set User= in "
            "the unit to one that owns the folders, or pass no folders. If its start script "
            "switches to such an account, starting the service may be enough"
        )
    for folder in folders:
        observed = observe_folder(folder, seen.group if seen else unit)
        if not seen or observed.kind is PathKind.ABSENT or observed.owner == seen.user:
            continue
        if not (observed.owner == "root" and observed.is_group_writable):
            raise host_error(
                f"{folder} belongs to {observed.owner}, not to {seen.user}: name only the "
                "service's own folders, such as those of its data and logs"
            )


def _scan_files(seen: ObservedService | None, folders: list[str]) -> FileScan:
    if not (seen and folders):  # an earlier operation of this run may install the service
        return FileScan()
    query = make_probe_query(
        probe_private_files, folders, seen.user, seen.group, on_new_host=FileScan()
    )
    return require_fact(query_fresh_before_change(query), "file permissions")


@operation()
def _ensure_private(unit: str, folders: list[str]) -> Commands:
    seen = observe_service(unit)
    if not (seen and (paths := _scan_files(seen, folders).repairable)):
        host.noop("no file's owner or permissions need a change")
        return
    for path in paths:
        report_change(f"{path}: only {seen.user} may access it")
    yield CallCommand(host_call(make_files_private, folders, seen.user, seen.group))


def _list_gaps(seen: Protection) -> list[str]:
    gaps = {
        f"the umask {seen.umask}": seen.umask != "0077",
        "core dumps allowed": seen.core_limit != "0",
        f"no {JAVA_OPTIONS} against heap dumps": seen.java_options != NO_JVM_DUMPS,
        # The JVM obeys the last option, and other ones can name files with more.
        f"other options in {JAVA_OPTIONS}": seen.has_other_java_options,
    }
    return [text for text, is_gap in gaps.items() if is_gap]


def _find_unit_deviations(unit: str, is_applied: bool) -> Iterator[str]:
    """:param is_applied: whether the unit should have the drop-in by now."""
    seen = observe_service(unit)
    if seen is None:
        yield f"there is no unit {unit}.service yet"
        return
    gaps = _list_gaps(seen.unit) + (["swap allowed"] if seen.swap_limit != "0" else [])
    if gaps and is_applied:
        yield (
            f"{unit}.service has {', '.join(gaps)}: run harden_service and systemctl "
            f"daemon-reload; if that does not help, look for an override with systemctl cat {unit}"
        )
    if seen.process and (gaps := _list_gaps(seen.process)):
        yield (
            f"{unit} still runs with {', '.join(gaps)}: once it is hardened, restart it when that "
            f"is safe, with systemctl restart {unit}. If this remains, its start script or an "
            "EnvironmentFile overrides the unit"
        )


def _list_missing_folders(folders: list[str]) -> list[str]:
    return [
        f"{folder} does not exist: correct its name, or run again once it does"
        for folder in folders
        if observe_folder(folder, "").kind is PathKind.ABSENT
    ]


def _list_next_steps(unit: str, folders: list[str]) -> Iterator[str]:
    yield from _find_unit_deviations(unit, state.is_executing)
    yield from _list_missing_folders(folders)
    scan = _scan_files(observe_service(unit), folders)
    yield from (*scan.problems, *map(_explain_shared, scan.shared))


def _check_unit(unit: str) -> CheckResult:
    return CheckResult(
        [*_find_unit_deviations(unit, True)], f"{unit}.service, and its process if any"
    )


def _check_files(unit: str, folders: list[str]) -> CheckResult:
    if not folders:
        return CheckResult((), "", exemptions=("folders is empty",))
    if (seen := observe_service(unit)) is None:
        raise InspectionError(f"there is no unit {unit}.service")
    _refuse_foreign_folders(unit, seen, folders)
    scan = _scan_files(seen, folders)
    findings = [*_list_missing_folders(folders), *scan.problems, *map(_explain_shared, scan.shared)]
    findings += [f"{path} is not private to {seen.user}" for path in scan.repairable]
    examined = f"{scan.count} files and folders in {', '.join(folders)}"
    if scan.left_out:
        examined += f"; not root's files behind the links {', '.join(scan.left_out)}"
    return CheckResult(findings, PassEvidence(scan.count, examined))
