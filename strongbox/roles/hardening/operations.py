"""pyinfra operations for kernel hardening, file permissions, software manifests and heap dumps."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from pyinfra import host, logger, state
from pyinfra.api.command import QuoteString, StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change, report_changes, should_print_changes, show_diff
from strongbox.engine.commands import Command, Commands
from strongbox.engine.current_host import (
    host_distro,
    host_error,
    read_cached_or_recheck,
    require_fact,
)
from strongbox.engine.fact_cache import (
    get_cached_or_query,
    query_fresh_before_change,
)
from strongbox.engine.facts import quote_shell_words
from strongbox.engine.file_plan import ManagedDirectory, PathKind
from strongbox.engine.path_queries import get_path_states
from strongbox.operator_io.change import Change
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.hardening import heap_dump_destination, plan
from strongbox.roles.hardening.facts import (
    ACCESSIBLE_TO_OTHERS,
    CHANGEABLE,
    WRITABLE,
    build_find_command,
    build_foreign_files_search,
    build_non_private_find_expr,
    build_wrong_owner_find_expr,
    make_heap_dump_probe,
    make_kernel_probe,
    make_permissions_probe,
)
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.host.kernel_probe import KernelState
from strongbox.roles.hardening.plan import KernelHardeningSteps, list_sysctls_lowered_at_boot
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.system.archive_spec import LISTING, SOFTWARE, checksum_list_path

_DIE = 'die() { echo "$(uname -n): $1" >&2; exit 1; }; '


def _plan_kernel_steps_or_stop(
    settings: HardeningSettings, observed: KernelState
) -> KernelHardeningSteps:
    """Return the kernel hardening steps. Stop the run if the host has a problem that no step can
    fix.
    """
    if refused := plan.find_unfixable_kernel_problems(
        settings, observed, host_distro().crash_kernel
    ):
        raise host_error("\n    ".join(refused))
    return plan.plan_kernel_hardening(settings, observed, host_distro().takes_cores)


def check_kernel_can_be_hardened(settings: HardeningSettings) -> None:
    """Stop the run during planning if the kernel has a problem that a deploy cannot fix, such as a
    loaded crash kernel.
    """
    if not settings.kernel_unprotected:
        probe = make_kernel_probe(settings)
        observed = require_fact(get_cached_or_query(probe), "the kernel's settings")
        _plan_kernel_steps_or_stop(settings, observed)
        # No refusal: a deploy that sets up unlocking at boot changes crypttab itself.
        unknown_keys = plan.list_unknown_swap_keys(observed)
        for warning in (*list_sysctls_lowered_at_boot(settings, observed), *unknown_keys):
            logger.warning(f"{host.name}: {warning}")


@operation()
def ensure_kernel_hardened(settings: HardeningSettings) -> Commands:
    """Configure sysctls, swap and sleep so that memory reaches neither a disk nor another
    process.
    """
    observed = read_cached_or_recheck(
        make_kernel_probe(settings),
        "the kernel's settings",
        lambda observed: bool(_plan_kernel_steps_or_stop(settings, observed)),
    )
    steps = _plan_kernel_steps_or_stop(settings, observed)
    if not steps:
        host.noop("kernel, swap and hibernation are as declared")
        return
    commands = [*_build_hardening_commands(observed, steps)]
    report_changes([Change(description) for description, _ in commands])
    if should_print_changes():
        for swap in observed.swaps:
            if swap.path in steps.swap_off and not plan.is_swap_encrypted(swap, observed):
                logger.warning(
                    f"{host.name}: {swap.path} keeps what was swapped to it: if this host has "
                    "handled keys or messages, overwrite it once swap is off"
                )
        if steps.fstab and state.config.DIFF:
            commented = [f"{plan.COMMENT}{line}" for line in steps.fstab]
            show_diff("/etc/fstab", list(steps.fstab), commented)
    for _, command in commands:
        yield command


def _build_hardening_commands(
    observed: KernelState, steps: KernelHardeningSteps
) -> Iterator[tuple[str, StringCommand]]:
    """Yield a description and a shell command for each kernel hardening step."""
    for unit in steps.stop:
        # It may not be installed.
        stop = f"{{ systemctl stop --quiet {unit} 2>/dev/null || :; }}"
        yield f"mask {unit}", StringCommand(f"systemctl mask --quiet {unit} && {stop}")
    for key, value in steps.sysctl.items():
        yield f"{key}: {observed.sysctl[key]} -> {value}", _build_sysctl_command(key, value)
    for verb, units in (("mask", steps.mask), ("unmask", steps.unmask)):
        if units:
            yield f"{verb} {' '.join(units)}", StringCommand(f"systemctl {verb} --quiet", *units)
    if steps.fstab:
        yield "/etc/fstab: comment out swap", _build_fstab_swap_disabler()
    for path in steps.swap_off:
        yield f"turn off swap on {path}", _build_swapoff_command(path)


def _build_sysctl_command(key: str, value: str) -> StringCommand:
    path = f"/proc/sys/{key.replace('.', '/')}"
    return StringCommand(
        f"{_DIE}{{ echo '{value}' >{path}; }} 2>/dev/null; [ \"$(cat {path})\" = '{value}' ] || "
        f'die "the kernel refuses {key} = {value}: a container cannot set it (see '
        'hardening_kernel_unprotected), and some kernels forbid it until a reboot"'
    )


def _build_fstab_swap_disabler() -> StringCommand:
    """Return the command that comments out the swap entries in /etc/fstab."""
    line = "[[:space:]]*[^#[:space:]]+[[:space:]]+[^[:space:]]+[[:space:]]+swap([[:space:]].*)?$"
    return StringCommand(
        "new=$(mktemp /etc/fstab.strongbox-XXXXXX) && trap 'rm -f \"$new\"' EXIT && "
        f"sed -E 's/^{line}/{plan.COMMENT}&/' /etc/fstab >\"$new\" && "
        'chown --reference=/etc/fstab "$new" && chmod --reference=/etc/fstab "$new" && '
        'sync "$new" && mv -fT "$new" /etc/fstab && systemctl daemon-reload'
    )


def _build_swapoff_command(path: str) -> StringCommand:
    """Return the command that turns off a swap area.

    It checks the available memory again first, because the kernel would otherwise kill processes to
    make room.
    """
    return StringCommand(
        _DIE,
        "set --",
        QuoteString(path),
        "; path=$1; used=$(awk -v p=\"$path\" '$1 == p { print $4 }' /proc/swaps); free=$(awk "
        '\'/^MemAvailable:/ { print $2 }\' /proc/meminfo); [ "${used:-0}" -le "$free" ] || '
        'die "swap on $path is in use and memory is short: it was left on; free some memory, '
        'then run again"; [ -z "$used" ] || swapoff -- "$path" || die "swap on $path cannot '
        'be turned off: see dmesg, or remove it from /etc/fstab and reboot"',
    )


@operation()
def ensure_files_private(node: HardenedHost) -> Commands:
    """Make each service the owner and only user of the files in its directories, and let only root
    change the software.
    """
    paths = read_cached_or_recheck(
        make_permissions_probe(node), "the modes of the service's files", bool
    )
    if not paths:
        host.noop("file ownership and permissions are correct")
        return
    report_changes([Change(_describe_permission_fix(node, path)) for path in paths])
    for item in node.services:
        yield _build_make_private_command(item.unit, item.folders, item.state)
    yield _build_write_protect_command(node.software)
    yield from map(build_take_over_command, node.other_directories())


def _describe_permission_fix(node: HardenedHost, path: str) -> str:
    for item in node.other_directories():
        if item.path == path.rpartition("/")[0]:
            return f"{path}: change the owner to {item.owner}:{item.group}"
    if path.startswith(f"{SOFTWARE}/") or path == SOFTWARE:
        return f"{path}: only root may modify it"
    return f"{path}: only {_find_user(node, path)} may access it"


def _find_user(node: HardenedHost, path: str) -> str:
    """Return the service in whose folders a path is."""
    for item in node.other_services:
        if f"{path}/".startswith(tuple(f"{folder}/" for folder in (*item.folders, item.state))):
            return item.unit
    return node.unit


def build_take_over_command(directory: ManagedDirectory) -> StringCommand:
    """Return the command that gives a directory's foreign files its owner and group."""
    search = build_foreign_files_search(directory)
    chown = ["-execdir", "chown", "-h", f"{directory.owner}:{directory.group}", "{}", "+"]
    return StringCommand(
        "cd /; [ ! -d",
        QuoteString(directory.path),
        "] ||",
        "find",
        *quote_shell_words([*search, "-ignore_readdir_race", *chown]),
    )


def _build_make_private_command(
    user: str, folders: Sequence[str], state_folder: str
) -> StringCommand:
    """Return the command that gives the service's files to its account and removes all access by
    others.

    The service controls these directories, so root follows no link in them, and chmod runs as the
    service.
    """
    find_command = build_find_command(folders, state_folder)
    modes = StringCommand(
        f"wanted='{ACCESSIBLE_TO_OTHERS} -exec chmod u-s,g-rwxs,o-rwxt {{}} +';", find_command
    )
    return StringCommand(
        f"cd /; wanted='{build_wrong_owner_find_expr(user)} -execdir chown -h {user}:{user} {{}} "
        "+';",
        find_command,
        f"; setpriv --reuid={user} --regid={user} --clear-groups -- sh -c",
        QuoteString(modes),
        f"; wanted='{build_non_private_find_expr(user)}'; left=$(",
        find_command,
        "| head -n 1);",
        _DIE,
        '[ -z "$left" ] || die "$left is still accessible to other users: see lsattr"',
    )


def _build_write_protect_command(folders: Sequence[str]) -> StringCommand:
    """Return the command that makes the installed software writable by root only, then verifies it
    against its recorded checksums.

    Files that others could write may have been modified. A directory carries the sticky bit, as a
    marker only, until its checksums have matched, so that the next run repeats an interrupted
    verification.
    """
    return StringCommand(
        f"wanted='{CHANGEABLE}'; [ -n \"$(find {SOFTWARE} $wanted 2>/dev/null)\" ] || exit 0;",
        f"wanted='{build_wrong_owner_find_expr('root')} -exec chown -h root:root {{}} +'; find "
        f"{SOFTWARE} $wanted;",
        f"wanted='{WRITABLE} -exec chmod u-s,g-ws,o-wt {{}} +'; find {SOFTWARE} $wanted; "
        f"for f in {' '.join(folders)}; do [ ! -d $f ] || chmod +t $f; done; {_DIE}",
        *(
            f'[ ! -d {folder} ] || [ ! -e {checksums} ] || {{ [ "$(cd {folder} && {LISTING} '
            f'| {_CONTENT})" = "$(<{checksums} {_CONTENT})" ] && '
            f"{_build_checksum_list_command(folder)}; }} || "
            f'die "{folder} was writable by other users and has been modified: inspect it, move '
            f'it and {checksums} away, run again, and restart the service"; [ ! -d {folder} '
            f"] || chmod -t {folder};"
            for folder, checksums in zip(folders, map(checksum_list_path, folders), strict=True)
        ),
    )


_CONTENT = "cut -d ' ' -f 2- | LC_ALL=C sort"


def _build_checksum_list_command(folder: str) -> str:
    path = checksum_list_path(folder)
    return (
        f"(umask 022; cd {folder} && {LISTING} >{path}.new && sync -d {path}.new && "
        f"mv -fT {path}.new {path})"
    )


@operation()
def ensure_software_manifests(folders: Sequence[str]) -> Commands:
    """Record the file checksums of each installed software directory, for later integrity checks.

    + folders: directories in `SOFTWARE`, each named after its content
    """
    path_states = get_path_states([checksum_list_path(folder) for folder in folders])
    missing = [
        folder
        for folder in folders
        if path_states[checksum_list_path(folder)].kind is PathKind.ABSENT
    ]
    if not missing:
        host.noop("the software manifest exists")
        return
    for folder in missing:
        report_change(f"write the software manifest {checksum_list_path(folder)}")
    for folder in missing:
        # A deploy that was copied from an early release installs no plugins.
        yield StringCommand(f"[ ! -d {folder} ] || {_build_checksum_list_command(folder)}")


@operation()
def write_heap_dump(
    node: HardenedHost, spared: Callable[[], None], wait: Callable[[], Iterable[Command]] = tuple
) -> Commands:
    """Write the service's Java heap to its encrypted volume, and schedule the dump's deletion.

    + spared: raises an error if pausing the service would harm the cluster's availability
    + wait: returns the commands that wait until the service serves again
    """
    folder = heap_dump_destination.get_heap_dump_dir(node)
    dump_state = require_fact(
        query_fresh_before_change(make_heap_dump_probe(node, folder)), "the state of the service"
    )
    if dump_state.dump:
        host.noop(
            f"there is a heap dump in {folder}, which is deleted automatically when it expires"
        )
        return
    try:
        heap_dump_destination.check_heap_dump_possible(node, dump_state)
    except OperatorError as error:
        raise host_error(str(error)) from None
    if state.is_executing:
        try:
            spared()
        except OperationError as error:
            why = (
                f"no heap dump was taken: a dump pauses {node.unit}, so it requires that a restart "
                "would be safe. The restart check reports"
            )
            raise host_error(f"{why}:\n    {error}") from None
    minutes = node.settings.heap_dump_minutes
    report_change(
        f"write the heap of {node.unit} to {heap_dump_destination.get_heap_dump_path(node)}, for "
        f"{minutes} minutes"
    )
    manager, (debugger,) = (
        host_distro().manager,
        host_distro().resolve_package_names([heap_dump_destination.PACKAGE]),
    )
    arguments = [
        node.unit,
        node.root,
        heap_dump_destination.get_heap_dump_path(node),
        str(minutes),
        node.java,
    ]
    arguments += [manager.install([debugger]), manager.remove(debugger)]
    arguments.append(heap_dump_destination.COPY_PROGRAM)
    yield StringCommand(
        "sh -c",
        QuoteString(heap_dump_destination.SCRIPT),
        "heap-dump",
        *quote_shell_words(arguments),
    )
    yield from wait()
