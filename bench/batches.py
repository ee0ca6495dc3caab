"""Compares a rolling restart in batches with one that takes one broker at a time, under load.

    python -m bench.batches [--brokers 12] [--rate 200]

Makes a lab of its own (a controller and brokers in three racks, containers). Prints a table in
Markdown. Ends by itself.
"""

from __future__ import annotations

import tempfile
from functools import partial
from pathlib import Path

from bench.figures import options
from bench.rotation import INVENTORY, LAB, show, under_load
from lab.state import PROJECT

_IN_RACKS = """\
import runpy
_lab = runpy.run_path({lab!r})
zookeepers, controllers, all = _lab["zookeepers"], _lab["controllers"], _lab["all"]
brokers = [
    (_name, _data | {{"kafka_rack": "abc"[_at % 3]}})
    for _at, (_name, _data) in enumerate(_lab["brokers"])
]
"""


def in_racks(folder: Path) -> str:
    """Write the lab's inventory with the brokers in three racks, and return its path."""
    inventory = folder / "lab.py"  # the name gives the hosts the settings of group_data/lab.py
    inventory.write_text(_IN_RACKS.format(lab=str(PROJECT / INVENTORY)))
    return str(inventory)


def main() -> None:
    asked = options(__doc__, brokers=12, rate=200)
    size = ("--driver", "nspawn", "--controllers", "1", "--brokers", str(asked.brokers))
    with LAB.up(*size), tempfile.TemporaryDirectory() as folder:
        pyinfra = partial(LAB.run, "-m", "pyinfra", "-y", in_racks(Path(folder)))

        def restart(heap_mib: int, batch: int) -> None:
            pyinfra("deploys/site.py", "--data", f"kafka_heap={heap_mib}m",
                    "--data", f"kafka_restart_batch={batch}")  # fmt: skip

        restart(300, asked.brokers)
        LAB.ssh("kafka1", "kafka-cli topics --create --topic bench --partitions 48")
        pyinfra("deploys/move_partitions.py")
        show({
            "one at a time": under_load(asked.rate, partial(restart, 302, 1)),
            "in batches": under_load(asked.rate, partial(restart, 304, asked.brokers)),
        })  # fmt: skip


if __name__ == "__main__":
    main()
