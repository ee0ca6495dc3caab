"""What is judged of the service, its account, its process and open ports. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from strongbox.roles.common import faults
from strongbox.roles.common.claims import Observed
from strongbox.roles.evidence.checking import Seen, check, read, several
from strongbox.roles.evidence.model import CouldNotLook, Expected, Judgement

# Recorded by a process that has just shown that it masks what the rules name.
_REDACTION = "redaction"


def _no_zookeeper_jar(declared: Expected) -> CouldNotLook:
    return CouldNotLook(
        f"{declared.software}/libs: no ZooKeeper jar found, so the ZooKeeper version is unknown: "
        "check that the declared Kafka archive includes ZooKeeper, and run deploys/site.py"
    )


def _process(declared: Expected, seen: Seen) -> Mapping[str, Any]:
    found = read(seen["process"])
    if not found:
        raise CouldNotLook(
            f"the service is not running: see `journalctl -u {declared.unit}`, and start it with "
            "deploys/site.py"
        )
    return dict(found)


@check("service.runs", "The service is running and enabled at boot", "CM-6")
def runs(declared: Expected, seen: Seen) -> Judgement:
    unit = read(seen["unit"])
    wrong = []
    if unit["ActiveState"] != "active":
        wrong.append(f"{declared.unit} is {unit['ActiveState']}")
    if unit["UnitFileState"] != "enabled":
        wrong.append(f"{declared.unit} is {unit['UnitFileState'] or 'missing'}, not enabled")
    return Judgement(wrong, f"process {unit['MainPID']}")


@check(
    "service.unit", "systemd uses the unit that strongbox wrote, without overrides",
    "PCI 11.5.2", "CM-6", "SI-7",
)  # fmt: skip
def unit(declared: Expected, seen: Seen) -> Judgement:
    unit = read(seen["unit"])
    wanted = f"/etc/systemd/system/{declared.unit}.service"
    wrong = []
    if unit["FragmentPath"] != wanted:
        wrong.append(f"the unit is {unit['FragmentPath'] or 'missing'}, not {wanted}")
    if unit["DropInPaths"]:
        wrong.append(f"the unit is overridden by {unit['DropInPaths']}")
    if unit["NeedDaemonReload"] == "yes":
        wrong.append("the unit file was changed, and systemctl daemon-reload was not run")
    return Judgement(wrong, wanted)


@check(
    "service.faults",
    "Kafka and ZooKeeper, without their libraries, have no unmitigated CVE on strongbox's list",
    "PCI 6.3.3", "SI-2",
)  # fmt: skip
def known_faults(declared: Expected, seen: Seen) -> Judgement:
    arguments, versions = _process(declared, seen)["arguments"], read(seen["versions"])
    found, off = {}, []
    if declared.unit != "zookeeper":
        software = "connect" if declared.unit == "kafka-connect" else "kafka"
        found[software] = versions.get("kafka", faults.VENDORS)
        if "kafka" not in versions:
            off = ["kafka_archive is not an Apache release, so its CVEs are not known"]
    if "zookeeper" in declared.identities:
        if "zookeeper" not in versions:
            raise _no_zookeeper_jar(declared)
        found["zookeeper"] = versions["zookeeper"]
    wrong = [line for item in found.items() for line in faults.opened(*item, arguments)]
    running = ", ".join(map(" ".join, found.items()))
    running += f" (Kafka's version is unknown, and assumed to be {faults.VENDORS})" if off else ""
    return Judgement(wrong, Observed(len(found), f"{running}; list of {faults.DATE}"), off=off)


@check(
    "files.zookeeper",
    "The installed ZooKeeper reloads certificates without a restart and does not trust reverse DNS",
    "PCI 6.3.3", "SI-2", where=lambda declared: "zookeeper" in declared.identities,
)  # fmt: skip
def zookeeper_version(declared: Expected, seen: Seen) -> Judgement:
    version = read(seen["versions"]).get("zookeeper", "")
    if not version:
        raise _no_zookeeper_jar(declared)
    is_old = re.match(r"3\.([0-7]|8\.[0-5]|9\.[0-4])(\.|$)", version)
    remedy = "use an archive that is stored on the operator's machine, and run deploys/site.py"
    wrong = [f"ZooKeeper {version} is too old: {remedy}"] if is_old else []
    return Judgement(wrong, f"ZooKeeper {version}")


@check(
    "service.current",
    "The process was started with the declared configuration, and not an earlier one",
    "CM-6",
)
def current(declared: Expected, seen: Seen) -> Judgement:
    _process(declared, seen)
    recorded = read(seen["started_with"])
    wrong = [
        f"the process was started with a different {name} and needs a restart: run deploys/site.py"
        for name, digest in declared.started_with.items()
        if name != _REDACTION and recorded.get(name) != digest
    ]
    count = len(recorded.keys() & declared.started_with.keys() - {_REDACTION})
    how = "digest of unit and configuration, as recorded at startup"
    return Judgement(wrong, Observed(count, how))


@check(
    "service.stores",
    "Kafka and Connect report that they use the keystores and truststores on disk",
    "PCI 4.2.1", "SC-12", "SC-17", where=lambda declared: declared.stores,
)  # fmt: skip
def stores(declared: Expected, seen: Seen) -> Judgement:
    _process(declared, seen)
    wrong = [f"the stores on disk are not in use: {why}" for why in read(seen["unused_stores"])]
    return Judgement(wrong, "the stores that the process reports as loaded")


@check(
    "service.account", "The process runs as its own user, has no capabilities and cannot gain any",
    "PCI 7.2.5", "AC-6", "SC-39",
)  # fmt: skip
def account(declared: Expected, seen: Seen) -> Judgement:
    process = _process(declared, seen)
    status = process["status"]
    wrong = []
    if process["user"] != declared.user:
        wrong.append(f"the process runs as {process['user']}, not {declared.user}")
    if process["groups"]:
        wrong.append(f"the process has supplementary groups: {several(process['groups'])}")
    if int(status["CapEff"], 16) or int(status["CapBnd"], 16):
        wrong.append(
            f"the process has or can gain capabilities: effective {status['CapEff']}, bounding "
            f"set {status['CapBnd']}"
        )
    if status["NoNewPrivs"] != "1":
        wrong.append("the process can gain privileges through setuid programs (NoNewPrivs is 0)")
    return Judgement(wrong, f"user {process['user']}, capabilities {status['CapBnd']}")


@check(
    "service.group",
    "No other account is a member of the service's group, and its account is in no other group",
    "PCI 7.2.5", "AC-3", "AC-6",
)  # fmt: skip
def group(declared: Expected, seen: Seen) -> Judgement:
    found = read(seen["account"])
    wrong = [f"{name} is in the group of {declared.user}" for name in found["members"]]
    wrong += [f"{declared.user} is in the group {name}" for name in found["groups"]]
    return Judgement(wrong, f"accounts and groups of the host, for {declared.user}")


@check(
    "service.sandbox",
    "The process has a read-only root file system, a private /tmp and umask 0077",
    "AC-6", "SC-4", "SC-39",
)  # fmt: skip
def sandbox(declared: Expected, seen: Seen) -> Judgement:
    process = _process(declared, seen)
    wrong = []
    if not process["root_read_only"]:
        wrong.append("the process can write to the root file system (ProtectSystem)")
    if not process["private_tmp"]:
        wrong.append("the process shares /tmp with other processes (PrivateTmp)")
    if process["status"]["Umask"] != "0077":
        wrong.append(f"the process's umask is {process['status']['Umask']}, not 0077")
    return Judgement(wrong, "mounts and umask of the running process")


@check(
    "service.writes", "The process has no file open for writing outside its folders",
    "164.312(a)(2)(iv)", "SC-28",
)  # fmt: skip
def writes(declared: Expected, seen: Seen) -> Judgement:
    found = _process(declared, seen)["written"]
    wrong = [f"the process writes to {several(found)}"] if found else []
    return Judgement(wrong, "open files of the running process")


@check(
    "service.options", "The process has exactly the declared arguments",
    "CM-6", "SI-7",
)  # fmt: skip
def options(declared: Expected, seen: Seen) -> Judgement:
    has, wanted = _process(declared, seen)["arguments"], list(declared.command)
    more = [
        _name(item) or "an argument that is not an option" for item in has if item not in wanted
    ]
    less = [item for item in wanted if item not in has]
    wrong = [f"undeclared arguments: {several(more)}"] if more else []
    wrong += [f"missing arguments: {several(less)}"] if less else []
    if has != wanted and not wrong:
        wrong = ["the arguments are in a different order, or some are repeated"]
    return Judgement(wrong, Observed(len(has), f"{len(has)} arguments of the running process"))


def _name(argument: str) -> str:
    return re.split(r"[=:\s]", argument.removeprefix("-XX:"), maxsplit=1)[0][:60]


def _flag(arguments: Sequence[str], name: str) -> str:
    """The last word on a flag of the JVM, as the JVM takes it."""
    said = [item for item in arguments if re.fullmatch(rf"-XX:[+-]?{name}(=.*)?", item)]
    return said[-1] if said else ""


def _lacking(arguments: Sequence[str], flags: Sequence[str]) -> list[str]:
    return [
        f"{flag} is not in effect"
        for flag in flags
        if _flag(arguments, re.sub(r"^-XX:[+-]", "", flag)) != flag
    ]


_DUMPS = ("-XX:-HeapDumpOnOutOfMemoryError", "-XX:+ExitOnOutOfMemoryError",
          "-XX:-CreateCoredumpOnCrash")  # fmt: skip
_ATTACH = ("-XX:+DisableAttachMechanism", "-XX:-UsePerfData")
_OPEN = re.compile(
    r"-Dcom\.sun\.management\.jmxremote.*|-agentlib:.*|-agentpath:.*|-javaagent:.*|-Xrun.*|-Xdebug"
    r"|-XX:\+StartAttachListener|-XX:(StartFlightRecording|FlightRecorderOptions).*"
)


@check(
    "service.dumps",
    "The process writes no heap dump or core dump when it runs out of memory or crashes",
    "PCI 2.2.6", "SC-4", "SI-11",
)  # fmt: skip
def dumps(declared: Expected, seen: Seen) -> Judgement:
    process = _process(declared, seen)
    arguments = process["arguments"]
    wrong = _lacking(arguments, _DUMPS)
    if process["core"] != ["0", "0"]:
        wrong.append(f"the process can write a core dump (limits {' '.join(process['core'])})")
    crash = _flag(arguments, "ErrorFile").partition("=")[2]
    if not crash.startswith(tuple(f"{folder}/" for folder in declared.roots)):
        wrong.append("JVM crash reports are written outside the service's folders (-XX:ErrorFile)")
    return Judgement(wrong, f"{' '.join(_DUMPS)}, core limit {process['core'][0]}")


@check(
    "service.attach",
    "The JVM allows no attach, debugger, agent, flight recording or remote JMX",
    "PCI 2.2.4", "PCI 2.2.6", "CM-7", "SC-39",
)  # fmt: skip
def attach(declared: Expected, seen: Seen) -> Judgement:
    arguments = _process(declared, seen)["arguments"]
    wrong = _lacking(arguments, _ATTACH)
    wrong += [
        f"{_name(item)} gives access to the JVM" for item in arguments if _OPEN.fullmatch(item)
    ]
    return Judgement(wrong, " ".join(_ATTACH))


# What the JVM and the dynamic linker heed.
_ADDING = re.compile(r"JAVA_TOOL_OPTIONS|JDK_JAVA_OPTIONS|_JAVA_OPTIONS|CLASSPATH|LD_.*")
# The shell's PWD and OLDPWD, and what systemd calls CREDENTIALS_DIRECTORY, are folders.
_SECRET = re.compile(
    r"(?i)(?!(OLDPWD|PWD|CREDENTIALS_DIRECTORY)$)"
    r".*(pass|pwd|secret|token|credential|private|key$).*"
)


@check(
    "service.environment",
    "No environment variable of the process adds JVM options or code, or is named like a secret",
    "PCI 2.2.6", "CM-7",
)  # fmt: skip
def environment(declared: Expected, seen: Seen) -> Judgement:
    names = _process(declared, seen)["environment"]
    wrong = [
        f"{name} is set" for name in names if _ADDING.fullmatch(name) or _SECRET.fullmatch(name)
    ]
    return Judgement(wrong, Observed(len(names), f"{len(names)} environment variables"))


def _is_loopback(address: str) -> bool:
    return address.startswith(("127.", "::ffff:127.")) or address == "::1"


@check(
    "host.ports", "Only declared ports, SSH and DHCP are open to the network",
    "PCI 1.2.5", "PCI 2.2.4", "CM-7",
)  # fmt: skip
def ports(declared: Expected, seen: Seen) -> Judgement:
    expected = {f"tcp/{item.port}" for item in declared.listeners} | declared.ports
    sockets = read(seen["sockets"])
    wrong = {
        f"{item['protocol']}/{item['port']} is open (user {item['user']}): stop the process that "
        "listens, or declare the port in evidence_open_ports"
        for item in sockets
        if f"{item['protocol']}/{item['port']}" not in expected
        # What others of the host talk about among themselves is not the network's.
        and (not _is_loopback(item["address"]) or item["user"] == declared.user)
    }
    may_be = ", ".join(sorted(expected, key=lambda text: (text[:4], int(text[4:]))))
    found = Observed(len(sockets), f"{len(sockets)} sockets; allowed ports: {may_be}")
    return Judgement(sorted(wrong), found)


@check(
    "logs.redacted", "The process redacts secrets in its log, as tested at startup",
    "PCI 8.3.2", "SI-11", where=lambda declared: _REDACTION in declared.started_with,
)  # fmt: skip
def redacted(declared: Expected, seen: Seen) -> Judgement:
    _process(declared, seen)
    wanted, recorded = declared.started_with[_REDACTION], read(seen["started_with"])
    wrong = (
        []
        if recorded.get(_REDACTION) == wanted
        else ["the process does not redact its log, or uses other rules"]
    )
    return Judgement(wrong, f"rules {wanted[:16]}")
