"""Validates the heap size and the extra JVM options of Java services.

Options are refused if they open a port, write memory to disk, change TLS behind the configuration,
or contradict what the service's unit sets. Whether a host's Java accepts the others is found by
`services.start_trial`.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Sequence

from strongbox.engine.settings import raise_problems
from strongbox.operator_io.secret_definition import is_plaintext_secret

# A small number without a unit is no size in bytes, but lacks its unit.
_SIZE = re.compile(r"(?i)([1-9][0-9]{0,15})([kmgt])|([1-9][0-9]{6,15})")
_MOST_MIB = 512 * 1024
_HEAP_OPTION = re.compile(r"-(Xmx|XX:MaxHeapSize=|Xms|XX:(?:Initial|Min)HeapSize=)(.*)")
_COLLECTOR = re.compile(r"-XX:([+-])Use(G1|Z|Shenandoah|Parallel|Serial|Epsilon)GC")
_WITH_ARGUMENT = r"--(add-(opens|exports|reads|modules)|enable-native-access)"
_OPTION = re.compile(
    rf"-XX:\S+|-D.+|-Xlog:(gc|safepoint|async|disable)\S*|-X(mn|ss)\d+[kKmMgG]?|-Xshare:(on|off|auto)"
    rf"|{_WITH_ARGUMENT}=\S+|--(illegal-(native-)?access|sun-misc-unsafe-memory-access)=\w+"
    r"|--enable-preview|-server|-showversion|-verbose:gc|-X(batch|comp|int|mixed|noclassgc)"
    r"|-([ed]s?a|(en|dis)able(system)?assertions)(:\S+)?"
)
# These match a refused pattern, but weaken nothing, or say what strongbox enforces.
_HARMLESS = re.compile(
    r"-XX:-FlightRecorder|-Djava\.security\.(egd=file:/+dev/(\./)?u?random|krb5\.(conf|realm|kdc)=.*"
    r"|manager=(dis)?allow)|-Dlog4j2?\.formatMsgNoLookups=true|-Dzookeeper\.(jmx\.log4j\.disable=true"
    r"|admin\.enableServer=false)|-Djdk\.tls\.(rejectClientInitiatedRenegotiation=true"
    r"|(acknowledgeCloseNotify|ephemeralDHKeySize)=.*)"
)
_REFUSED = (
    (r"-XX:(Max|Initial|Min)RAM|-XX:.*RAM(Percentage|Fraction)",
     "the heap has a fixed size: use the role's heap setting, such as kafka_heap"),
    (r"-XX:\+?HeapDump|-XX:StartFlightRecording|-XX:.*FlightRecorder",
     "heap dumps and flight recordings contain keys and passwords in clear text"),
    (r"-XX:Allocate(Heap|OldGen)At", "it puts the heap, with its keys, into a file"),
    (r"-XX:\+(CreateCoredumpOnCrash|CrashOnOutOfMemoryError)",
     "a core dump contains keys in clear text"),
    (r"-XX:(-DisableAttachMechanism|\+UsePerfData|\+StartAttachListener)",
     "it lets other processes inspect the JVM"),
    (r"-XX:(OnError|OnOutOfMemoryError|Flags|VMOptionsFile|ErrorFile|ReplayDataFile)|@",
     "strongbox manages crash files and option files, and the JVM must run no commands"),
    (r"-Xlog:[^:]*:(?!std|:|$)|-Xloggc",
     "strongbox manages the location of logs, and already writes gc.log: remove it"),
    (r"-XX:-ExitOnOutOfMemoryError",
     "a service that runs out of memory must exit, so that systemd restarts it"),
    (r"-(javaagent|agentlib|agentpath|Xrun|Xdebug)",
     "an agent or debugger can read the service's keys; for metrics, set metrics_port"),
    (r"-(cp|classpath|jar|Xbootclasspath)|--(class-path|(upgrade-)?module-path|patch-module)",
     "a service runs only the code of the declared archives"),
    (r"-noverify|-Xverify:none", "it turns off Java's checks of the code that it loads"),
    (r"-Dcom\.sun\.management|-Djava\.rmi",
     "remote JMX opens a port outside of strongbox's TLS and authentication; for metrics, set "
     "metrics_port"),
    (r"-Djava\.security\.auth", "strongbox manages authentication"),
    (r"-Djavax\.net|-Djava\.security|-Dsun\.security|-Dcom\.sun\.net\.ssl",
     "it overrides the TLS configuration, or logs data that TLS protects"),
    (r"-D(jdk\.(tls|certpath|security)|jsse)\.",
     "it changes TLS outside of the configuration that strongbox manages: remove it"),
    (r"-Dzookeeper\.", "it would override the ZooKeeper configuration that strongbox manages"),
    (r"-Djute\.", "it must be the same on ZooKeeper servers and brokers, so it cannot be changed"),
    (r"-Dstrongbox\.apache\.", "set kafka_apache_classes"),
    (r"-Dlog4j", "strongbox manages logging, so that logs are redacted"),
    (r"-Djava\.io\.tmpdir|-Dorg\.apache\.kafka\.automatic",
     "strongbox sets it in the service's unit"),
    (r""".*["']""", "no shell reads it, so Java would get the quotes: remove them"),
    (r".*\$(\{|\(|[A-Z_]{2,}\b)", "no shell reads it, so write the variable's value"),
)  # fmt: skip
# The options of Java 8 that are common in Kafka's tuning, and with which Java 17 does not start.
_REMOVED = re.compile(
    r"-d64|-XX:[+-]?(UseConcMarkSweepGC|UseParNewGC|(Use)?CMS\w+|(Max)?PermSize|AggressiveOpts"
    r"|PrintGC(Date|Time)Stamps|PrintGCApplication\w+|PrintTenuringDistribution|PrintHeapAtGC"
    r"|PrintGCCause|PrintAdaptiveSizePolicy|UseGCLogFileRotation|NumberOfGCLogFiles|GCLogFileSize"
    r"|UseFastAccessorMethods|UseCGroupMemoryLimitForHeap)(=.*)?"
)


def port_listening_command(port: int) -> str:
    """Return a shell command that succeeds once a process of this host listens on a TCP port.

    Unlike a TLS handshake, it takes almost no CPU from a service that is starting.
    """
    return f"grep -qsE ':{port:04X} [0-9A-F]+:0000 0A ' /proc/net/tcp /proc/net/tcp6"


def parse_heap_mib(value: str) -> int:
    """Return a size as in ``-Xmx``, such as ``512m`` or ``6G``, in MiB.

    :raises ValueError: for another form.
    """
    if not (match := _SIZE.fullmatch(value)):
        fraction = re.fullmatch(r"(\d{0,4}[.,]\d{1,4}) ?gi?b?", value, re.IGNORECASE)
        example = round(float(fraction[1].replace(",", ".")) * 1024) if fraction else 512
        raise ValueError(f"must be a whole number followed by m or g, such as {example}m")
    return int(match[1] or match[3]) << 10 * " kmgt".index((match[2] or " ").lower()) >> 20


def make_heap_validator(least_mib: int) -> Callable[[str], str]:
    """Return a validator for a heap size, such as ``512m`` or ``2g``, of at least *least_mib*."""

    def check(value: str) -> str:
        if not least_mib <= parse_heap_mib(value) <= _MOST_MIB:
            raise ValueError(f"must be between {least_mib}m and {_MOST_MIB // 1024}g")
        return value

    return check


def split_jvm_options(value: object) -> object:
    """Convert options to one item each, also if several are in one text as in KAFKA_OPTS.

    Anything but text is left to the type check.
    """
    items = ([value] if value else []) if isinstance(value, str) else value
    if not isinstance(items, list | tuple) or not all(isinstance(item, str) for item in items):
        return items
    options: list[str] = []
    for item in items:
        is_several = re.search(rf"\s-|^{_WITH_ARGUMENT}\s", item)
        words = shlex.split(item.replace("\\\n", " ")) if is_several else [item]
        for word in words:
            if options and re.fullmatch(_WITH_ARGUMENT, options[-1]):
                options[-1] += f"={word}"
            else:
                options.append(word)
    return tuple(options)


def validate_jvm_options(
    values: Sequence[str], heap: str = "", heap_setting: str = "kafka_heap"
) -> tuple[str, ...]:
    """Return extra JVM options unchanged.

    :param heap: the declared heap size, with which options such as ``-Xmx`` must agree.
    :raises ValueError: with a line for each option that is unsafe, or that Java would reject.
    """
    problems = []
    for value in values:
        if found := _HEAP_OPTION.fullmatch(value):
            reason = _find_heap_conflict(found[1], found[2], heap, heap_setting)
        elif _REMOVED.fullmatch(value) and "-XX:+IgnoreUnrecognizedVMOptions" not in values:
            reason = "Java 17 and later no longer have it, and would not start: remove it"
        else:
            reason = _find_option_problem(value)
        # The rest may be a secret.
        name = re.split(r"[=\s]|(?<=agent):", value, maxsplit=1)[0][:60]
        if reason:
            problems.append(f"{name if name.isprintable() else ascii(name)} is refused: {reason}")
    if len(chosen := [name for name, is_on in _parse_collectors(values).items() if is_on]) > 1:
        both = " and ".join(f"-XX:+Use{name}GC" for name in chosen)
        problems.append(f"{both} select different garbage collectors: keep one")
    raise_problems(problems)
    return tuple(values)


def _find_heap_conflict(option: str, size: str, heap: str, setting: str) -> str:
    if not _SIZE.fullmatch(size):
        return f"it has no size such as 6g: set {setting} instead"
    wanted, declared = parse_heap_mib(size), parse_heap_mib(heap) if heap else 0
    agrees = wanted == declared if option in ("Xmx", "XX:MaxHeapSize=") else wanted <= declared
    return "" if agrees else f"it differs from {setting}: set {setting} = {size!r}"


def _find_option_problem(value: str) -> str:
    if not (value.isascii() and value.isprintable()):
        return "it has line breaks, or characters other than printable ASCII"
    if _HARMLESS.fullmatch(value):
        return ""
    if reason := next((reason for pattern, reason in _REFUSED if re.match(pattern, value)), ""):
        return reason
    name, _, text = value.removeprefix("-D").partition("=")
    if value.startswith("-D") and is_plaintext_secret(name, text, strict=True):
        return "it has a secret, and a process's options are visible to every user of the host"
    if not _OPTION.fullmatch(value):
        return "it is not one of Java's tuning options, such as -XX:…, -D…, -Xss… or --add-opens=…"
    return ""


def _parse_collectors(options: Sequence[str]) -> dict[str, bool]:
    """Return whether each garbage collector that the options name is turned on."""
    return {it[2]: it[1] == "+" for it in map(_COLLECTOR.fullmatch, options) if it}


def is_g1_replaced(options: Sequence[str]) -> bool:
    """Whether the options select another garbage collector, without turning G1 off themselves."""
    collectors = _parse_collectors(options)
    return "G1" not in collectors and any(collectors.values())


def quote_for_systemd(word: str) -> str:
    """Return a word of printable ASCII as it must stand in a unit's command line."""
    word = word.replace("%", "%%").replace("$", "$$")
    return (
        '"' + re.sub(r'(["\\])', r"\\\1", word) + '"' if re.search(r"""[ "'\\]""", word) else word
    )
