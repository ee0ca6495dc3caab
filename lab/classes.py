"""How Java starts quickly on the lab's hosts: options, and an archive of what the services load.

With that archive (class data sharing) Java neither reads jars nor checks classes at each start. It
is made with the hosts' image, of the classes that `FILE` lists. After a change of Kafka's release
``python -m lab.classes`` renews the list, on a lab that was provisioned with
STRONGBOX_LAB_CLASSES=1.
"""

from __future__ import annotations

import gzip
import os
import subprocess
import sys
from pathlib import Path

from lab.state import NSPAWN, UML, Lab, LabError, current

FILE = Path(__file__).with_name("classes.gz")
#: By the hosts' driver. An archive serves only who names the jars in the same order, and Java takes
#: that of the folder: of the names in guests, and of the machine's file system in containers.
ARCHIVES = {UML: "/usr/lib/lab/classes.jsa", NSPAWN: "/usr/lib/lab/as-found.jsa"}
# Where the services write down what they load.
_LOADED = "/srv/strongbox/{role}/logs/classes"
#: Not the quick compiler alone, with which Java encrypts 8 MB a second instead of 500.
OPTIMISED = "STRONGBOX_LAB_OPTIMISED"
# Memory costs a guest most when it is first used, so new objects get the same again and again.
_SHORT_LIVED = ("-XX:TieredStopAtLevel=1", "-Xmn24m")
# The collector that has no threads of its own. Kafka copies each key store in memory and encrypts
# its key again, which takes seconds with the quick compiler.
_QUICK = (
    "-XX:-UseG1GC",
    "-XX:+UseSerialGC",
    "-Dkeystore.pkcs12.keyPbeIterationCount=1",
)


def java_options(lab: Lab, role: str) -> list[str]:
    """More options for the service *role* of this lab."""
    compiler = () if os.environ.get(OPTIMISED) else _SHORT_LIVED
    if os.environ.get("STRONGBOX_LAB_CLASSES"):
        classes = [f"-XX:DumpLoadedClassList={_LOADED.format(role=role)}"]
    else:
        plan = lab.plan()
        classes = [f"-XX:SharedArchiveFile={ARCHIVES[plan.driver]}"] if plan else []
    return [*compiler, *_QUICK, *classes]


def read() -> str:
    """The list, as Java's ``-XX:SharedClassListFile`` has it."""
    return gzip.decompress(FILE.read_bytes()).decode()


def merge(lists: list[str]) -> str:
    """One list of several; a class comes after those it needs, as in each of them."""
    lines = [line for text in lists for line in text.splitlines() if not line.startswith("#")]
    return "".join(f"{line}\n" for line in dict.fromkeys(lines))


def _loaded(lab: Lab, host: str, role: str) -> str:
    command = [sys.executable, "-m", "lab", "--name", lab.name, "ssh", host, "sudo", "cat"]
    result = subprocess.run(
        [*command, _LOADED.format(role=role)], capture_output=True, text=True, check=False
    )
    if result.returncode != 0:
        raise LabError(f"{host} has no list: provision the lab with STRONGBOX_LAB_CLASSES=1")
    return result.stdout


def main() -> None:
    try:
        lab = current()
        lists = [_loaded(lab, "zk1", "zookeeper"), _loaded(lab, "kafka1", "kafka")]
    except LabError as error:
        sys.exit(f"lab.classes: {error}")
    FILE.write_bytes(gzip.compress(merge(lists).encode(), mtime=0))
    print(f"{FILE}: {merge(lists).count(chr(10))} lines")


if __name__ == "__main__":
    main()
