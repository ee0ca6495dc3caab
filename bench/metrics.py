"""Measures the CPU time of metrics on an idle broker.

python -m bench.metrics [--partitions 1000] [--seconds 300]

Creates a lab of containers and prints a Markdown table. The reporter's CPU time is read by thread
name. The exporter is scraped every 30 s.
"""

from __future__ import annotations

import subprocess
import time
from dataclasses import dataclass

from bench.figures import options, table
from bench.own_lab import MAKE_TOPIC, OwnLab, say
from lab import network
from lab.state import PROJECT
from strongbox.pki.certificate_profiles import EXPORTER_NAME

LAB = OwnLab("benchmet")
FILE = "/srv/strongbox/kafka/metrics/kafka.prom"
# CPU time in hundredths of a second: the reporter's threads, the broker, the exporter.
COUNT = f"""
for unit in kafka host-metrics; do
pid=$(systemctl show -P MainPID $unit)
for task in /proc/$pid/task/*; do
echo "$unit $(cat $task/comm | tr ' ' _) $(sed 's/.*) //' $task/stat | cut -d' ' -f12,13)"
done; grep VmRSS /proc/$pid/status; done; grep -c . {FILE}
"""


@dataclass(frozen=True)
class Counted:
    seconds: dict[str, float]
    memory_mib: int
    series: int


def counted() -> Counted:
    lines = LAB.ssh("kafka1", COUNT).splitlines()
    tasks = [line.split() for line in lines if len(line.split()) == 4]

    def seconds(unit: str, name: str = "") -> float:
        chosen = (task for task in tasks if task[0] == unit and task[1].startswith(name))
        return sum(int(task[2]) + int(task[3]) for task in chosen) / 100

    memory = [int(line.split()[1]) for line in lines if line.startswith("VmRSS")]
    spent = {
        "writing metrics": seconds("kafka", "strongbox-metri"),
        "the broker in all": seconds("kafka"),
        "the exporter": seconds("host-metrics"),
    }
    return Counted(spent, memory[1] // 1024, int(lines[-1]))


def ask(folder: str) -> None:
    arguments = ["--cacert", "trusted.pem", "--cert", "identity.pem", "--key", "identity.pem"]
    arguments += ["--connect-to", "::kafka1.lab.test:"]
    subprocess.run(
        [*network.inside_with_names(LAB.lab), "curl", "-sS", "--fail", "-o", "/dev/null", *arguments,
         f"https://{EXPORTER_NAME}:9100/metrics"], cwd=folder, check=True,
    )  # fmt: skip


def main() -> None:
    asked = options(__doc__, partitions=1000, seconds=300)
    folder = PROJECT / ".lab" / LAB.name
    with LAB.up("--driver", "nspawn", "--controllers", "1", "--brokers", "1"):
        LAB.ssh("kafka1", MAKE_TOPIC)
        LAB.ssh("kafka1", "kafka-cli topics --create --topic many --replication-factor 1 "
                f"--partitions {asked.partitions}")  # fmt: skip
        LAB.run("-m", "strongbox", "metrics", "-i", "inventories/lab.py", "--out", str(folder))
        say(f"measuring for {asked.seconds} s")
        before, ends = counted(), time.monotonic() + asked.seconds
        while time.monotonic() < ends:
            ask(f"{folder}/lab")
            time.sleep(30)
        after = counted()
    minutes = asked.seconds / 60
    spent = {
        name: (total - before.seconds[name]) / minutes for name, total in after.seconds.items()
    }
    rows = [(name, f"{seconds:.2f}") for name, seconds in spent.items()]
    print(table(("processor time a minute", "s"), rows))
    print(f"\n{after.series} series; the exporter has {after.memory_mib} MiB")


if __name__ == "__main__":
    main()
