"""Measures client latency while certificates are renewed and CAs are rotated.

python -m bench.rotation [--rate 1050] [--seconds 60] [--controllers]

Creates a lab of containers (three ZooKeeper servers or controllers, three brokers). An idempotent
acks=all producer and a consumer that checks every message run throughout. Prints a Markdown table.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from bench.figures import table
from bench.own_lab import OwnLab, say
from lab.state import PROJECT

LAB = OwnLab("benchrot")
INVENTORY, ROTATE = "inventories/lab.py", "deploys/rotate_certs.py"
COLUMNS = {
    "seconds": "run (s)",
    "messages_per_second": "messages/s",
    "produce_errors": "produce errors",
    "lost": "lost",
    "duplicated": "duplicated",
    "latency_p99_ms": "p99 (ms)",
    "latency_max_ms": "highest (ms)",
    "restarts": "restarts",
    "isr_shrinks": "ISR shrinks",
    "elections": "ZooKeeper elections",
    "dropped": "client connections dropped",
}
# Counts ISR shrinks and elections, and prints the services' start times.
_SEEN = """
cat /srv/strongbox/kafka/logs/server.log* 2>/dev/null | grep -c 'Shrinking ISR'
cat /srv/strongbox/zookeeper/logs/zookeeper.log* 2>/dev/null | grep -c LOOKING
echo $(systemctl show -P ExecMainStartTimestampMonotonic kafka zookeeper kafka-controller)
"""


def _seen(lab: OwnLab) -> dict[str, list[str]]:
    return {host.name: lab.ssh(host.name, _SEEN).splitlines() for host in lab.lab.hosts()}


def _since(lab: OwnLab, before: dict[str, list[str]]) -> dict[str, int]:
    hosts = [(before[name], now) for name, now in _seen(lab).items()]
    return {
        "isr_shrinks": sum(int(now[0]) - int(then[0]) for then, now in hosts),
        "elections": sum(int(now[1]) - int(then[1]) for then, now in hosts),
        "restarts": sum(now[2] != then[2] for then, now in hosts),
    }


def under_load(rate: int, work: Any, *more: str, lab: OwnLab = LAB) -> dict[str, Any]:
    """Return the report of `lab.load` while *work* is done, and what it took.

    :param more: options of `lab.load`.
    """
    clients, before = lab.lab.clients, _seen(lab)
    with tempfile.TemporaryDirectory() as folder:
        done = Path(folder) / "done"
        load = subprocess.Popen(
            [sys.executable, "-m", "lab", "exec", "--", sys.executable, "-m", "lab.load",
             "--topic", "rotation", "--rate", str(rate), "--messages", "900000",
             "--client", str(clients / "demo/librdkafka.properties"),
             "--admin", str(clients / "admin/librdkafka.properties"), "--until", str(done), *more],
            cwd=PROJECT, env=lab.environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
            text=True,
        )  # fmt: skip
        time.sleep(5)  # the load is even by then
        began = time.monotonic()
        work()
        seconds = time.monotonic() - began
        done.touch()
        report: dict[str, Any] = json.loads(load.communicate(timeout=300)[0])
    # "Disconnected" while idle is not an error; a connection that breaks is.
    dropped = [line for line in report["client_errors"] if re.search("isconnect|reset|SSL", line)]
    return (
        report
        | _since(lab, before)
        | {
            "seconds": round(seconds, 1),
            "dropped": len(dropped),
            "produce_errors": len(report["produce_errors"]),
        }
    )


def _rotate(*data: str, expect: int = 0) -> None:
    options = [word for item in data for word in ("--data", item)]
    LAB.run("-m", "pyinfra", "-y", INVENTORY, ROTATE, *options, expect=expect)


def _identities() -> None:
    for name, options in (("admin", ["--operator"]), ("demo", [])):
        LAB.run("-m", "strongbox", "clients", "renew", "-i", INVENTORY, name,
             "--out", str(LAB.lab.clients), *options)  # fmt: skip


def measure(rate: int, seconds: int, controllers: bool) -> dict[str, dict[str, Any]]:
    found: dict[str, dict[str, Any]] = {}

    def take(name: str, work: Any) -> None:
        found[name] = under_load(rate, work)
        say(f"{name}: {json.dumps({key: found[name][key] for key in COLUMNS})}")

    at_once = "rotate_again_after_minutes=0"
    say("warming up")  # Java compiles what runs often
    under_load(rate, lambda: time.sleep(seconds))
    take("nothing, before", lambda: time.sleep(seconds))
    take("every certificate", lambda: _rotate("rotate=leaf", at_once))
    if not controllers:
        alone = "rotate_ca=zookeeper"
        take("zookeeper CA", lambda: _rotate("rotate=ca", alone, at_once))
    for name in ("cluster", "clients"):
        take(
            f"CA {name}, until identities change",
            lambda name=name: _rotate("rotate=ca", f"rotate_ca={name}", at_once, expect=1),
        )
        _identities()
        take(f"CA {name}, the rest", lambda name=name: _rotate("rotate=ca", f"rotate_ca={name}"))
    return found


def show(found: dict[str, dict[str, Any]]) -> None:
    rows = [(name, *(row[key] for key in COLUMNS)) for name, row in found.items()]
    print(table(("what", *COLUMNS.values()), rows))


def options(about: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=about)
    parser.add_argument("--rate", type=int, default=1050, help="messages a second")
    parser.add_argument("--seconds", type=int, default=60, help="of the time before, to compare")
    return parser


def main() -> None:
    parser = options(__doc__)
    parser.add_argument("--controllers", action="store_true", help="in ZooKeeper's place")
    arguments = parser.parse_args()
    with LAB.up("--driver", "nspawn", *(["--controllers", "3"] if arguments.controllers else [])):
        show(measure(**vars(arguments)))


if __name__ == "__main__":
    main()
