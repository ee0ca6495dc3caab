"""Canary and crash tests, for clusters whose brokers may crash: see `strongbox help verify`.

Canary messages go through the cluster while every host captures network traffic. Then each broker
in turn runs out of memory and crashes, and every host is searched for plaintext canaries and memory
dumps.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

import gevent
from pyinfra import inventory, logger
from pyinfra.api.exceptions import PyinfraError

from strongbox.compliance.check_types import (
    Check,
    CheckOutcome,
    CheckResult,
    InspectionError,
    PassEvidence,
)
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host.shell_command import run_shell
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.engine.run_options import get_run_options
from strongbox.protocol.polling import poll
from strongbox.services.restart_order import TurnCandidate, predict_restart_sequence
from strongbox.workflows.verify import evaluate
from strongbox.workflows.verify.host.canary_search import (
    Capture,
    FileSearch,
    capture_packets,
    search_disks,
    search_files,
    send_end_marker,
)
from strongbox.workflows.verify.host.crash_steps import (
    can_attach_to_broker,
    count_consumed_canaries,
    run_broker_out_of_memory,
    run_checked_script,
)
from strongbox.workflows.verify.model import CheckAnswer, ExpectedHost

_MESSAGES = 200
_LISTEN_S, _READ_S = 1800, 300  # timeouts; a slow host needs a long time to start Java
_STEP_S, _SEARCH_S = 3600, 48 * 3600  # time limits; a search reads whole disks
_POLL_S = 1
# Where data that leaks from a process would end up, apart from the service's own folders.
_FOLDERS = (
    "/var/log", "/var/tmp", "/tmp", "/var/lib/systemd/coredump", "/var/crash",  # noqa: S108
    "/root", "/home", "/run", "/dev/shm",  # noqa: S108
)  # fmt: skip
# Troubleshooting hints for a failed step.
_BROKER_LOG = "see `journalctl -u kafka` there"
_RAW_SOCKETS = "check that root may open raw sockets there"

NETWORK = Check(
    "proof.network",
    "Canary messages are not readable in any packet captured on a host",
    ("PCI 4.2.1", "164.312(e)(1)", "164.312(e)(2)(ii)", "SC-8(1)"),
)
DISKS = Check(
    "proof.disks",
    "Canary messages are not readable on any raw disk of a host",
    ("164.312(a)(2)(iv)", "SC-28", "SC-28(1)"),
)
FILES = Check(
    "proof.files",
    "Canary messages are not in the journal, or in folders for logs, temporary and crash files",
    ("164.312(a)(2)(iv)", "SC-4", "SI-11"),
)
DUMPS = Check(
    "proof.dumps",
    "A broker that ran out of memory and crashed left no heap dump or core dump",
    ("SC-4", "SI-11"),
)
TRACE = Check(
    "proof.trace",
    "Neither another user nor the service's user can attach to the process",
    ("PCI 2.2.6", "AC-6", "SC-39"),
)
CHECKS = (NETWORK, DISKS, FILES, DUMPS, TRACE)


@dataclass(frozen=True)
class CrashTestBroker:
    """A broker that the crash test will crash, with its health check and the call that shows its
    recovery.

    :param gate: the health check, which raises an error if the broker cannot be stopped safely now.
    :param ready: a call that returns whether the broker is in sync, or such a shell command.
    :param timeout_s: how long to wait for the broker to get back in sync.
    :param forbidden: the reasons why it must not be crashed in this run, one line each.
    :param leads: returns whether the broker is the leader, which is crashed last.
    """

    gate: Callable[[], None]
    ready: HostCall[bool] | str
    timeout_s: int
    forbidden: Sequence[str]
    leads: Callable[[], bool] = lambda: False


def _run_step[T](
    of: str, step: str, call: HostCall[T], hint: str = _BROKER_LOG, limit_s: int = _STEP_S
) -> T:
    """Make a call on the host `of` and return its result.

    :param step: what the call does, for sudo's log and to follow "could not" in an error. It must
        not contain the canary, which would get onto the root disk.
    :param hint: troubleshooting advice for that error.
    """
    try:
        return call.within(limit_s).labelled(step).run_on(inventory.get_host(of))
    except HostCallError as error:
        raise InspectionError(
            f"could not {step} on {of}: {error.reason}; {hint}, then run again"
        ) from None


def run_crash_test_script(
    of: str, step: str, script: str, stdin: str = "", hint: str = _BROKER_LOG
) -> list[str]:
    """Run a script as root on the host `of` and return its output lines, without logging either."""
    return _run_step(of, step, host_call(run_checked_script, script, stdin), hint)


def run_crash_tests(
    hosts: Mapping[str, ExpectedHost], brokers: Mapping[str, CrashTestBroker]
) -> list[CheckAnswer]:
    """Run the canary and crash tests, and return the answers for all hosts.

    Brokers crash one at a time, each after a health check. The canary topic is deleted afterwards.

    :raises InspectionError: if a broker must not be crashed, or the canaries did not get through
        the cluster.
    """
    # Checked again here, as a custom deploy can call this without the checks before the run.
    forbidden = [line for broker in brokers.values() for line in broker.forbidden]
    if get_run_options().dry:
        forbidden.append(
            "crashing brokers has no dry run: leave out --dry, and use only a test cluster "
            "(strongbox help verify)"
        )
    if forbidden:
        raise InspectionError("\n".join(dict.fromkeys(forbidden)))
    first, topic = min(brokers), f"strongbox-canary-{secrets.token_hex(4)}"
    try:
        return _run_canary_and_crash_steps(hosts, brokers, topic)
    finally:
        # A leftover topic costs little, and a failure to delete it must not hide the results.
        with suppress(InspectionError):
            run_crash_test_script(
                first,
                "delete the canary topic",
                f"kafka-cli topics --delete --if-exists --topic {topic}",
            )


def _run_canary_and_crash_steps(
    hosts: Mapping[str, ExpectedHost], brokers: Mapping[str, CrashTestBroker], topic: str
) -> list[CheckAnswer]:
    """Send the canaries, crash each broker in turn, then search all hosts for leaks."""
    canary, began = f"canary-{secrets.token_hex(16)}", time.monotonic()
    answers: list[CheckAnswer] = []
    crashed = set()
    logger.info("--> Sending canary messages while every host captures network traffic")
    captures = _capture_canary_traffic(hosts, min(brokers), topic, canary)
    for name in hosts:
        answers += evaluate.evaluate_check(
            NETWORK, name, partial(_check_no_canary_in_capture, captures[name])
        )
    restart_sequence = predict_restart_sequence(
        TurnCandidate(name, leads=item.leads()) for name, item in brokers.items()
    )
    for (name,) in restart_sequence:
        broker = brokers[name]
        logger.info(f"--> {name}: testing ptrace attach, out of memory and crash")
        answers += evaluate.evaluate_check(
            TRACE,
            name,
            partial(_check_ptrace_denied, name, *(it.user for it in hosts[name].services)),
        )
        problem = _crash_and_recover_broker(name, broker)
        if problem:
            answers.append(CheckAnswer(DUMPS, name, CheckOutcome.UNKNOWN, (problem,)))
            break
        crashed.add(name)
    # Once a broker fails its test, the remaining ones are not touched.
    tested = {item.host for item in answers if item.check is TRACE}
    answers += [
        CheckAnswer(
            check, name, CheckOutcome.UNKNOWN, ("not tested, as the test of another broker failed",)
        )
        for name in brokers
        for check in (TRACE, DUMPS)
        if name not in tested
    ]
    logger.info("--> Searching every disk, log and temporary file")
    for name, declared in hosts.items():
        answers += _search_host_for_leaks(declared, canary, began, name in crashed)
    return answers


def _capture_canary_traffic(
    hosts: Mapping[str, ExpectedHost], first: str, topic: str, canary: str
) -> dict[str, Capture | InspectionError]:
    """Produce and consume canaries while all hosts capture packets. Return each host's result."""
    end_marker = f"last-{secrets.token_hex(16)}".encode()
    # Unique to this run, because the capture of a killed run continues for a while.
    ready = f"/run/{topic}"
    call = host_call(capture_packets, ready, end_marker, _LISTEN_S, canary.encode())

    def capture(name: str) -> Capture | InspectionError:
        try:
            return _run_step(name, "capture network traffic", call, _RAW_SOCKETS)
        except InspectionError as error:
            return error
        except Exception as error:
            # Report any failure of this capture together with the other hosts' results.
            reason = str(error) or type(error).__name__
            return InspectionError(
                f"could not capture network traffic on {name}: {reason}; run again"
            )

    captures = {name: gevent.spawn(capture, name) for name in hosts}
    wait = f"for i in $(seq 300); do test -e {ready} && exit; sleep 0.2; done; exit 1"
    for name in hosts:
        try:
            run_crash_test_script(
                name, "start the packet capture within 60 s", wait, hint=_RAW_SOCKETS
            )
        except InspectionError as error:
            result = captures[name].value
            raise (result if isinstance(result, InspectionError) else error) from None
    replicas = min(3, sum(item.broker is not None for item in hosts.values()))
    run_crash_test_script(
        first,
        f"create the canary topic {topic}",
        f"kafka-cli topics --create --if-not-exists --topic {topic} --partitions 3 "
        f"--replication-factor {replicas}",
    )
    messages = "".join(f"{canary} {number}\n" for number in range(_MESSAGES))
    run_crash_test_script(
        first,
        "produce the canary messages",
        f"kafka-cli console-producer --topic {topic}",
        messages,
    )
    consume = host_call(count_consumed_canaries, topic, canary, _MESSAGES, _READ_S)
    if _run_step(first, "consume the canary messages", consume) != _MESSAGES:
        raise InspectionError(
            f"not all canary messages could be consumed from topic {topic} on {first}: check that "
            "all brokers are running and in sync, then run again"
        )
    # End each capture with a marker from another host: the first sends to all others, and the
    # second to the first. A cluster's only host sends to itself.
    names = list(hosts)
    for name in names:
        other = next((item for item in names if item != name), name)
        _run_step(
            other,
            f"send the UDP packet that ends {name}'s capture",
            host_call(send_end_marker, end_marker, hosts[name].hostname),
            hint=f"check that {hosts[name].hostname} resolves there and UDP port 9 is allowed",
        )
    return {name: greenlet.get() for name, greenlet in captures.items()}


def _check_no_canary_in_capture(capture: Capture | InspectionError) -> CheckResult:
    """Check that a host's packet capture is complete and has no plaintext canary."""
    if isinstance(capture, InspectionError):
        raise capture
    if not capture.complete:
        raise InspectionError(
            "the packet that ends the capture did not arrive: allow UDP to port 9 between the "
            "hosts, then run again"
        )
    findings = [f"{capture.canary} packets contain messages in plaintext"] if capture.canary else []
    captured = f"{capture.packets} packets captured, including a plaintext control packet"
    return CheckResult(findings, PassEvidence(capture.packets, captured))


def _check_ptrace_denied(name: str, *users: str) -> CheckResult:
    """Check that neither ``nobody`` nor a service's user can attach to the broker's process."""
    step, hint = "test ptrace attach to the broker", "check that python3 runs there as root"
    can_attach = {
        item: _run_step(name, step, host_call(can_attach_to_broker, item), hint)
        for item in ("nobody", *users)
    }
    if None in can_attach.values():
        raise InspectionError(f"the broker is not running on {name}: start it, then run again")
    findings = [f"user {item} can attach to the process" for item, can in can_attach.items() if can]
    return CheckResult(findings, PassEvidence(len(can_attach), f"tried as {', '.join(can_attach)}"))


# The JVM treats SIGSEGV as its own crash: it writes a crash report and aborts.
_CRASH = "kill -SEGV $(systemctl show -P MainPID kafka)"


def _crash_and_recover_broker(name: str, broker: CrashTestBroker) -> str:
    """Make a broker run out of memory and then crash, waiting each time until it is in sync again.

    Return the reason if a step failed, or an empty string.
    """
    try:
        broker.gate()
        step = "run the broker's out-of-memory test"
        status = _run_step(name, step, host_call(run_broker_out_of_memory))
        restart = "systemctl reset-failed kafka; systemctl restart kafka"
        run_crash_test_script(name, "restart the broker after the out-of-memory test", restart)
        _wait_until_in_sync(name, broker, "the out-of-memory test")
        if status != 3:
            return (
                f"the broker did not run out of memory, but exited with {status}: see journalctl "
                "-u kafka"
            )
        broker.gate()
        run_crash_test_script(name, "crash the broker", f"{_CRASH} && sleep 1")
        _wait_until_in_sync(name, broker, "the crash test")
    except (InspectionError, PyinfraError) as error:
        return str(error)
    return ""


def _wait_until_in_sync(name: str, broker: CrashTestBroker, after: str) -> None:
    step = f"get the broker back in sync within {broker.timeout_s} s after {after}"

    def is_in_sync() -> bool:
        if isinstance(broker.ready, str):
            return not _run_step(name, step, host_call(run_shell, broker.ready, "")).status
        return _run_step(name, step, broker.ready)

    if not any(is_in_sync() for _ in poll(broker.timeout_s, _POLL_S, gevent.sleep)):
        raise InspectionError(f"could not {step} on {name}; {_BROKER_LOG}, then run again")


def _search_host_for_leaks(
    declared: ExpectedHost, canary: str, began: float, crashed: bool
) -> Iterator[CheckAnswer]:
    """Search a host's files, journal and raw disks for canaries and dumps, and yield the answers.

    :param began: the monotonic time at which the tests began.
    :param crashed: whether the host's broker was crashed.
    """
    name, secret = declared.name, canary.encode()
    roots = [root for service in declared.services for root in service.roots]
    logs = [f"{root}/{folder}" for root in roots for folder in ("logs", "tmp")]
    folders = [*_FOLDERS, *logs]
    file_search: FileSearch | None = None

    def check_files() -> CheckResult:
        nonlocal file_search
        # Pass a duration, because the journal and files have the times of the host's own clock.
        ago = int(time.monotonic() - began) + 1
        file_search = _run_step(
            name,
            "search the journal and files for canary messages",
            host_call(search_files, folders, ago, secret),
            hint="see `journalctl -e` there",
            limit_s=_SEARCH_S,
        )
        return CheckResult(
            [f"canary found in {path}" for path in file_search.holding],
            PassEvidence(
                file_search.read,
                f"the journal and {file_search.read} files in {', '.join(folders)}",
            ),
            [] if file_search.journal else ["the journal could not be read"],
        )

    def check_dumps() -> CheckResult:
        if not file_search:
            raise InspectionError(
                "the host's files could not be searched for dumps: see the result of proof.files "
                "for the cause"
            )
        findings = [f"{path} was left behind" for path in file_search.dumps]
        return CheckResult(
            findings, PassEvidence(file_search.read, f"the names of {file_search.read} files")
        )

    def check_disks() -> CheckResult:
        written = [folder for service in declared.services for folder in service.folders]
        call = host_call(search_disks, written, [*declared.ebs_only_volumes], secret)
        step, hint = "search the raw disks for canary messages", "see `dmesg` there for disk errors"
        disk_search = _run_step(name, step, call, hint, _SEARCH_S)
        if not {*disk_search.ebs.values()} <= {*declared.ebs_only_volumes}:
            raise InspectionError(
                "the host left out a volume that is not declared without LUKS: examine the host"
            )
        if not disk_search.disks:
            raise InspectionError(
                "the host has no disk of its own that could be read, as in a container: run "
                "`strongbox prove` on hosts with block devices"
            )
        if crashed and not disk_search.inside:
            raise InspectionError(
                "the search is inconclusive: it finds no canary in the broker's data directory "
                "either, so this broker may hold no replica of the canary topic; run again"
            )
        findings = [
            f"canary found {count} times on {disk}"
            for disk, count in disk_search.disks.items()
            if count
        ]
        exempt = [
            f"volumes_layout: {volume} ({disk}) has no LUKS, and a host cannot see EBS's "
            "encryption: see volumes.ebs"
            for disk, volume in disk_search.ebs.items()
        ]
        return CheckResult(
            findings, f"{', '.join(disk_search.disks)} read in full", exemptions=exempt
        )

    yield from evaluate.evaluate_check(FILES, name, check_files)
    if crashed:
        yield from evaluate.evaluate_check(DUMPS, name, check_dumps)
    if declared.guard:
        yield from evaluate.evaluate_check(DISKS, name, check_disks)
    else:
        yield CheckAnswer(DISKS, name, CheckOutcome.OFF, ("volumes_unencrypted = True",))
