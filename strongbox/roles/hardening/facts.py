"""Builds the probes and `find` expressions for a host's kernel settings, file permissions and heap
dumps.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyinfra.api.command import StringCommand

from strongbox.engine.fact_cache import Question, question
from strongbox.engine.facts import shell_words
from strongbox.engine.operations import system
from strongbox.roles.hardening import plan
from strongbox.roles.hardening.files import HardenedHost
from strongbox.roles.hardening.host.heap import Process, heap
from strongbox.roles.hardening.host.kernel import Kernel, kernel
from strongbox.roles.hardening.host.permissions import loose as loose_files
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.system.archive import SOFTWARE


def kernel_question(settings: HardeningSettings, name: str = "") -> Question[Kernel]:
    """Return the probe for a host's sysctls, swap, masked units and crash kernel.

    :param name: the host; by default the current one.
    """
    keys, units = [*plan.sysctl(settings)], [*plan.UNITS, *system(name).takes_cores]
    return question(kernel, keys, units, blank=Kernel(dict.fromkeys(keys, plan.UNKNOWN)))


def files_question(node: HardenedHost) -> Question[list[str]]:
    """Return the probe for files with wrong owners or permissions.

    It finds service files that another user owns or can access, and software that users other than
    root can change. Missing directories are ignored.
    """
    own = loose(node.unit).split()
    searches = [
        [*node.folders, "-xdev", "-mindepth", "1", *own],
        [node.state, *own],
        [SOFTWARE, *CHANGEABLE.split()],
    ]
    return question(loose_files, searches, blank=[])


def heap_question(node: HardenedHost, folder: str) -> Question[Process]:
    """Return the probe for whether the service's Java heap can be dumped to *folder* now."""
    no_process = Process(0, -1, dump=False, free_kib=0, process_kib=0, exposed="")
    return question(heap, node.unit, node.root, folder, node.guard, blank=no_process)


def everywhere(folders: Sequence[str], state: str) -> StringCommand:
    """Return a shell command that runs `find` on the folders and *state*, with the expression in
    ``$wanted``.

    Errors are suppressed, because files can disappear during the search.
    """
    return StringCommand(
        "{ find", *shell_words(folders), f"-xdev -mindepth 1 $wanted; find {state} $wanted; }}",
        "2>/dev/null",
    )  # fmt: skip


def others(user: str) -> str:
    """Return a `find` expression for files whose owner or group is not *user*."""
    return f"( ! -user {user} -o ! -group {user} )"


#: For `find`: files with any group or other permission, or a setuid, setgid or sticky bit. Symbolic
#: links have no permissions of their own.
OPEN = "( ! -type l -perm /7077 )"

#: For `find`: files that group or others can write, or with a setuid, setgid or sticky bit.
WRITABLE = "( ! -type l -perm /7022 )"
#: For `find`: files that users other than root can change.
CHANGEABLE = f"( {others('root')} -o {WRITABLE} )"


def loose(user: str) -> str:
    """Return a `find` expression for files that *user* does not own, or that others can access."""
    return f"( {others(user)} -o {OPEN} )"
