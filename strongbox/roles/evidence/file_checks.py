"""Checks of the content, ownership, permissions and encryption of a host's files. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from strongbox.compliance.checks import Observed
from strongbox.engine.plan import Kind, ManagedDirectory, ManagedFile, PathState
from strongbox.roles.evidence.check_registry import Judge, Seen, check, read, several
from strongbox.roles.evidence.model import CouldNotLook, Expected, Judgement
from strongbox.system.archive import SOFTWARE

Managed = ManagedDirectory | ManagedFile


def _managed(declared: Expected, seen: Seen) -> Iterator[tuple[Managed, PathState]]:
    """Yield each declared path with its observed state, unless it is absent or of another file
    type.
    """
    for item in declared.managed:
        state = read(seen["paths"])[item.path]
        if state.kind is _kind(item):
            yield item, state


def _present(declared: Expected, seen: Seen, how: str = "") -> Observed:
    """Return the number of declared paths that exist, as evidence. `how` is appended to
    the text.
    """
    count = len([*_managed(declared, seen)])
    return Observed(count, f"{count} files and folders{how}")


def _kind(item: Managed) -> Kind:
    return Kind.FILE if isinstance(item, ManagedFile) else Kind.DIRECTORY


@check(
    "files.content", "Every file that strongbox writes exists and has the declared content",
    "PCI 11.5.2", "CM-6", "SI-7",
)  # fmt: skip
def content(declared: Expected, seen: Seen) -> Judgement:
    findings = []
    for item in declared.managed:
        state = read(seen["paths"])[item.path]
        if state.kind is Kind.ABSENT:
            findings.append(f"{item.path} is missing")
        elif state.kind is not _kind(item):
            findings.append(f"{item.path} is a {state.kind.value}")
        elif isinstance(item, ManagedFile) and state.sha256 != item.sha256:
            findings.append(f"{item.path} differs from the declared content")
    return Judgement(findings, _present(declared, seen, ", files compared by SHA-256"))


@check(
    "files.owner", "Every file and folder that strongbox creates has its declared owner and group",
    "PCI 7.2.5", "AC-3", "AC-6",
)  # fmt: skip
def owner(declared: Expected, seen: Seen) -> Judgement:
    findings = [
        f"{item.path} belongs to {state.owner}:{state.group}, not {item.owner}:{item.group}"
        for item, state in _managed(declared, seen)
        if (state.owner, state.group) != (item.owner, item.group)
    ]
    return Judgement(findings, _present(declared, seen))


@check(
    "files.mode", "Every file and folder that strongbox creates has its declared mode",
    "PCI 7.2.5", "AC-3", "AC-6",
)  # fmt: skip
def mode(declared: Expected, seen: Seen) -> Judgement:
    findings = [
        f"{item.path} has mode {state.mode}, not {item.mode}"
        for item, state in _managed(declared, seen)
        if state.mode != item.mode
    ]
    return Judgement(findings, _present(declared, seen))


def _odd(kind: str, words: str) -> Judge:
    """Return a check function that reports one kind of anomaly in the service's folders.

    :param kind: the anomaly as `probes/look.py` names it, such as ``link`` or ``setid``.
    :param words: the text of the finding.
    """

    def check_anomaly(declared: Expected, seen: Seen) -> Judgement:
        findings, count = [], 0
        trees = {tree: item for tree, item in seen["below"].items() if tree != SOFTWARE}
        for scan in trees.values():
            count += read(scan)["count"]
            anomalies = scan["odd"].get(kind)
            if anomalies:
                findings.append(f"{words}: {several(anomalies['paths'], anomalies['count'])}")
        searched = tuple(f"{tree}/" for tree in trees)
        missing = [
            f"{root}: not found" for root in declared.roots if not f"{root}/".startswith(searched)
        ]
        where = f"{count} files and folders below {', '.join(trees)}"
        return Judgement(findings, Observed(count, where), missing)

    return check_anomaly


private = check(
    "files.private", "Other users of the host have no access to the service's files",
    "PCI 10.3.1", "164.312(a)(1)", "AC-3", "AU-9",
)(_odd("open", "accessible to other users"))  # fmt: skip
foreign = check(
    "files.foreign",
    "The service alone owns its writable folders; it or root owns its other files",
    "PCI 10.3.2", "AC-3", "AU-9",
)(_odd("foreign", "owned by another user or group"))  # fmt: skip
links = check("files.links", "The service's folders contain no symbolic links", "AC-3", "SC-28")(
    _odd("link", "symbolic links")
)
special = check(
    "files.special", "The service's folders contain no devices, pipes or sockets", "AC-3"
)(_odd("special", "special files"))
setid = check("files.setid", "No setuid, setgid or sticky bit in the service's folders", "AC-6")(
    _odd("setid", "setuid, setgid or sticky bit set")
)
dumps = check(
    "files.dumps", "The service's folders contain no heap dump (*.hprof)", "SC-4", "SI-11"
)(_odd("dump", "heap dump, which holds keys and messages in plaintext until it is removed"))


@check(
    "files.acl", "No POSIX ACL grants access beyond a file's owner and mode",
    "PCI 7.2.5", "164.312(a)(1)", "AC-3",
)  # fmt: skip
def acl(declared: Expected, seen: Seen) -> Judgement:
    managed = [item.path for item, state in _managed(declared, seen) if state.acl]
    tree_result = _odd("acl", "has a POSIX ACL")(declared, seen)
    managed_findings = [f"has a POSIX ACL: {several(managed)}"] if managed else []
    return Judgement([*tree_result.wrong, *managed_findings], tree_result.seen, tree_result.unclear)


@check(
    "files.software",
    "The software that strongbox installed is unchanged, and only root can modify it",
    "PCI 11.5.2", "AC-3", "SI-7",
)  # fmt: skip
def software(declared: Expected, seen: Seen) -> Judgement:
    if SOFTWARE not in seen["below"]:
        raise CouldNotLook(
            f"{SOFTWARE}: not found: run deploys/site.py, which installs the software"
        )
    anomalies = read(seen["below"][SOFTWARE])["odd"]
    findings = [
        f"{description}: {several(anomalies[kind]['paths'], anomalies[kind]['count'])}"
        for kind, description in (
            ("open", "writable by other users"),
            ("foreign", "owned by another user or group"),
            ("acl", "has a POSIX ACL"),
        )
        if kind in anomalies
    ]
    installations = {folder: read(state) for folder, state in read(seen["installed"]).items()}
    findings += [
        f"changed since installation: {several(state['changed'])}"
        for state in installations.values()
        if state["changed"]
    ]
    unrecorded = [folder for folder, state in installations.items() if not state["recorded"]]
    if unrecorded and not findings:
        raise CouldNotLook(f"{several(unrecorded)}: no software manifest yet: run deploys/site.py")
    return Judgement(
        findings, Observed(len(installations), f"every file of {several(list(installations))}")
    )


@check(
    "volumes.encrypted",
    "Every folder that the service writes to is on its declared encrypted volume",
    "PCI 3.5.1.3", "PCI 8.3.2", "164.312(a)(2)(iv)", "SC-28", "SC-28(1)",
    where=lambda declared: declared.guard,
)  # fmt: skip
def encrypted(declared: Expected, seen: Seen) -> Judgement:
    guard_result = read(seen["guard"])
    message = guard_result["said"].removeprefix("strongbox guard: ")
    findings = (
        [message or f"the start guard exited with {guard_result['status']}"]
        if guard_result["status"]
        else []
    )
    return Judgement(findings, f"the devices below {', '.join(declared.folders)}")
