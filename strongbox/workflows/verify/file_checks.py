"""Checks of the content, ownership, permissions and encryption of a host's files. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from strongbox.compliance.check_types import (
    CheckResult,
    InspectionError,
    PassEvidence,
    define_check,
)
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile, PathKind, PathState
from strongbox.services.restart_order import ONE_AT_A_TIME
from strongbox.system.archive_spec import SOFTWARE, checksum_list_path
from strongbox.workflows.verify.check_definition import (
    CheckFunction,
    join_truncated,
    require_readable,
)
from strongbox.workflows.verify.host.host_state import (
    HostState,
    Unreadable,
)
from strongbox.workflows.verify.model import ExpectedHost

Managed = ManagedDirectory | ManagedFile


def _existing_managed_paths(
    declared: ExpectedHost, seen: HostState
) -> Iterator[tuple[Managed, PathState]]:
    """Yield each declared path with its observed state, unless it is absent or of another file
    type.
    """
    for item in declared.managed:
        state = require_readable(seen.paths)[item.path]
        if state.kind is _expected_file_type(item):
            yield item, state


def _count_managed_paths(declared: ExpectedHost, seen: HostState, how: str = "") -> PassEvidence:
    """Return a passed check's evidence text, "N files and folders", for the managed paths that
    exist. *how* is appended to it.
    """
    count = len([*_existing_managed_paths(declared, seen)])
    return PassEvidence(count, f"{count} files and folders{how}")


def _expected_file_type(item: Managed) -> PathKind:
    return PathKind.FILE if isinstance(item, ManagedFile) else PathKind.DIRECTORY


@define_check(
    "files.content", "Every file that strongbox writes exists and has the declared content",
    "PCI 11.5.2", "CM-6", "SI-7",
)  # fmt: skip
def check_file_content(declared: ExpectedHost, seen: HostState) -> CheckResult:
    findings = []
    for item in declared.managed:
        state = require_readable(seen.paths)[item.path]
        if state.kind is PathKind.ABSENT:
            findings.append(f"{item.path} is missing")
        elif state.kind is not _expected_file_type(item):
            findings.append(f"{item.path} is a {state.kind.value}")
        elif isinstance(item, ManagedFile) and state.sha256 != item.sha256:
            findings.append(f"{item.path} differs from the declared content")
    return CheckResult(
        findings, _count_managed_paths(declared, seen, ", files compared by SHA-256")
    )


@define_check(
    "files.owner", "Every file and folder that strongbox creates has its declared owner and group",
    "PCI 7.2.5", "AC-3", "AC-6",
)  # fmt: skip
def check_file_ownership(declared: ExpectedHost, seen: HostState) -> CheckResult:
    findings = [
        f"{item.path} belongs to {state.owner}:{state.group}, not {item.owner}:{item.group}"
        for item, state in _existing_managed_paths(declared, seen)
        if (state.owner, state.group) != (item.owner, item.group)
    ]
    return CheckResult(findings, _count_managed_paths(declared, seen))


@define_check(
    "files.mode", "Every file and folder that strongbox creates has its declared mode",
    "PCI 7.2.5", "AC-3", "AC-6",
)  # fmt: skip
def check_file_modes(declared: ExpectedHost, seen: HostState) -> CheckResult:
    findings = [
        f"{item.path} has mode {state.mode}, not {item.mode}"
        for item, state in _existing_managed_paths(declared, seen)
        if state.mode != item.mode
    ]
    return CheckResult(findings, _count_managed_paths(declared, seen))


def _make_file_anomaly_check(kind: str, words: str) -> CheckFunction:
    """Return a check function that reports one kind of anomaly in the service's folders.

    :param kind: the anomaly as `host/collect_state.py` names it, such as ``link`` or ``setid``.
    :param words: the text of the finding.
    """

    def check_anomaly(declared: ExpectedHost, seen: HostState) -> CheckResult:
        findings, count = [], 0
        below = require_readable(seen.below)
        trees = {tree: require_readable(below[tree]) for tree in below if tree != SOFTWARE}
        for scan in trees.values():
            count += scan.count
            anomalies = scan.anomalies.get(kind)
            if anomalies:
                findings.append(f"{words}: {join_truncated(anomalies.paths, anomalies.count)}")
        searched = tuple(f"{tree}/" for tree in trees)
        missing = [
            f"{root}: not found" for root in declared.roots if not f"{root}/".startswith(searched)
        ]
        where = f"{count} files and folders below {', '.join(trees)}"
        return CheckResult(findings, PassEvidence(count, where), missing)

    return check_anomaly


check_files_private = define_check(
    "files.private", "Other users of the host have no access to the service's files",
    "PCI 10.3.1", "164.312(a)(1)", "AC-3", "AU-9",
)(_make_file_anomaly_check("open", "accessible to other users"))  # fmt: skip
check_foreign_owners = define_check(
    "files.foreign",
    "The service alone owns its writable folders; it or root owns its other files",
    "PCI 10.3.2", "AC-3", "AU-9",
)(_make_file_anomaly_check("foreign", "owned by another user or group"))  # fmt: skip
check_symlinks = define_check(
    "files.links", "The service's folders contain no symbolic links", "AC-3", "SC-28"
)(_make_file_anomaly_check("link", "symbolic links"))
check_special_files = define_check(
    "files.special", "The service's folders contain no devices, pipes or sockets", "AC-3"
)(_make_file_anomaly_check("special", "special files"))
check_setid_bits = define_check(
    "files.setid", "No setuid, setgid or sticky bit in the service's folders", "AC-6"
)(_make_file_anomaly_check("setid", "setuid, setgid or sticky bit set"))
check_heap_dump_files = define_check(
    "files.dumps", "The service's folders contain no heap dump (*.hprof)", "SC-4", "SI-11"
)(
    _make_file_anomaly_check(
        "dump", "heap dump, which holds keys and messages in plaintext until it is removed"
    )
)


@define_check(
    "files.acl", "No POSIX ACL grants access beyond a file's owner and mode",
    "PCI 7.2.5", "164.312(a)(1)", "AC-3",
)  # fmt: skip
def check_posix_acls(declared: ExpectedHost, seen: HostState) -> CheckResult:
    managed = [item.path for item, state in _existing_managed_paths(declared, seen) if state.acl]
    tree_result = _make_file_anomaly_check("acl", "has a POSIX ACL")(declared, seen)
    managed_findings = [f"has a POSIX ACL: {join_truncated(managed)}"] if managed else []
    return CheckResult(
        [*tree_result.findings, *managed_findings], tree_result.evidence, tree_result.unknown
    )


@define_check(
    "files.software",
    "The software that strongbox installed is unchanged, and only root can modify it",
    "PCI 11.5.2", "AC-3", "SI-7",
)  # fmt: skip
def check_software_integrity(declared: ExpectedHost, seen: HostState) -> CheckResult:
    below = require_readable(seen.below)
    if SOFTWARE not in below:
        raise InspectionError(
            f"{SOFTWARE}: not found: run `strongbox run site`, which installs the software"
        )
    anomalies = require_readable(below[SOFTWARE]).anomalies
    findings = [
        f"{description}: {join_truncated(anomalies[kind].paths, anomalies[kind].count)}"
        for kind, description in (
            ("open", "writable by other users"),
            ("foreign", "owned by another user or group"),
            ("acl", "has a POSIX ACL"),
        )
        if kind in anomalies
    ]
    installations = {
        folder: require_readable(state)
        for folder, state in require_readable(seen.installed).items()
    }
    findings += [
        f"changed since installation: {join_truncated(state.changed)}: investigate, move away "
        f"{folder} and {checksum_list_path(folder)}, run `strongbox run site`, and restart the "
        f"service, {ONE_AT_A_TIME}"
        for folder, state in installations.items()
        if state.changed
    ]
    unrecorded = [folder for folder, state in installations.items() if not state.recorded]
    if unrecorded and not findings:
        raise InspectionError(
            f"{join_truncated(unrecorded)}: no software manifest yet: run `strongbox run site`"
        )
    return CheckResult(
        findings,
        PassEvidence(len(installations), f"every file of {join_truncated(list(installations))}"),
    )


@define_check(
    "volumes.encrypted",
    "The service's folders, and the files that its process has open in them, are on the declared "
    "encrypted volumes",
    "PCI 3.5.1.3", "PCI 8.3.2", "164.312(a)(2)(iv)", "SC-28", "SC-28(1)",
    where=lambda declared: declared.guard,
)  # fmt: skip
def check_folders_encrypted(declared: ExpectedHost, seen: HostState) -> CheckResult:
    guard_result = require_readable(seen.guard)
    message = guard_result.message.removeprefix("strongbox guard: ")
    findings = (
        [message or f"the start guard exited with {guard_result.status}"]
        if guard_result.status
        else []
    )
    evidence = f"the devices below {', '.join(declared.folders)}"
    if isinstance(seen.process, Unreadable):
        return CheckResult(findings, evidence, [seen.process.error])
    if seen.process is None:
        return CheckResult(findings, evidence)
    if paths := seen.process.on_other_devices:
        findings.append(
            f"the process uses another file system for {join_truncated(paths)}, which may be "
            f"unencrypted: look for the mount with systemctl cat {declared.unit} and sudo findmnt "
            f"--task $(systemctl show -P MainPID {declared.unit})"
        )
    return CheckResult(findings, f"{evidence}, and of the process's mounts and open files")
