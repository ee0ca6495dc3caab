"""Checks of a host's systemd service, its account and process, and open ports. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from strongbox.compliance.check_types import (
    CheckResult,
    InspectionError,
    PassEvidence,
    define_check,
)
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.services import cve_advisories
from strongbox.workflows.verify import open_cves
from strongbox.workflows.verify.broker_checks import parse_live_broker_config
from strongbox.workflows.verify.check_definition import join_truncated, require_readable
from strongbox.workflows.verify.host.host_state import (
    HostState,
    ProcessState,
    UnitProperties,
)
from strongbox.workflows.verify.model import ExpectedHost

# The key under which a process records, at startup, that it passed the log redaction test.
_REDACTION = "redaction"


def _missing_zookeeper_jar_error(declared: ExpectedHost) -> InspectionError:
    return InspectionError(
        f"{declared.software}/libs: no ZooKeeper jar found, so the ZooKeeper version is unknown: "
        "check that the declared Kafka archive includes ZooKeeper, and run `strongbox run site`"
    )


def _get_running_process_or_raise(declared: ExpectedHost, seen: HostState) -> ProcessState:
    """Return the observed state of the service's process, or raise `InspectionError` if
    none runs.
    """
    if seen.process is None:
        raise InspectionError(
            f"the service is not running: see `journalctl -u {declared.unit}`, and start it with "
            "`strongbox run site`"
        )
    return require_readable(seen.process)


@define_check("service.runs", "The service is running and enabled at boot", "CM-6")
def check_service_running(declared: ExpectedHost, seen: HostState) -> CheckResult:
    unit = require_readable(seen.unit)
    findings = []
    if unit.ActiveState != "active":
        findings.append(f"{declared.unit} is {unit.ActiveState}")
    if unit.UnitFileState != "enabled":
        findings.append(f"{declared.unit} is {unit.UnitFileState or 'missing'}, not enabled")
    return CheckResult(findings, f"process {unit.MainPID}")


@define_check(
    "service.unit", "systemd uses the units that strongbox wrote, without overrides",
    "PCI 11.5.2", "CM-6", "SI-7",
)  # fmt: skip
def check_systemd_unit(declared: ExpectedHost, seen: HostState) -> CheckResult:
    unit = require_readable(seen.unit)
    expected_path = f"/etc/systemd/system/{declared.unit}.service"
    findings, unknown = _list_unit_deviations(declared, unit, expected_path), []
    for name, path in declared.other_units.items():
        try:
            other = require_readable(require_readable(seen.other_units).get(name))
        except InspectionError as error:  # must not hide the other findings
            unknown.append(f"{name}: {error}")
            continue
        findings += (f"{name}: {line}" for line in _list_unit_deviations(declared, other, path))
    return CheckResult(findings, ", ".join([expected_path, *declared.other_units]), unknown)


def _list_unit_deviations(declared: ExpectedHost, unit: UnitProperties, path: str) -> list[str]:
    findings = []
    if unit.FragmentPath != path:
        findings.append(f"the unit is {unit.FragmentPath or 'missing'}, not {path}")
    managed = {item.path for item in declared.managed}
    if overrides := [item for item in unit.DropInPaths.split() if item not in managed]:
        findings.append(f"the unit is overridden by {' '.join(overrides)}")
    if unit.NeedDaemonReload == "yes":
        findings.append("the unit file was changed, and systemctl daemon-reload was not run")
    return findings


@define_check(
    "service.faults",
    "Kafka and ZooKeeper, without their libraries, have no unmitigated CVE on strongbox's list",
    "PCI 6.3.3", "SI-2",
)  # fmt: skip
def check_known_cves(declared: ExpectedHost, seen: HostState) -> CheckResult:
    arguments, versions = (
        _get_running_process_or_raise(declared, seen).arguments,
        require_readable(seen.versions).by_software(),
    )
    in_use, exemptions = {}, []
    if declared.unit != "zookeeper":
        software = "connect" if declared.unit == "kafka-connect" else "kafka"
        in_use[software] = versions.get("kafka", cve_advisories.VENDORS)
        if "kafka" not in versions:
            exemptions = ["kafka_archive is not an Apache release, so its CVEs are not known"]
    if "zookeeper" in declared.identities:
        if "zookeeper" not in versions:
            raise _missing_zookeeper_jar_error(declared)
        in_use["zookeeper"] = versions["zookeeper"]
    found = [
        cve for item in in_use.items() for cve in cve_advisories.find_open_cves(*item, arguments)
    ]
    found += cve_advisories.find_open_cves(
        "java",
        versions.get("java") or "of unknown version",
        [_effective_jvm_flag(arguments, "UseBASE64Intrinsics")],
    )
    unknown = [
        line
        for item in in_use.items()
        for line in cve_advisories.list_unknown_release_problems(*item)
    ]
    if declared.broker:
        try:
            config = parse_live_broker_config(declared, seen)
            overrides: Mapping[str, Any] = dict(require_readable(seen.topic_overrides))
            found += open_cves.find_unsafe_record_limits(arguments, config, overrides)
        except InspectionError as error:  # must not hide the other findings
            unknown.append(str(error))
    findings, accepted = open_cves.split_off_accepted_cves(found, declared.accepted, today_utc())
    running = ", ".join(map(" ".join, in_use.items()))
    running += (
        f" (Kafka's version is unknown, and assumed to be {cve_advisories.VENDORS})"
        if exemptions
        else ""
    )
    evidence = PassEvidence(len(in_use), f"{running}; list of {cve_advisories.DATE}")
    return CheckResult(findings, evidence, unknown, [*exemptions, *accepted])


_NO_SCANNER = "evidence_scanner is not set"


@define_check(
    "service.libraries",
    "The scanner in evidence_scanner finds no other vulnerability in the installed jars",
    "PCI 6.3.3", "SI-2",
    disabled_by=lambda declared: "" if declared.scanner else _NO_SCANNER,
)  # fmt: skip
def check_library_cves(declared: ExpectedHost, seen: HostState) -> CheckResult:
    if declared.scanner is None:
        return CheckResult([], "", exemptions=[_NO_SCANNER])
    scan = declared.scanner.scan(require_readable(seen.jars))
    # `service.faults` judges these, as it knows their mitigations.
    listed = {name for advisory in cve_advisories.ADVISORIES for name in advisory.ids}
    findings, accepted = open_cves.split_off_accepted_cves(
        [cve for cve in scan.found if listed.isdisjoint(cve.ids)],
        declared.accepted,
        today_utc(),
    )
    summary = f"{scan.identified} libraries"
    if scan.unidentified:
        summary += (
            f"; without a package URL, so perhaps skipped: {join_truncated(scan.unidentified)}"
        )
    unknown = [scan.error] if scan.error else []
    return CheckResult(findings, PassEvidence(scan.identified, summary), unknown, accepted)


@define_check(
    "files.zookeeper",
    "The installed ZooKeeper reloads certificates without a restart and does not trust reverse DNS",
    "PCI 6.3.3", "SI-2", where=lambda declared: "zookeeper" in declared.identities,
)  # fmt: skip
def check_zookeeper_version(declared: ExpectedHost, seen: HostState) -> CheckResult:
    version = require_readable(seen.versions).zookeeper
    if not version:
        raise _missing_zookeeper_jar_error(declared)
    is_old = re.match(r"3\.([0-7]|8\.[0-5]|9\.[0-4])(\.|$)", version)
    remedy = "use an archive that is stored on the operator's machine, and run `strongbox run site`"
    findings = [f"ZooKeeper {version} is too old: {remedy}"] if is_old else []
    return CheckResult(findings, f"ZooKeeper {version}")


@define_check(
    "service.current",
    "The process was started with the declared configuration, and not an earlier one",
    "CM-6",
)
def check_running_config_is_current(declared: ExpectedHost, seen: HostState) -> CheckResult:
    _get_running_process_or_raise(declared, seen)
    recorded = dict(require_readable(seen.started_with))
    findings = [
        f"the process was started with a different {name} and needs a restart: run `strongbox run "
        "site`"
        for name, digest in declared.started_with.items()
        if name != _REDACTION and recorded.get(name) != digest
    ]
    count = len(recorded.keys() & declared.started_with.keys() - {_REDACTION})
    evidence = "digest of unit and configuration, as recorded at startup"
    return CheckResult(findings, PassEvidence(count, evidence))


@define_check(
    "service.stores",
    "Kafka and Connect report that they use the keystores and truststores on disk",
    "PCI 4.2.1", "SC-12", "SC-17", where=lambda declared: declared.stores,
)  # fmt: skip
def check_keystores_loaded(declared: ExpectedHost, seen: HostState) -> CheckResult:
    _get_running_process_or_raise(declared, seen)
    findings = [
        f"the stores on disk are not in use: {reason}"
        for reason in require_readable(seen.unused_stores)
    ]
    return CheckResult(findings, "the stores that the process reports as loaded")


@define_check(
    "service.account", "The process runs as its own user, has no capabilities and cannot gain any",
    "PCI 7.2.5", "AC-6", "SC-39",
)  # fmt: skip
def check_process_privileges(declared: ExpectedHost, seen: HostState) -> CheckResult:
    process = _get_running_process_or_raise(declared, seen)
    status = process.status
    findings = []
    if process.user != declared.user:
        findings.append(f"the process runs as {process.user}, not {declared.user}")
    if process.groups:
        findings.append(f"the process has supplementary groups: {join_truncated(process.groups)}")
    if int(status.CapEff, 16) or int(status.CapBnd, 16):
        findings.append(
            f"the process has or can gain capabilities: effective {status.CapEff}, bounding "
            f"set {status.CapBnd}"
        )
    if status.NoNewPrivs != "1":
        findings.append("the process can gain privileges through setuid programs (NoNewPrivs is 0)")
    return CheckResult(findings, f"user {process.user}, capabilities {status.CapBnd}")


@define_check(
    "service.group",
    "No other account is a member of the service's group, and its account is in no other group",
    "PCI 7.2.5", "AC-3", "AC-6",
)  # fmt: skip
def check_group_membership(declared: ExpectedHost, seen: HostState) -> CheckResult:
    memberships = require_readable(seen.account)
    findings = [f"{name} is in the group of {declared.user}" for name in memberships.members]
    findings += [f"{declared.user} is in the group {name}" for name in memberships.groups]
    return CheckResult(findings, f"accounts and groups of the host, for {declared.user}")


@define_check(
    "service.sandbox",
    "The process has a read-only root file system, a private /tmp and umask 0077",
    "AC-6", "SC-4", "SC-39",
)  # fmt: skip
def check_process_sandbox(declared: ExpectedHost, seen: HostState) -> CheckResult:
    process = _get_running_process_or_raise(declared, seen)
    findings = []
    if not process.root_read_only:
        findings.append("the process can write to the root file system (ProtectSystem)")
    if not process.private_tmp:
        findings.append("the process shares /tmp with other processes (PrivateTmp)")
    if process.status.Umask != "0077":
        findings.append(f"the process's umask is {process.status.Umask}, not 0077")
    return CheckResult(findings, "mounts and umask of the running process")


@define_check(
    "service.writes", "The process has no file open for writing outside its folders",
    "164.312(a)(2)(iv)", "SC-28",
)  # fmt: skip
def check_write_locations(declared: ExpectedHost, seen: HostState) -> CheckResult:
    paths = _get_running_process_or_raise(declared, seen).written
    findings = [f"the process writes to {join_truncated(paths)}"] if paths else []
    return CheckResult(findings, "open files of the running process")


@define_check(
    "service.options", "The process has exactly the declared arguments",
    "CM-6", "SI-7",
)  # fmt: skip
def check_process_arguments(declared: ExpectedHost, seen: HostState) -> CheckResult:
    actual, expected = (
        _get_running_process_or_raise(declared, seen).arguments,
        list(declared.command),
    )
    undeclared = [
        _jvm_option_name(item) or "an argument that is not an option"
        for item in actual
        if item not in expected
    ]
    missing = [item for item in expected if item not in actual]
    findings = [f"undeclared arguments: {join_truncated(undeclared)}"] if undeclared else []
    findings += [f"missing arguments: {join_truncated(missing)}"] if missing else []
    if actual != expected and not findings:
        findings = ["the arguments are in a different order, or some are repeated"]
    return CheckResult(
        findings, PassEvidence(len(actual), f"{len(actual)} arguments of the running process")
    )


def _jvm_option_name(argument: str) -> str:
    """Return the name of a JVM option without its value, which may be a secret."""
    return re.split(r"[=:\s]", argument.removeprefix("-XX:"), maxsplit=1)[0][:60]


def _effective_jvm_flag(arguments: Sequence[str], name: str) -> str:
    """Return the last argument that sets a ``-XX`` flag, as the JVM uses that one; empty
    if none.
    """
    matches = [item for item in arguments if re.fullmatch(rf"-XX:[+-]?{name}(=.*)?", item)]
    return matches[-1] if matches else ""


def _list_missing_jvm_flags(arguments: Sequence[str], flags: Sequence[str]) -> list[str]:
    """Return a finding for each of the required ``-XX`` flags that is absent or overridden."""
    return [
        f"{flag} is not in effect"
        for flag in flags
        if _effective_jvm_flag(arguments, re.sub(r"^-XX:[+-]", "", flag)) != flag
    ]


_DUMPS = (
    "-XX:-HeapDumpOnOutOfMemoryError",
    "-XX:+ExitOnOutOfMemoryError",
    "-XX:-CreateCoredumpOnCrash",
)
_ATTACH = ("-XX:+DisableAttachMechanism", "-XX:-UsePerfData")
_JVM_ACCESS_OPTIONS = re.compile(
    r"-Dcom\.sun\.management\.jmxremote.*|-agentlib:.*|-agentpath:.*|-javaagent:.*|-Xrun.*|-Xdebug"
    r"|-XX:\+StartAttachListener|-XX:(StartFlightRecording|FlightRecorderOptions).*"
)


@define_check(
    "service.dumps",
    "The process writes no heap dump or core dump when it runs out of memory or crashes",
    "PCI 2.2.6", "SC-4", "SI-11",
)  # fmt: skip
def check_dumps_disabled(declared: ExpectedHost, seen: HostState) -> CheckResult:
    process = _get_running_process_or_raise(declared, seen)
    arguments = process.arguments
    findings = _list_missing_jvm_flags(arguments, _DUMPS)
    if process.core != ["0", "0"]:
        findings.append(f"the process can write a core dump (limits {' '.join(process.core)})")
    error_file = _effective_jvm_flag(arguments, "ErrorFile").partition("=")[2]
    if not error_file.startswith(tuple(f"{folder}/" for folder in declared.roots)):
        findings.append(
            "JVM crash reports are written outside the service's folders (-XX:ErrorFile)"
        )
    return CheckResult(findings, f"{' '.join(_DUMPS)}, core limit {process.core[0]}")


@define_check(
    "service.attach",
    "The JVM allows no attach, debugger, agent, flight recording or remote JMX",
    "PCI 2.2.4", "PCI 2.2.6", "CM-7", "SC-39",
)  # fmt: skip
def check_jvm_attach_disabled(declared: ExpectedHost, seen: HostState) -> CheckResult:
    arguments = _get_running_process_or_raise(declared, seen).arguments
    findings = _list_missing_jvm_flags(arguments, _ATTACH)
    findings += [
        f"{_jvm_option_name(item)} gives access to the JVM"
        for item in arguments
        if _JVM_ACCESS_OPTIONS.fullmatch(item)
    ]
    return CheckResult(findings, " ".join(_ATTACH))


# Variables through which the JVM or the dynamic linker takes further options or code.
_INJECTING_VARIABLES = re.compile(
    r"JAVA_TOOL_OPTIONS|JDK_JAVA_OPTIONS|_JAVA_OPTIONS|CLASSPATH|LD_.*"
)
# The shell's PWD and OLDPWD and systemd's CREDENTIALS_DIRECTORY hold paths, not secrets.
_SECRET = re.compile(
    r"(?i)(?!(OLDPWD|PWD|CREDENTIALS_DIRECTORY)$)"
    r".*(pass|pwd|secret|token|credential|private|key$).*"
)


@define_check(
    "service.environment",
    "No environment variable of the process adds JVM options or code, or is named like a secret",
    "PCI 2.2.6", "CM-7",
)  # fmt: skip
def check_process_environment(declared: ExpectedHost, seen: HostState) -> CheckResult:
    names = _get_running_process_or_raise(declared, seen).environment
    findings = [
        f"{name} is set"
        for name in names
        if _INJECTING_VARIABLES.fullmatch(name) or _SECRET.fullmatch(name)
    ]
    return CheckResult(findings, PassEvidence(len(names), f"{len(names)} environment variables"))


def _is_loopback(address: str) -> bool:
    return address.startswith(("127.", "::ffff:127.")) or address == "::1"


@define_check(
    "host.ports", "Only declared ports, SSH and DHCP are open to the network",
    "PCI 1.2.5", "PCI 2.2.4", "CM-7",
)  # fmt: skip
def check_open_ports(declared: ExpectedHost, seen: HostState) -> CheckResult:
    expected = {f"tcp/{item.port}" for item in declared.listeners} | declared.ports
    sockets, users = require_readable(seen.sockets), {item.user for item in declared.services}
    findings = {
        f"{item.protocol}/{item.port} is open (user {item.user}): stop the process that "
        "listens, or declare the port in evidence_open_ports"
        for item in sockets
        if f"{item.protocol}/{item.port}" not in expected
        # Other users' loopback sockets are not open to the network.
        and (not _is_loopback(item.address) or item.user in users)
    }
    allowed = ", ".join(sorted(expected, key=lambda text: (text[:4], int(text[4:]))))
    evidence = PassEvidence(len(sockets), f"{len(sockets)} sockets; allowed ports: {allowed}")
    return CheckResult(sorted(findings), evidence)


@define_check(
    "logs.redacted", "The process redacts secrets in its log, as tested at startup",
    "PCI 8.3.2", "SI-11", where=lambda declared: _REDACTION in declared.started_with,
)  # fmt: skip
def check_log_redaction(declared: ExpectedHost, seen: HostState) -> CheckResult:
    _get_running_process_or_raise(declared, seen)
    expected, recorded = (
        declared.started_with[_REDACTION],
        dict(require_readable(seen.started_with)),
    )
    findings = (
        []
        if recorded.get(_REDACTION) == expected
        else ["the process does not redact its log, or uses other rules"]
    )
    return CheckResult(findings, f"rules {expected[:16]}")
