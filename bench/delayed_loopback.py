"""A network namespace whose loopback traffic can be given a round-trip time."""

from __future__ import annotations

import ctypes
import multiprocessing
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing.connection import Connection
from pathlib import Path

from lab.delayed_link import delayed_link

_CLONE_NEWNET = 0x40000000
_FAR_MAC = "02:00:00:00:00:01"
_SYSCTLS = {
    "conf/all/route_localnet": "1",
    "conf/all/accept_local": "1",
    "conf/all/rp_filter": "0",
    "conf/default/rp_filter": "0",
    # The defaults of the kernels that hosts have, whatever this machine's are.
    "tcp_rmem": "4096 131072 6291456",
    "tcp_wmem": "4096 16384 4194304",
}


def enter_own_network() -> None:
    """Move this process, which must have one thread, into a new network namespace."""
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET):
        raise SystemExit(f"no network namespace ({os.strerror(ctypes.get_errno())}): run as root")
    for name, value in _SYSCTLS.items():
        Path("/proc/sys/net/ipv4", name).write_text(value)
    _run_ip(
        "link set lo up",
        "address add 127.0.0.2/8 dev lo",  # or librdkafka resolves no name, due to AI_ADDRCONFIG
        "route replace local 127.0.0.1 dev lo table local congctl cubic",
        # Outgoing packets try table 100, which is empty without a delay.
        "rule add priority 1 iif lo lookup 100",
        "rule add priority 2 lookup local",
        "rule delete priority 0",
    )


@contextmanager
def round_trip(milliseconds: int) -> Iterator[None]:
    """Delay all traffic to 127.0.0.1 for the block, also that of open connections."""
    if not milliseconds:
        yield
        return
    # In a thread, the relay would wait for the clients to release the GIL.
    context = multiprocessing.get_context("spawn")
    ours, theirs = context.Pipe()
    relay = context.Process(target=_relay, args=(milliseconds / 2000, theirs))
    relay.start()
    theirs.close()
    try:
        ours.recv()
        _run_ip(
            "link set near mtu 9000 txqueuelen 10000 up",
            f"link set far address {_FAR_MAC} mtu 9000 up",
            f"neighbour add 127.0.0.1 lladdr {_FAR_MAC} dev near",
            "route add 127.0.0.1 dev near src 127.0.0.1 table 100 congctl cubic",
        )
        yield
    finally:
        ours.close()  # the route goes with its device
        relay.join()


def _relay(seconds: float, parent: Connection) -> None:
    with delayed_link("near", "far", seconds):
        parent.send("ready")
        parent.poll(None)


def _run_ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
