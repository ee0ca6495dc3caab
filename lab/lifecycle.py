"""Starts, resizes and removes a lab, with any driver."""

from __future__ import annotations

import os
import secrets
import shutil
import socket
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from dataclasses import replace

from lab import image, network
from lab.driver import HostDriver
from lab.network import run
from lab.nspawn import Nspawn
from lab.state import MAX_DATA_DISKS, Host, Lab, LabError, Plan, console_lines, plan_hosts
from lab.uml import Uml
from strongbox.operator_io import atomic_write
from strongbox.operator_io.text import count_with_noun

# A boot has no time limit, but fails after this long without console output.
SILENT_S = 240.0
PROGRESS_EVERY_S = 30.0
RETRY_S = 0.05
CONSOLE_LINES = 20
DRIVERS: dict[str, Callable[[Lab], HostDriver]] = {Nspawn.name: Nspawn, Uml.name: Uml}
DEFAULT_DRIVER = Uml.name
#: One or three hosts with a broker and a controller each, or the default six with ZooKeeper.
HOST_COUNTS = ("1", "3", "6")
Say = Callable[[str], None]


def driver(lab: Lab) -> HostDriver:
    """Return the lab's driver."""
    plan = lab.plan()
    return _driver(plan.driver if plan else DEFAULT_DRIVER, lab)


def _driver(name: str, lab: Lab) -> HostDriver:
    try:
        return DRIVERS[name](lab)
    except KeyError:
        raise LabError(f"no driver {name!r}; there are {', '.join(DRIVERS)}") from None


def plan(
    lab: Lab, zookeepers: int | None, brokers: int | None, driver: str | None,
    data_disks: int | None, debian: str | None = None, controllers: int = 0, workers: int = 0,
    corporate: bool = False, shared_zookeepers: int = 0, shared_controllers: int = 0,
    hosts: str | None = None, two_networks: bool = False, ipv6: bool = False,
    shared_workers: int = 0,
) -> Plan:  # fmt: skip
    """Return the lab's new configuration. An existing lab keeps its driver and disks.

    :param zookeepers: None for three, unless there are controllers or shared hosts.
    :param brokers: None for three.
    :param driver: None for the lab's own; for a new lab, STRONGBOX_LAB_DRIVER or the default.
    :param debian: the release of new hosts; None for that used last.
    :param corporate: gives a new lab the configuration of `lab.corporate`, which it keeps.
    :param hosts: one of `HOST_COUNTS`, in place of the numbers of servers.
    :param two_networks: gives a new lab's hosts a second address, which they keep.
    :param ipv6: gives a new lab IPv6 addresses in place of IPv4 ones, which it keeps.
    :raises LabError: if the options conflict with each other or with the existing lab.
    """
    kept = lab.plan()
    chosen = os.environ.get("STRONGBOX_LAB_DRIVER") or DEFAULT_DRIVER
    driver = driver or (kept.driver if kept else chosen)
    has_quorum = controllers or shared_zookeepers or shared_controllers
    has_numbers = has_quorum or shared_workers or (zookeepers, brokers) != (None, None)
    if hosts and has_numbers:
        raise LabError("--hosts sets the numbers of all servers: leave out the other numbers")
    if hosts in ("1", "3"):
        zookeepers, brokers, shared_controllers = 0, int(hosts), int(hosts)
    planned = plan_hosts(
        (0 if has_quorum else 3) if zookeepers is None else zookeepers,
        3 if brokers is None else brokers,
        controllers=controllers,
        workers=workers,
        shared_zookeepers=shared_zookeepers,
        shared_controllers=shared_controllers,
        shared_workers=shared_workers,
    )
    if ipv6 := ipv6 or lab.has_ipv6:
        planned = [host.on_ipv6() for host in planned]
    # One of these sizes cannot become another in one step.
    if (
        kept
        and kept.ipv6 == ipv6
        and kept.hosts != planned
        and (hosts or (_is_shared(kept.hosts) and not has_numbers))
    ):
        raise LabError(
            f"lab {lab.name!r} has other hosts ({' '.join(host.name for host in kept.hosts)}): "
            "repeat the size that it was created with, or remove it first with 'make lab-down'"
        )
    if data_disks is None and kept:
        data_disks = kept.data_disks
    elif data_disks is None:
        # Partitions must not fill the volume of a quorum that other hosts depend on.
        data_disks = int(len(planned) > 1 and _is_shared(planned) and driver == Uml.name)
    wanted = Plan(
        driver,
        data_disks,
        planned,
        kept.pace if kept else None,
        debian or (kept.debian if kept else image.release()),
        corporate or lab.is_corporate,
        two_networks or lab.has_two_networks,
        ipv6,
    )
    if wanted.ipv6 and wanted.two_networks:
        raise LabError("the second network has only IPv4: choose --ipv6 or --two-networks")
    _driver(wanted.driver, lab)
    if kept is not None and _kind(kept) != _kind(wanted):
        raise LabError(
            f"lab {lab.name!r} has {_kind(kept)}, asked for is {_kind(wanted)}: "
            "'python -m lab down' first, or use another lab (--name)"
        )
    if wanted.data_disks and wanted.driver == Nspawn.name:
        raise LabError("containers have no disks of their own: --data-disks needs --driver uml")
    if not 0 <= wanted.data_disks <= MAX_DATA_DISKS:
        raise LabError(f"a broker has 0 to {MAX_DATA_DISKS} data disks beside its main one")
    return wanted


def _is_shared(hosts: Sequence[Host]) -> bool:
    return any(host.shared_with for host in hosts)


def _kind(plan: Plan) -> str:
    corporate = " with --corporate" if plan.corporate else ""
    networks = " with --two-networks" if plan.two_networks else ""
    ipv6 = " with --ipv6" if plan.ipv6 else ""
    return f"driver {plan.driver} (data disks: {plan.data_disks}){corporate}{networks}{ipv6}"


def up(lab: Lab, asked: Callable[[], Plan], say: Say) -> None:
    """Start exactly the planned hosts, and wait for SSH.

    Running hosts are left alone, and stopped ones boot from their existing disks.

    :param asked: returns the plan; called again under the lab's lock.
    """
    first = asked()
    os.environ[image.RELEASE] = first.debian
    _driver(first.driver, lab).prepare(say, first.has_zookeeper)
    with lab.lock(say):
        plan = asked()
        wanted, drive = plan.hosts, _driver(plan.driver, lab)
        down = [host for host in wanted if not drive.is_running(host)]
        drive.check_capacity(down)
        for host in lab.leftovers():
            if host.name not in {one.name for one in wanted}:
                say(f"removing {host.name}")
                _destroy(lab, host)
        lab.write_plan(plan)
        _secrets(lab, wanted)
        network.create(lab)
        began = time.monotonic()
        if down:
            hosts_down = count_with_noun(len(down), "host")
            say(f"starting {hosts_down} in network namespace {lab.namespace}")
        for host in wanted:
            if host in down:
                drive.create(host)
                drive.start(host)
            else:
                drive.renew_names(host)
        _wait_for_ssh(lab, drive, wanted, say)
        if plan.pace is None and down:
            pace = _pace(drive, len(down), time.monotonic() - began)
            lab.write_plan(replace(plan, pace=pace))
    say(f"{count_with_noun(len(wanted), 'host')} up: {' '.join(host.name for host in wanted)}")


def _pace(drive: HostDriver, booted: int, seconds: float) -> float:
    """Return the boot's duration relative to an idle machine; at least 1."""
    at_once = len(os.sched_getaffinity(0))
    return round(max(1.0, seconds / drive.boot_s / max(1.0, booted / at_once)), 1)


def start(lab: Lab, host: Host, say: Say, *, shuffle_disks: bool = False) -> None:
    """Start a stopped host and wait for SSH.

    :param shuffle_disks: change each disk's device name.
    """
    drive = driver(lab)
    if not network.exists(lab):
        raise lab.not_up()
    drive.create(host)
    drive.start(host, shuffle_disks=shuffle_disks)
    _wait_for_ssh(lab, drive, [host], say)


def _destroy(lab: Lab, host: Host) -> None:
    """Remove the host with every driver, as lab.json may be lost."""
    for make in DRIVERS.values():
        make(lab).destroy(host)


def down(lab: Lab, say: Say) -> None:
    """Removes the lab's hosts, network and files, whatever state they are in."""
    with lab.lock(say):
        hosts = lab.leftovers()
        if hosts:
            say(f"stopping {count_with_noun(len(hosts), 'host')}")
            with ThreadPoolExecutor(len(hosts)) as pool:
                list(pool.map(lambda host: _destroy(lab, host), hosts))
        if others := network.users(lab):
            # The lab did not start these, so it does not kill them. They keep the namespace alive.
            say(f"end these processes, which still use its network: {', '.join(map(str, others))}")
        network.destroy(lab)
        shutil.rmtree(lab.folder)


def _secrets(lab: Lab, hosts: Sequence[Host]) -> None:
    lab.folder.chmod(0o700)
    keys = [(lab.key, lab.namespace)] + [(lab.host_key(host.name), host.fqdn) for host in hosts]
    for key, comment in keys:
        # The public key is written last, so the pair is complete if both files exist.
        if not (key.exists() and key.with_suffix(".pub").exists()):
            key.parent.mkdir(parents=True, exist_ok=True)
            key.unlink(missing_ok=True)
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", str(key))
    public = {host: lab.host_key(host.name).with_suffix(".pub").read_text() for host in hosts}
    lab.known_hosts.write_text("".join(host.known_host(key) for host, key in public.items()))
    if not lab.passphrase.exists():
        atomic_write.write_atomically(lab.passphrase, f"{secrets.token_urlsafe(32)}\n".encode())


def _wait_for_ssh(lab: Lab, drive: HostDriver, hosts: Sequence[Host], say: Say) -> None:
    given_up = threading.Event()
    # Network namespaces are per thread, so the main thread stays in its own.
    with ThreadPoolExecutor(len(hosts), initializer=network.enter, initargs=(lab,)) as pool:
        waiting = {pool.submit(_answers, drive, host, given_up): host for host in hosts}
        try:
            while waiting:
                done, _ = wait(waiting, PROGRESS_EVERY_S, FIRST_COMPLETED)
                for one in done:
                    del waiting[one]
                    one.result()
                if not done:
                    say(f"waiting for {', '.join(host.name for host in waiting.values())}")
        finally:
            given_up.set()


def _answers(drive: HostDriver, host: Host, given_up: threading.Event) -> None:
    """Wait for the host's SSH banner, or until `given_up` is set."""
    console = drive.console(host)
    output, since = -1, time.monotonic()
    while drive.is_running(host) and time.monotonic() < since + SILENT_S:
        try:
            with socket.create_connection((host.address, 22), timeout=2) as connection:
                connection.settimeout(5)
                if connection.recv(4) == b"SSH-":
                    return
        except OSError:
            pass
        if given_up.wait(RETRY_S):
            return
        if (size := console.stat().st_size) != output:
            output, since = size, time.monotonic()
    reason = (
        f"and has logged nothing for {SILENT_S:.0f} s"
        if drive.is_running(host)
        else "before it ended"
    )
    lines = "\n".join(console_lines(console)[-CONSOLE_LINES:])
    raise LabError(f"{host.name} did not answer on SSH {reason}; its console:\n{lines}")
