"""Builds the commands of apt and dnf and parses their output. No other module knows a package
manager.

Hosts run a part of it (see `bundler`), so it needs Python 3.9 and the standard library alone.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from strongbox.operator_io.child_process import run_until_exit

_LIMIT_S = 600


# Prints the missing packages. ``$have`` comes from a single query for all of them.
_PRINT_MISSING = r"""
for p; do
  for one in $p; do
    case $have in *"<"[hi]"i $one="*) continue 2 ;; esac
    case $one in /*) [ -e "$one" ] && continue 2 ;; esac
  done
  echo "missing ${p#/*|}"
done
"""


class Apt:
    """The package manager of Debian and Ubuntu.

    Its methods return shell commands for root, except `list_pending_updates`, which runs on the
    host.

    A package is NAME or NAME:ARCHITECTURE, optionally followed by =VERSION or by alternatives
    separated by '|'. The first alternative may be a file's path, which is looked for but cannot be
    installed.
    """

    name = "apt"
    #: Matches the names of all kernel packages.
    kernels = re.compile(r"linux-image")

    # Wait for other installers, such as unattended-upgrades on a new host. Keep needrestart from
    # restarting services that must not all restart together.
    _QUIET = "export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1"
    _GET = "apt-get -oDPkg::Lock::Timeout=900"
    # That timeout does not cover the package lists, which another process may lock for some
    # seconds.
    _LISTS = f"{{ {_GET} update || {{ sleep 20; {_GET} update; }}; }}"
    # Keep configuration files that were changed on the host.
    _UPGRADE = (
        f"{_GET} -q -y -oDpkg::Options::=--force-confdef -oDpkg::Options::=--force-confold "
        "--with-new-pkgs"
    )
    # Only the warnings that a package list is missing. Others are about duplicate sources,
    # signatures that will become too weak, and files that a local mirror need not have.
    _NO_LIST = re.compile(r"^W: ((?:Failed to fetch|Skipping acquire) .*)", re.M)
    # Use package lists in a separate folder: the host's own are as old as its last ``apt-get
    # update``, and must not change.
    _APART = (
        "-oDir::State::Lists={} -oDir::Cache::pkgcache= -oDir::Cache::srcpkgcache= "
        "-oAPT::Sandbox::User=root"
    )
    _HAVE = r"""
IFS=' |'; names=; for p; do names="$names ${p%%=*}"; done
have=$(dpkg-query -W -f '<${db:Status-Abbrev}${Package}=${Version}=
<${db:Status-Abbrev}${Package}:${Architecture}=${Version}=' $names 2>/dev/null)
"""

    # First by the host's own lists, of which a new host has none.
    _UNKNOWN = r"""
IFS=' |'; o=
look() { for p; do
  for one in $p; do
    ! apt-get $o --print-uris download "$one" >/dev/null 2>&1 || continue 2
    # Others may provide it.
    [ -z "$(apt-cache $o showpkg "$one" 2>/dev/null | sed '1,/^Reverse Provides/d')" ] || continue 2
  done
  echo "$p"
done; }
left=$(look "$@")
if [ -n "$left" ]; then
  lists=$(mktemp -d -p /var/tmp) && mkdir "$lists/partial"
  o="APART"
  LC_ALL=C apt-get -q $o update 2>&1 |
    sed -nE 's/^[EW]: ((Failed to fetch|The repository) .*)/unfetched \1/p'
  IFS='
'; set -- $left; IFS=' |'
  look "$@" | sed 's/^/unknown /'; rm -rf "$lists"
fi
""".replace("APART", _APART.format("$lists"))

    @staticmethod
    def to_own_notation(packages: Sequence[str]) -> list[str]:
        """Return the packages as `list_unavailable_command` prints them."""
        return [*packages]

    def list_missing_command(self, packages: Sequence[str]) -> str:
        """Return shell that prints ``missing PACKAGE`` for each package that is not installed."""
        return f"set -- {shlex.join(packages)} {self._HAVE}{_PRINT_MISSING}"

    def list_unavailable_command(self, packages: Sequence[str]) -> str:
        """Return shell that prints ``unknown PACKAGE`` for each package that no repository has.

        It also prints ``unfetched WHY`` for a repository that could not be reached.
        """
        return f"set -- {shlex.join(packages)} {self._UNKNOWN}"

    def install(self, packages: Sequence[str]) -> str:
        """Return shell that installs packages; of alternatives separated by '|', the first
        available one.

        Only after a failure does it finish an interrupted installation, refresh the lists and try
        again.
        """
        kinds = {
            "install": [name for name in packages if "|" not in name],
            "satisfy": [name for name in packages if "|" in name],
        }
        install = " && ".join(
            f"{self._GET} {kind} -y --no-install-recommends -- {shlex.join(names)}"
            for kind, names in kinds.items()
            if names
        )
        return (
            f"{self._QUIET}; {install} || "
            "{ dpkg --force-confdef --force-confold --configure -a; "
            f"{self._LISTS} && {install}; }}"
        )

    def remove(self, package: str) -> str:
        """Return shell that purges a package. It fails, and does not wait, while another installer
        runs.
        """
        return f"dpkg --purge {shlex.quote(package)}"

    def download_updates_command(self) -> str:
        """Return shell that downloads all updates without installing them."""
        return (
            f"{self._QUIET} && dpkg --configure -a && {self._LISTS} && "
            f"{self._UPGRADE} --download-only upgrade"
        )

    def install_updates_command(self) -> str:
        """Return shell that installs the updates that `download_updates_command` has downloaded."""
        return f"{self._QUIET} && {self._UPGRADE} upgrade"

    def list_pending_updates(self, java: str) -> dict[str, object]:
        """Return the host's pending package updates.

        ``packages`` names them, ``java`` says whether the Java launcher's package is among them,
        and ``problem`` why the list may be incomplete. ``security`` names those from a repository
        with that word in its name, or is None if there is no such repository.
        """
        with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
            Path(folder, "partial").mkdir()
            options = self._APART.format(folder).split()
            # apt-get succeeds with old lists, or none, when it cannot reach a mirror.
            problem = self._NO_LIST.search(run_package_tool("apt-get", "-q", *options, "update"))
            planned = run_package_tool(
                "apt-get", "-q", *options, "-s", "--with-new-pkgs", "upgrade"
            )
            # Include packages that were unpacked but never configured.
            names = [*dict.fromkeys(re.findall(r"^(?:Inst|Conf) (\S+) ", planned, re.M))]
            lists = run_package_tool("apt-cache", *options, "policy")
            versions = run_package_tool("apt-cache", *options, "policy", *names) if names else ""
        owner = subprocess.run(
            ["dpkg-query", "-S", os.path.realpath(java)],
            capture_output=True,
            text=True,
            check=False,
        ).stdout.partition(":")[0]
        marked = re.findall(r"^Inst (\S+) .*\(\S+ .*security", planned, re.M | re.I)
        return {
            "packages": names,
            "java": owner in names,
            "problem": problem[1] if problem else "",
            "security": [
                name for name in names if name in {*marked, *_find_security_updates(versions)}
            ]
            if re.search("security", lists, re.I)
            else None,
        }


def _find_security_updates(versions: str) -> list[str]:
    """Return the packages of which a security repository has a version newer than the installed
    one.

    The candidate version alone is not enough, as a later one in another repository hides the fix.

    :param versions: the output of ``apt-cache policy`` for the packages.
    """
    newer = (part.partition("\n *** ")[0] for part in re.split(r"^(?=\S)", versions, flags=re.M))
    security_source = r"^ +-?\d+ \S+ \S*security"
    return [
        part.partition(":\n")[0] for part in newer if re.search(security_source, part, re.I | re.M)
    ]


class Dnf:
    """The package manager of Red Hat, its relatives and Amazon Linux.

    It has the methods of `Apt`, and packages are named the same way. A file's path can be installed
    too, if a package provides it.
    """

    kernels = re.compile(r"kernel(-core|-\w+-core|\d[\d.]*)?$")

    _DNF = "LC_ALL=C dnf --setopt=install_weak_deps=0"
    # Report an unreachable repository, and still use the others.
    _ANYWAY = "--setopt=*.skip_if_unavailable=1"
    _HAVE = r"""
IFS=' |'; names=; for p; do for one in $p; do one=${one%%=*}; names="$names ${one%%:*}"; done; done
have=$(rpm -q --whatprovides --qf '<ii %{NAME}=%{VERSION}=
<ii %{NAME}=%{VERSION}-%{RELEASE}=
<ii %{NAME}=%{EPOCHNUM}:%{VERSION}-%{RELEASE}=
<ii %{NAME}:%{ARCH}=%{VERSION}=
[<ii %{PROVIDENAME}=
]' $names 2>/dev/null)
"""
    # A simulated installation reveals which names are unknown or excluded.
    _SIMULATE = f"""
IFS=' |'; said=$({_DNF} {_ANYWAY} install --assumeno -- $* 2>&1)
is_known() {{ case $said in *"argument: $1
"* | *"no enabled repositories"*) return 1 ;; esac; }}
"""
    _UNKNOWN = r"""
for p; do
  for one in $p; do ! is_known "$one" || continue 2; done
  echo "unknown $p"
done
echo "$said" | sed -nE 's/^(  - |Error: (There are no ))/unfetched \2/p'
"""
    _FIRST = r"""
for p; do
  shift; for one in $p; do ! is_known "$one" || break; done; set -- "$@" "$one"
done
"""
    _UNREACHED = re.compile(r"^  - (.*)", re.M)
    # The sections of a transaction that install packages, and the packages in them.
    _PLANNED = re.compile(r"^(?:Upgrading|Installing|Downgrading)[^\n]*:\n((?: .*\n)+)", re.M)
    _PACKAGE = re.compile(r"^ (\S+)", re.M)

    _DEPENDENCIES = re.compile(r"^Installing [^\n]*dependencies:\n(?: .*\n)+", re.M)
    # An advisory's ID, its type, and NAME-VERSION-RELEASE.ARCHITECTURE.
    _ADVISORY = re.compile(r"^\S+ +(\S+) +((\S+)-[^\s-]+-[^\s-]+)$", re.M)
    # A planned package's name, architecture and version. A long field wraps the line.
    _BUILD = re.compile(r"^ (\S+)\s+(\S+)\s+(\S+)", re.M)
    #: With this file, an administrator pins the release that updates come from.
    pin = "/etc/dnf/vars/releasever"

    def __init__(self, name: str = "dnf", newest: str = "") -> None:
        """Set up a variant of dnf.

        :param newest: the option by which a host finds updates that are newer than its image.
        """
        self.name, self._newest = name, newest.split()

    @property
    def _upgrade_arguments(self) -> str:
        unpinned = "".join(f"$([ -e {self.pin} ] || echo {word}) " for word in self._newest)
        return f"{unpinned}upgrade"

    @staticmethod
    def to_own_notation(packages: Sequence[str]) -> list[str]:
        """Return the packages in dnf's notation, NAME-VERSION.ARCHITECTURE."""

        def convert(found: re.Match[str]) -> str:
            name, architecture, version = found.groups("")
            return name + version.replace("=", "-", 1) + architecture.replace(":", ".")

        parts = r"([^:=|]+)(:[^=|]+)?(=[^|]+)?"
        return [re.sub(parts, convert, package) for package in packages]

    def _to_dnf_notation(self, packages: Sequence[str]) -> str:
        return shlex.join(self.to_own_notation(packages))

    def list_missing_command(self, packages: Sequence[str]) -> str:
        return f"set -- {shlex.join(packages)} {self._HAVE}{_PRINT_MISSING}"

    def list_unavailable_command(self, packages: Sequence[str]) -> str:
        return f"set -- {self._to_dnf_notation(packages)} {self._SIMULATE}{self._UNKNOWN}"

    def install(self, packages: Sequence[str]) -> str:
        """Return shell that installs packages, waiting for other installers.

        Only after a failure does it refresh metadata that has not expired, and try again.
        """
        choose = f"{self._SIMULATE}{self._FIRST}" if any("|" in name for name in packages) else ";"
        install = f'{self._DNF} install -y -- "$@"'
        again = install.replace(" install ", " --refresh install ")
        return f"set -- {self._to_dnf_notation(packages)} {choose} {install} || {again}"

    def remove(self, package: str) -> str:
        return f"dnf -y --setopt=exit_on_lock=1 remove {shlex.quote(package)}"

    def download_updates_command(self) -> str:
        """Return shell that downloads all updates, after removing the duplicates that a killed
        update left.
        """
        return (
            f"{{ {self._DNF} remove -y --duplicates 2>/dev/null || :; }}; "
            f"{self._DNF} --refresh {self._upgrade_arguments} -y --downloadonly"
        )

    def install_updates_command(self) -> str:
        return f"{self._DNF} --cacheonly {self._upgrade_arguments} -y"

    def list_pending_updates(self, java: str) -> dict[str, object]:
        """Return the host's pending package updates, as `Apt.list_pending_updates` does.

        This refreshes the host's own metadata, as its timer does too. ``security`` is judged
        against the newest release, so that a pinned release hides no vulnerability.
        """
        is_pinned = bool(self._newest) and Path(self.pin).exists()
        newest = self._simulate_upgrade(*self._newest)
        planned = self._simulate_upgrade() if is_pinned else newest
        problem = self._UNREACHED.search(planned + newest)
        names = self._parse_package_names(planned)
        owner = subprocess.run(
            ["rpm", "-qf", "--qf", "%{NAME}", os.path.realpath(java)],
            capture_output=True,
            text=True,
            check=False,
        ).stdout
        report = {
            "packages": names,
            "java": owner in names,
            "problem": problem[1] if problem else "",
        }
        pending = self._BUILD.findall(
            "".join(self._PLANNED.findall(self._DEPENDENCIES.sub("", newest)))
        )
        return (
            {**report, "security": self._filter_security_updates(pending)}
            if pending
            else {**report}
        )

    def _simulate_upgrade(self, *options: str) -> str:
        argv = ["dnf", self._ANYWAY, "--refresh", *options, "upgrade", "--assumeno"]
        return run_package_tool(*argv, aborted="Operation aborted.")

    def _parse_package_names(self, planned: str) -> list[str]:
        return [*dict.fromkeys(self._PACKAGE.findall("".join(self._PLANNED.findall(planned))))]

    def _filter_security_updates(self, pending: list[tuple[str, str, str]]) -> list[str]:
        """Return the pending packages, except those whose advisories are all bug fixes or
        enhancements.

        A package stays if its pending version has no advisory: many mirrors, and some
        distributions, publish none, only some, or late.
        """
        listed = run_package_tool("dnf", self._ANYWAY, *self._newest, "-q", "updateinfo", "list")
        kinds: dict[str, set[str]] = {}
        described = set()
        for kind, build, name in self._ADVISORY.findall(listed):
            kinds.setdefault(name, set()).add(kind)
            described.add(build)
        harmless = {name for name, types in kinds.items() if types <= {"bugfix", "enhancement"}}
        names = (
            name
            for name, architecture, version in pending
            if name not in harmless or f"{name}-{version}.{architecture}" not in described
        )
        return [*dict.fromkeys(names)]


def run_package_tool(*words: str, aborted: str = "") -> str:
    """Run a command in the C locale and return its output. If it fails, exit with its last lines.

    :param aborted: output that marks a declined prompt, which is no failure.
    """
    done = run_until_exit(
        words, stderr=subprocess.STDOUT, timeout=_LIMIT_S, env=os.environ | {"LC_ALL": "C"}
    )
    output = re.sub(r"\r\n?", "\n", done.stdout.decode(errors="replace"))
    if done.returncode and not (aborted and aborted in output):
        sys.exit("\n".join(output.splitlines()[-3:]))
    return output


Manager = Apt | Dnf
MANAGERS: dict[str, Manager] = {
    item.name: item for item in (Apt(), Dnf(), Dnf("dnf-latest", "--releasever=latest"))
}
