"""Builds the probes for a host's kernel settings, file permissions and heap dumps.

Also builds the `find` expressions that match files with wrong owners or permissions.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyinfra.api.command import StringCommand

from strongbox.engine.current_host import host_distro
from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.engine.facts import quote_shell_words
from strongbox.engine.file_plan import ManagedDirectory
from strongbox.roles.hardening import plan
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.host import kernel_probe
from strongbox.roles.hardening.host.heap_dump_readiness_probe import (
    HeapDumpState,
    probe_heap_dump_state,
)
from strongbox.roles.hardening.host.kernel_probe import probe_kernel_state
from strongbox.roles.hardening.host.permissions_probe import find_wrong_permission_files
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.system.archive_spec import SOFTWARE


def make_kernel_probe(
    settings: HardeningSettings, name: str = ""
) -> HostQuery[kernel_probe.KernelState]:
    """Return the probe for a host's sysctls, swap, masked units and crash kernel.

    :param name: the host; by default the current one.
    """
    keys, units = (
        [*plan.get_desired_sysctls(settings)],
        [*plan.UNITS, *host_distro(name).takes_cores],
    )
    return make_probe_query(
        probe_kernel_state,
        keys,
        units,
        on_new_host=kernel_probe.KernelState(dict.fromkeys(keys, plan.UNKNOWN)),
    )


def make_permissions_probe(node: HardenedHost) -> HostQuery[list[str]]:
    """Return the probe for files with wrong owners or permissions.

    It finds service files that another user owns or can access, and software that users other than
    root can change. Missing directories are ignored.
    """
    searches = []
    for item in node.services:
        own = build_non_private_find_expr(item.unit).split()
        searches += [[*item.folders, "-xdev", "-mindepth", "1", *own], [item.state, *own]]
    searches += [
        [SOFTWARE, *CHANGEABLE.split()],
        *map(build_foreign_files_search, node.other_directories()),
    ]
    return make_probe_query(find_wrong_permission_files, searches, on_new_host=[])


def build_foreign_files_search(directory: ManagedDirectory) -> list[str]:
    """Return the `find` arguments for a directory's files whose owner or group is neither root nor
    the directory's, as on a volume from a host whose accounts had other IDs.
    """
    foreign = f"! -user root ! -user {directory.owner} -o ! -group root ! -group {directory.group}"
    return [directory.path, *f"-maxdepth 1 -type f -links 1 ( {foreign} )".split()]


def make_heap_dump_probe(node: HardenedHost, folder: str) -> HostQuery[HeapDumpState]:
    """Return the probe for whether the service's Java heap can be dumped to *folder* now."""
    no_process = HeapDumpState(0, -1, dump=False, free_kib=0, process_kib=0, exposed="")
    return make_probe_query(
        probe_heap_dump_state, node.unit, node.root, folder, node.guard, on_new_host=no_process
    )


def build_find_command(folders: Sequence[str], state: str) -> StringCommand:
    """Return a shell command that runs `find` below *folders* and on the service's runtime
    directory *state*.

    The caller puts the `find` expression in the shell variable ``$wanted``. Errors are suppressed,
    because files can disappear during the search.
    """
    return StringCommand(
        "{ find",
        *quote_shell_words(folders),
        f"-xdev -mindepth 1 $wanted; find {state} $wanted; }}",
        "2>/dev/null",
    )


def build_wrong_owner_find_expr(user: str) -> str:
    """Return a `find` expression for files whose owner or group is not *user*."""
    # Every test fails for a file that was renamed after it was listed, so a negated one matches.
    return f"( -links +0 ( ! -user {user} -o ! -group {user} ) )"


#: For `find`: files with any group or other permission, or a setuid, setgid or sticky bit. Symbolic
#: links have no permissions of their own.
ACCESSIBLE_TO_OTHERS = "( ! -type l -perm /7077 )"

#: For `find`: files that group or others can write, or with a setuid, setgid or sticky bit.
WRITABLE = "( ! -type l -perm /7022 )"
#: For `find`: files that users other than root can change.
CHANGEABLE = f"( {build_wrong_owner_find_expr('root')} -o {WRITABLE} )"


def build_non_private_find_expr(user: str) -> str:
    """Return a `find` expression for files that *user* does not own, or that others can access."""
    return f"( {build_wrong_owner_find_expr(user)} -o {ACCESSIBLE_TO_OTHERS} )"
