"""Cuts the power of all hosts under load, and counts what was acknowledged but is lost.

python -m bench.power_cut [--brokers 1] [--zookeeper 0] [--racks 0] [--cuts 5] [--control 0]

Creates a lab of guests with LUKS. Each has a broker, and a KRaft controller or, with --zookeeper 1,
a ZooKeeper server. --racks 1 has three brokers in three racks. Clients with a bundle's settings write
records, transactions and offsets, to topics whose segments roll every second. Four more producers
write small records at full speed. --control adds cuts with kafka_allow_acks_from_memory, which should
lose some. Exits with 1 if the default loses any.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from bench.acknowledged import PARTITIONS, SENDERS, TOPIC_PREFIX
from bench.batches import in_racks
from bench.figures import options, table
from bench.own_lab import OwnLab, say
from lab import lifecycle, network
from lab.consoles import format_fingerprint_option
from lab.state import PROJECT, Lab

_LOAD_S = 2
_PYINFRA = ("-m", "pyinfra", "-y")
#: Numbers, by the kind of write that carried them.
Numbers = dict[str, list[int]]


def format_create_topic(kind: str) -> str:
    """Return the shell command that creates the topic for a kind of write."""
    topic = f"--topic {TOPIC_PREFIX}{kind} --partitions {PARTITIONS} --config segment.ms=1000"
    return f"kafka-cli topics --create --if-not-exists {topic}"


def _build_client_command(lab: Lab, action: str) -> list[str]:
    client = ("-m", "bench.acknowledged", action, str(lab.clients / "admin/librdkafka.properties"))
    return [*network.inside_with_names(lab), sys.executable, *client]


def cut_under_load(
    lab: Lab, kinds: Sequence[str], prepare: Callable[[], object] = lambda: None
) -> Numbers:
    """Cut the power of all hosts at once while clients write, and return what was acknowledged.

    :param prepare: is called once they write.
    """
    with subprocess.Popen(
        [*_build_client_command(lab, "send"), *kinds],
        cwd=PROJECT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    ) as clients:  # fmt: skip
        assert clients.stdout
        if not clients.stdout.readline():
            raise RuntimeError("the clients could not write")
        prepare()
        time.sleep(_LOAD_S)
        _on_all_hosts(lab, lifecycle.driver(lab).cut)
        acknowledged: Numbers = json.loads(clients.communicate()[0])
    return acknowledged


def find_lost(lab: Lab, acknowledged: Numbers) -> Numbers:
    command = _build_client_command(lab, "find-lost")
    output = subprocess.check_output(
        command, cwd=PROJECT, input=json.dumps(acknowledged), text=True
    )
    lost: Numbers = json.loads(output)
    return lost


def _on_all_hosts(lab: Lab, action: Callable[..., object]) -> None:
    with ThreadPoolExecutor() as pool:
        [*pool.map(action, lab.hosts())]


def _restore_power(own: OwnLab, inventory: str) -> None:
    _on_all_hosts(own.lab, partial(lifecycle.start, own.lab, say=lambda _: None))
    driver = lifecycle.driver(own.lab)
    consoles = {host.name: driver.console(host) for host in own.lab.hosts()}
    own.run(*_PYINFRA, inventory, "deploys/unlock.py", *format_fingerprint_option(consoles))


def _measure(own: OwnLab, inventory: str, cuts: int) -> tuple[list[str], int]:
    """Return a cell for each kind of write, and the number of all lost ones."""
    acknowledged: Numbers = {kind: [] for kind in SENDERS}
    lost = {kind: set[int]() for kind in SENDERS}
    for number in range(1, cuts + 1):
        latest = cut_under_load(own.lab, [*SENDERS])
        for kind, numbers in latest.items():
            acknowledged[kind] += numbers
        _restore_power(own, inventory)
        # A lost record stays lost, so only the last search needs to read the earlier ones again.
        for kind, numbers in find_lost(own.lab, acknowledged if number == cuts else latest).items():
            lost[kind].update(numbers)
        cells = [f"{len(lost[kind]):,} of {len(acknowledged[kind]):,}" for kind in SENDERS]
        say(f"{time.strftime('%X')} cut {number}, lost: {', '.join(cells)}")
    return cells, sum(map(len, lost.values()))


def main() -> None:
    asked = options(__doc__, brokers=1, zookeeper=0, racks=0, cuts=5, control=0)
    own, count = OwnLab("powercut"), str(max(asked.brokers, 3) if asked.racks else asked.brokers)
    metadata = "--shared-zookeepers" if asked.zookeeper else "--shared-controllers"
    with (
        tempfile.TemporaryDirectory() as folder,
        own.up("--driver", "uml", "--brokers", count, metadata, count),
    ):
        inventory = in_racks(Path(folder)) if asked.racks else "inventories/lab.py"
        deploy_site = partial(own.run, *_PYINFRA, inventory, "deploys/site.py")
        if asked.racks:
            deploy_site()
        own.ssh("kafka1", " && ".join(map(format_create_topic, SENDERS)))
        cells, lost = _measure(own, inventory, asked.cuts)
        rows = [("Default", asked.cuts, *cells)]
        if asked.control:
            deploy_site("--data", "kafka_allow_acks_from_memory=True")
            rows.append(("From memory", asked.control, *_measure(own, inventory, asked.control)[0]))
        print(table(("Brokers", "Cuts", *(f"Lost {kind}" for kind in SENDERS)), rows))
    sys.exit(bool(lost))


if __name__ == "__main__":
    main()
