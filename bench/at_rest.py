"""Compares a broker's throughput on LUKS with that on the same disk without encryption.

python -m bench.at_rest [--rounds 3] [--records 40000]

Creates a lab of guests (one ZooKeeper server, two brokers with a data disk) and alternates the
variants on the same part of one broker's disk. Prints two Markdown tables: the disk alone (a 512
MiB file, bypassing the page cache) with each choice of dm-crypt's work queues, and the broker (one
acks=all producer, 1 KiB messages, one replica) with the volumes role's choice.
"""

from __future__ import annotations

import base64
import json
import os
import re
import statistics
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from bench.figures import options
from bench.own_lab import MAKE_TOPIC, OwnLab, measure_in_turns, messages_per_second, produce
from strongbox.custody.protocol import KeyContext
from strongbox.custody.settings import CustodySettings
from strongbox.roles.volumes import token

LAB, HOST = OwnLab("atrest"), "kafka1"
_ssh = partial(LAB.ssh, HOST)
DEVICE, MAPPING, MOUNT = "/dev/disk/by-id/lab-data1", "strongbox-data1", "/srv/strongbox-data1"
FLAGS = {
    "LUKS, both work queues": "",
    "LUKS, no read work queue": "--perf-no_read_workqueue",
    "LUKS, no write work queue": "--perf-no_write_workqueue",
    "LUKS, no work queues": "--perf-no_read_workqueue --perf-no_write_workqueue",
}
CHOSEN = "LUKS, no work queues"  # by the volumes role, for a disk that does not spin
PLAIN, PLAIN_MAPPING = "no encryption", "bench-plain"
_FILE_MIB, _PASSES = 512, "1 2 3"
_HEADER_SECTORS = 32768  # 16 MiB, as luksFormat leaves for it


def _fresh_data(source: str) -> None:
    """An empty file system for the broker's data, mounted from *source*."""
    _ssh(
        f"systemctl stop kafka; ! mountpoint -q {MOUNT} || umount {MOUNT} || exit 1; "
        f"mkfs.xfs -q -f {source} && mount -o noatime,nodev,nosuid,noexec {source} {MOUNT} && "
        f"chown root:kafka {MOUNT} && chmod 750 {MOUNT} && "
        f"install -d -o kafka -g kafka -m 700 {MOUNT}/kafka"
    )


def _disable_guard() -> None:
    """Disable the guard that keeps a broker from starting on an unencrypted disk."""
    _ssh(
        "mkdir -p /run/systemd/system/kafka.service.d && "
        "systemctl cat kafka | sed -n 's/^ExecStartPre=\\([^+]\\)/ExecStartPre=\\1/p' "
        ">/run/bench-pre && { echo '[Service]'; echo ExecStartPre=; cat /run/bench-pre; } "
        ">/run/systemd/system/kafka.service.d/bench.conf && systemctl daemon-reload"
    )


def _map_unencrypted() -> None:
    """Map the part of the disk after the LUKS header without encryption."""
    _ssh(
        f"size=$(($(blockdev --getsz {DEVICE}) - {_HEADER_SECTORS})); "
        f'echo "0 $size linear {DEVICE} {_HEADER_SECTORS}" | dmsetup create {PLAIN_MAPPING}'
    )


def _cpu_seconds() -> float:
    """Return the CPU seconds that the guest has used on this machine."""
    kernel = LAB.run("-m", "lab", "pid", HOST).strip()
    ticks = 0
    for process in Path("/proc").glob("[0-9]*/stat"):
        with suppress(FileNotFoundError, ProcessLookupError):  # it has ended meanwhile
            # From the third field on (proc(5)): user and system time, then those of ended children.
            fields = process.read_text().rpartition(")")[2].split()
            if process.parent.name == kernel:
                ticks += sum(map(int, fields[11:15]))
            elif fields[1] == kernel:
                ticks += sum(map(int, fields[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def _spent(script: str) -> tuple[str, float]:
    """Return a command's output on the host, and the CPU time that the host used meanwhile."""
    before = _cpu_seconds()
    return _ssh(script), _cpu_seconds() - before


def _measure_disk() -> dict[str, float]:
    """Return the disk's MB/s (1 MB = 10^6 bytes), and MB per CPU second."""
    wrote, write_s = _spent(
        f"for pass in {_PASSES}; do dd if=/dev/zero of={MOUNT}/dd bs=1M count={_FILE_MIB} "
        "oflag=direct conv=fsync 2>&1; done"
    )
    read, read_s = _spent(
        f"for pass in {_PASSES}; do dd if={MOUNT}/dd of=/dev/null bs=1M iflag=direct 2>&1; done"
    )
    _ssh(f"rm {MOUNT}/dd")
    size = len(_PASSES.split()) * _FILE_MIB * 1.048576
    return {
        "written MB/s": _speed(wrote),
        "read MB/s": _speed(read),
        "written MB per processor s": size / write_s,
        "read MB per processor s": size / read_s,
    }


def _measure_broker(records: int) -> dict[str, float]:
    """Return one acks=all producer's messages per second, and per CPU second."""
    _ssh("systemctl start kafka")
    _ssh(MAKE_TOPIC)
    _ssh(produce(records // 2))  # Java compiles what runs often
    output, spent_s = _spent(produce(records))
    return {
        "messages/s": messages_per_second(output),
        "messages per processor s": records / spent_s,
    }


def _speed(text: str) -> float:
    """Return the median speed of several runs of dd."""
    found = re.findall(r"(\d+) bytes .*, ([0-9.e-]+) s,", text)
    assert found, text
    return statistics.median(int(size) / float(seconds) / 1e6 for size, seconds in found)


def measure(names: Sequence[str], rounds: int, take: Callable[[], dict[str, float]]) -> str:
    def of(name: str) -> dict[str, float]:
        if name != PLAIN:
            _set_flags(FLAGS[name])
        _fresh_data(f"/dev/mapper/{PLAIN_MAPPING if name == PLAIN else MAPPING}")
        return take()

    return measure_in_turns("data on", names, rounds, of)


def _set_flags(flags: str) -> None:
    """Reload the mapping with these flags. It needs the key, which the kernel does not keep."""
    lab = LAB.lab
    dumped = json.loads(_ssh(f"cryptsetup luksDump --dump-json-metadata {DEVICE}"))
    tokens = [token.parse_luks_token(item) for item in dumped["tokens"].values()]
    wrapped = next(item.wrapped for item in tokens if item is not None and item.wrapped)
    settings = CustodySettings(recipients=(lab.recipient,), identity_file=str(lab.identity))
    context = KeyContext("lab", lab.host(HOST).fqdn, "data1", "volume")
    key = settings.create_key_wrapper().unwrap(wrapped, context)
    _ssh(
        "head -n 1 | base64 -d | cryptsetup refresh --key-file - "
        f"--keyfile-size {len(key)} {flags} {MAPPING}",
        base64.b64encode(key).decode() + "\n",
    )


def main() -> None:
    asked = options(__doc__, rounds=3, records=40_000)
    with LAB.up("--driver", "uml", "--zookeepers", "1", "--brokers", "2", "--data-disks", "1"):
        _disable_guard()
        _map_unencrypted()
        print(measure([PLAIN, *FLAGS], asked.rounds, _measure_disk), flush=True)
        print(measure([PLAIN, CHOSEN], asked.rounds, lambda: _measure_broker(asked.records)))


if __name__ == "__main__":
    main()
