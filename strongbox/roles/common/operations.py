"""Operations that every role uses: managed files and folders, accounts, archives, the barrier."""

from __future__ import annotations

import base64
import difflib
import json
import secrets
import shlex
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from functools import partial
from itertools import groupby, islice
from pathlib import PurePosixPath
from typing import Any, TypeVar

from gevent.lock import RLock
from paramiko import SSHException
from pyinfra import host, inventory, logger, state
from pyinfra.api.command import (
    FileUploadCommand,
    FunctionCommand,
    QuoteString,
    StringCommand,
)
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation
from pyinfra.api.output import format_text
from pyinfra.context import ctx_inventory

from strongbox.roles.common.archive import (
    ZOOKEEPER,
    Archive,
    ArchiveError,
    check_local,
)
from strongbox.roles.common.facts import HostBaseState, Missing, UnknownPackages
from strongbox.roles.common.former import formerly
from strongbox.roles.common.host.paths import path_states
from strongbox.roles.common.host.texts import properties, texts
from strongbox.roles.common.plan import (
    Change,
    Kind,
    ManagedDirectory,
    ManagedFile,
    PathState,
    PlanError,
    plan_paths,
)
from strongbox.roles.common.readings import (
    Question,
    ask,
    forget,
    held,
    question,
    read,
    recall,
    remembered,
)
from strongbox.roles.common.redact import mask
from strongbox.roles.common.systems import System, system_of, unserved

T = TypeVar("T")
Commands = Generator[StringCommand | FunctionCommand | FileUploadCommand, None, None]
_MOST_JOINED = 50  # an argument has 128 KiB at most


def in_run(name: str) -> bool:
    """Whether the run works on that host: it reads all of them, but ``--limit`` leaves some be."""
    return bool(state.is_host_in_limit(inventory.get_host(name)))


def refuse(reason: str) -> OperationError:
    """An error that stops the whole run, naming the host."""
    return OperationError(f"{host.name}: {reason}")


class Unanswered(OperationError):
    """A host that did not answer; the message is the reason, without the host's name."""


def run_hidden(of: Any, command: str, sent: str = "") -> str:
    """What a command prints that a host runs as root; the operator sees neither that nor what is
    *sent* to its stdin.

    :raises Unanswered: when it fails, or the connection ends.
    """
    try:
        done, output = of.run_shell_command(
            StringCommand(command), print_output=False, print_input=False, _sudo=True,
            _stdin=sent or None,
        )  # fmt: skip
    except (OSError, EOFError, SSHException) as error:
        raise Unanswered(f"the host is no longer reachable: {error}") from None
    if not done:
        raise Unanswered(
            output.stderr.strip().rpartition("\n")[2][-300:]
            or "the command failed without an error message"
        )
    return str(output.stdout)


def ask_program(of: Any, command: str, sent: str = "") -> dict[str, Any]:
    """The same of a program that answers in JSON; an answer with a ``problem`` is raised too."""
    found = json.loads(run_hidden(of, command, sent) or '{"problem": "no answer"}')
    if "problem" in found:
        raise Unanswered(found["problem"])
    return dict(found)


def known(value: T | None, what: str) -> T:
    """The value of a fact, or an error: unknown is not absent."""
    if value is None:
        raise refuse(f"{what} could not be read, so nothing was changed here; see the error above")
    return value


def settled(question: Question[T], what: str, due: Callable[[T], bool]) -> T:
    """What the present host has answered; when that is a reason to change it, what it answers now.

    :param what: is asked, for an error.
    :param due: whether something has to change.
    """
    seen = remembered(question)
    return known(read(question), what) if seen is None or due(seen) else seen


def showing_changes() -> bool:
    """Whether this pass tells the operator what changes: prepare, or with ``-y`` the run itself."""
    return not state.is_executing or not bool(state.should_check_for_changes())  # type: ignore[no-untyped-call]


def changing(what: str) -> None:
    """Called by an operation that is about to do *what* on the present host."""
    forget()
    if showing_changes():
        host.log(what)


def write_command(
    file: ManagedFile, convert: Callable[[str, str], Sequence[str]] | None = None
) -> StringCommand:
    """Writes a file so that it is never readable by anyone else and never half there.

    The content travels on the command's own stdin; the new file has its owner and mode before it
    takes the place of the old one. On a full disk, or when the connection ends before all has
    come, the old file stays as it was.

    A file of a service lies in a folder that the service can write to, so it is written with the
    service's rights: root would follow any link that is put in its way there.

    :param convert: command that makes the file of what has come, given both paths, for content that
        needs something which only the host knows.
    """
    temporary = f"{file.path}.strongbox-new"
    new, final = QuoteString(temporary), QuoteString(file.path)
    converted = f"{temporary}.converted"
    steps = (
        (
            "&& rm -f", QuoteString(converted),
            "&&", *map(QuoteString, convert(temporary, converted)),
            "&& mv -fT", QuoteString(converted), new,
        )
        if convert
        else ()
    )  # fmt: skip
    owner = QuoteString(f"{file.owner}:{file.group}")
    script = StringCommand(
        "umask 077 && rm -f", new, "&& { base64 -d >", new,
        '&& [ "$(stat -c %s', new, f')" = {len(file.content)} ]',
        *steps,
        *(("&& chown", owner, new) if file.owner == "root" else ()),
        "&& chmod", file.mode, new, "&& sync", new, "&& mv -fT", new, final,
        "|| { rm -f", new, QuoteString(converted), "; exit 1; }; }",
    )  # fmt: skip
    sent = base64.b64encode(file.content).decode()
    if file.owner == "root":
        return StringCommand(script, _stdin=sent)
    return StringCommand(
        "setpriv", QuoteString(f"--reuid={file.owner}"), QuoteString(f"--regid={file.group}"),
        "--clear-groups -- sh -c", QuoteString(script), _stdin=sent,
    )  # fmt: skip


def directory_command(directory: ManagedDirectory) -> StringCommand:
    """Makes a folder. Those above it are root's; any that is missing is made for all to pass."""
    return StringCommand(
        "umask 022 && mkdir -p", QuoteString(str(PurePosixPath(directory.path).parent)),
        "&& umask 077 && mkdir", QuoteString(directory.path), "&&", attributes_command(directory),
    )  # fmt: skip


def attributes_command(item: ManagedFile | ManagedDirectory) -> StringCommand:
    """Gives owner and mode to what lies in a folder of root's; see `write_command`."""
    path = QuoteString(item.path)
    return StringCommand(
        "chown -h", QuoteString(f"{item.owner}:{item.group}"), path,
        "&& chmod", f"0{item.mode}", path,
    )  # fmt: skip


def show_diff(path: str, old: list[str], new: list[str]) -> None:
    for line in difflib.unified_diff(old, new, f"{path} (now)", f"{path} (wanted)", lineterm=""):
        colour = {"+": "green", "-": "red", "@": "cyan"}.get(line[:1])
        logger.info(f"{host.print_prefix}{format_text(line, colour) if colour else line}")


def _describe(steps: list[Change]) -> None:
    for step in steps:
        host.log(f"{step.item.path}: {step.reason}")
    if not state.config.DIFF:
        return
    changed = {
        step.item: step.reason != "create"
        for step in steps
        if step.write and isinstance(step.item, ManagedFile)
    }
    readable = [file.path for file, present in changed.items() if present and not file.secret]
    there = question(texts, readable, blank=dict[str, list[str]]())
    old = known(ask(there, host.name), "the files that change") if readable else {}
    for file in changed:
        if file.secret:
            logger.info(f"{host.print_prefix}{file.path}: secret content differs (not shown)")
            continue
        new = mask(file.content).decode(errors="replace").splitlines()
        show_diff(file.path, old.get(file.path, []), new)


def paths_question(paths: Sequence[str]) -> Question[dict[str, PathState]]:
    nothing = dict.fromkeys(paths, PathState(Kind.ABSENT))
    return question(path_states, [*paths], blank=nothing)


def properties_question(file: str, names: Sequence[str]) -> Question[dict[str, str]]:
    """What a properties file says of these; nothing where there is none."""
    return question(properties, file, [*names], blank={})


def observed(paths: Sequence[str], now: bool = False, name: str = "") -> Mapping[str, PathState]:
    """What lies at these paths; asks the host only when they are not known with others.

    :param now: to decide on a change.
    :param name: of the host; the present one's when there is none.
    """
    if not now and (seen := _held_paths(paths, name)):
        return seen
    look = read if now else recall
    return known(look(paths_question(paths), name), ", ".join(paths[:3]))


def _held_paths(paths: Sequence[str], name: str = "") -> Mapping[str, PathState] | None:
    return next((seen for seen in held(path_states, name) if seen.keys() >= set(paths)), None)


def _settled_paths(
    paths: Sequence[str], due: Callable[[Mapping[str, PathState]], object]
) -> Mapping[str, PathState]:
    """As `settled`, of paths that may be known with others."""
    seen = _held_paths(paths)
    return observed(paths, now=True) if seen is None or due(seen) else seen


def _in_one(commands: Iterable[StringCommand]) -> Commands:
    """Those that follow one another and are sent nothing as one, which ends at the first that
    fails: each command costs a session of SSH, and sudo."""
    for is_sent, some in groupby(commands, lambda item: bool(item.connector_arguments)):
        while joined := [*islice(some, 1 if is_sent else _MOST_JOINED)]:
            yield joined[0] if is_sent else StringCommand(*joined, _separator=" && ")


@operation()
def managed_paths(
    wanted: Sequence[ManagedDirectory | ManagedFile], after: Sequence[str] = ()
) -> Commands:
    """
    Makes files and folders exactly as wanted: content, owner, group and mode.

    + wanted: folders before the files in them
    + after: commands that run when anything was changed, such as ``systemctl daemon-reload``
    """
    plan = partial(plan_paths, wanted)
    try:
        steps = plan(_settled_paths([item.path for item in wanted], plan))
    except PlanError as error:
        raise refuse(str(error)) from None
    if not steps:
        host.noop("files and folders are up to date")
        return
    forget()
    if showing_changes():
        _describe(steps)
    yield from _in_one(map(_change_command, steps))
    for command in after:
        yield StringCommand(command)


def _change_command(step: Change) -> StringCommand:
    item = step.item
    if isinstance(item, ManagedFile):
        rewrite = step.write or item.owner != "root"
        return write_command(item) if rewrite else attributes_command(item)
    return directory_command(item) if step.write else attributes_command(item)


def system(name: str = "") -> System:
    """What a host runs, as it has said when the run began. Where nobody was asked, as of recorded
    hosts, it counts as Debian.

    :param name: of the host; the present one's when there is none.
    :raises OperationError: when it is not served, naming all of the run that are not.
    """
    is_run = ctx_inventory.get() is not None  # type: ignore[no-untyped-call]
    if found := system_of(_said_by(inventory.get_host(name) if name and is_run else host)):
        return found
    others = {of.name: _said_by(of) for of in inventory if in_run(of.name)}
    raise OperationError("\n    ".join(unserved(others)))


def _said_by(of: Any) -> str:
    return getattr(getattr(of, "connector", None), "strongbox_system", "debian 12")


def base_question(packages: Sequence[str], accounts: Sequence[str]) -> Question[Missing]:
    """What `host_base` asks."""
    here = system()
    asked = {"packages": here.named(packages), "accounts": list(accounts), "manager": here.manager}
    return Question(HostBaseState, asked)


def refuse_unknown_packages(packages: Sequence[str], accounts: Sequence[str] = ()) -> None:
    """Called while the run is planned, with what `host_base` gets, as that asks the same."""
    missing, _ = known(recall(base_question(packages, accounts)), "installed packages")
    if not missing:
        return
    asked = {"packages": missing, "manager": system().manager}
    unknown, unfetched = known(
        read(Question(UnknownPackages, asked)), "the host's package repositories"
    )
    if unknown:
        reached = f" that the host can reach ({unfetched[0]})" if unfetched else ""
        raise refuse(
            f"no package repository{reached} has {' or '.join(unknown)}: see "
            "`strongbox help systems`"
        )


def install_command(packages: Sequence[str]) -> str:
    """:param packages: as a question after missing ones names them."""
    return system().manager.install(packages)


_ADD_ACCOUNT = (
    "useradd --system --user-group --no-create-home --home-dir /nonexistent "
    "--shell /usr/sbin/nologin"
)


@formerly("packages", "accounts", "paths")
@operation()
def host_base(packages: Sequence[str], accounts: Sequence[str]) -> Commands:
    """
    Installs missing packages and makes locked system accounts for the services.

    + packages: what they are for, or their names; of those with '|' between them, one is enough
    + accounts: user names, each with a group of the same name, no shell and no home
    """
    missing, absent = settled(base_question(packages, accounts), "installed packages", any)
    if not missing and not absent:
        host.noop("packages and accounts are present")
        return
    if missing:
        changing(f"install {' '.join(missing)}")
        yield StringCommand(install_command(missing))
    for account in absent:
        changing(f"create system account {account}")
    yield from _in_one(StringCommand(_ADD_ACCOUNT, account) for account in absent)


def lock_lost(of: Any) -> bool:
    """Whether the process that holds the host's lock for this run has ended."""
    lock = getattr(of.connector, "strongbox_lock", None)
    return lock is not None and (lock.closed or lock.exit_status_ready())


def stop_run(state: Any, host: Any, why: str) -> bool:
    """For FunctionCommand: says why and fails the operation on this host.

    pyinfra passes the first two only to functions whose arguments have these names.
    """
    host.log(why, logger.error)
    return False


def lock_holder(of: Any) -> str:
    """Number of the process on the host that lives as long as this run's connection, if any does.

    Without a terminal nothing else tells a command there that its run has ended.
    """
    return getattr(of.connector, "strongbox_holder", "")


@operation()
def barrier(label: str) -> Commands:
    """
    Keeps every host here until all have arrived, and stops all of them when one has failed.

    pyinfra otherwise interleaves the operations of different groups.

    + label: what has been reached, for the message
    """
    failed = sorted(item.name for item in state.failed_hosts)
    why = ""
    if lock_lost(host):
        why = (
            f"this run's lock on {host.name} is gone, so another run may be active: make sure that "
            "none is, then run again"
        )
    elif failed:
        why = f"{', '.join(failed)} failed"
    if state.is_executing and why:
        yield FunctionCommand(stop_run, (f"stopped before {label!r}: {why}",), {})
    else:
        host.noop(f"all hosts have reached {label!r}")


def once(key: str, compute: Callable[[], T]) -> T:
    """Computes a value that must be the same for every host of a run, once.

    Deploy code runs in one greenlet for each host; the first to come computes, the others wait.
    """
    shared: dict[str, Any] = state.__dict__.setdefault("_strongbox_shared", {})
    locks: dict[str, RLock] = state.__dict__.setdefault("_strongbox_locks", {})
    with locks.setdefault(key, RLock()):
        if key not in shared:
            shared[key] = compute()
    value: T = shared[key]
    return value


# Redirects too stay on https. A server that sends nothing for a minute is given up.
_CURL = "curl --proto =https --fail --silent --show-error --location --speed-time 60"
# Whoever sends the jars learns why this failed only when all that was sent has been read.
_UNPACK = """\
set -eu; umask 022; work=; trap 'cat >/dev/null; rm -rf "$work" {upload}' EXIT
mkdir -p {base}; rm -rf {base}/.incoming.*
work=$(mktemp -d {base}/.incoming.XXXXXX)
{fetch}
echo '{sha512}  '"$work/archive" | sha512sum --check --quiet - || {{ \
echo 'SHA-512 is not the expected one: nothing was installed' >&2; exit 1; }}
mkdir "$work/dist"
{unpack}
test -e "$work/dist/{holds}" || {{ echo 'the archive has no {holds} in it' >&2; exit 1; }}
(cd "$work/dist" && {renew})
chmod 755 "$work/dist"; sync -f "$work/dist"
mv -T "$work/dist" {target}"""


@operation()
def installed_archive(archive: Archive) -> Commands:
    """
    Unpacks a software archive into a folder named by its digest; a wrong digest installs nothing.

    + archive: local path or URL, and the SHA-512 expected of it
    """
    held = archive.held
    # The folder appears by one rename after the digest was checked, so being there is being whole.
    seen = _settled_paths([held], lambda seen: seen[held].kind is Kind.ABSENT)
    if seen[held].kind is not Kind.ABSENT:
        if showing_changes():
            _warn_of_old_zookeeper(archive)
        host.noop(f"{archive.directory} is installed")
        return
    if not archive.is_url:
        try:
            once(f"digest of {archive.source}", lambda: check_local(archive))
        except ArchiveError as error:
            raise refuse(str(error)) from None
    changing(f"install {archive.source} into {archive.directory}")
    # A random name, and root checks the digest of its own copy: nobody can swap it in between.
    upload = f"/tmp/strongbox-{secrets.token_hex(8)}"  # noqa: S108
    if archive.is_url:
        url = shlex.quote(archive.source)
        fetch = f'{_CURL} -o "$work/archive" {url}'
    else:
        yield FileUploadCommand(archive.source, upload)
        fetch = f'cp --no-preserve=all {upload} "$work/archive"; rm -f {upload}'
    script = _UNPACK.format(
        base=archive.base,
        upload=upload,
        fetch=fetch,
        sha512=archive.sha512,
        unpack=archive.unpack_command,
        renew=archive.renew_command,
        target=archive.directory,
        holds=archive.holds,
    )
    yield StringCommand(script, _stdin=archive.jars)
    if state.is_executing:
        _warn_of_old_zookeeper(archive)


def _warn_of_old_zookeeper(archive: Archive) -> None:
    """Of a URL only the hosts know what is in it."""
    jar = archive.old_jar
    if archive.is_url and observed([jar])[jar].kind is Kind.FILE:
        host.log(
            f"{jar} needs a restart to load new certificates, and trusts reverse DNS: download "
            f"{archive.source} to this machine and give its path, so that strongbox replaces the "
            f"jar with {ZOOKEEPER}",
            logger.warning,
        )
