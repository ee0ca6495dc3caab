"""Installs the lab's packages, and fetches its image, kernel and Kafka: ``python -m lab.fetch``.

The argument ``main-suite`` adds what `make test` needs, and ``tests`` what all tests need. Only
the standard library is used, so this can run while the virtual environment is created.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from lab import image, kernel, prerequisites
from lab.dist import __main__ as dist
from lab.state import LabError, current

#: 1 puts Kafka 4 into the image of new hosts, and 0 Kafka 3, whichever the lab declares.
WITH_KAFKA_4 = "STRONGBOX_LAB_KAFKA_4"
_TEST_PROGRAMS = {
    "main-suite": prerequisites.LAB | prerequisites.CHECK,
    "tests": prerequisites.PROGRAMS,
}


def preinstalled_release(has_zookeeper: bool = True) -> dist.Release:
    """Return the release that new hosts have in their image."""
    chosen = os.environ.get(WITH_KAFKA_4) or ("0" if has_zookeeper else "1")
    return dist.KAFKA_3 if chosen == "0" else dist.KAFKA_4


def kafka(archives: Path, say: Callable[[str], None], release: dist.Release = dist.KAFKA_3) -> Path:
    """Return Kafka's archive, building it if necessary.

    :param archives: the folder of downloads.
    :raises LabError: if it cannot be built.
    """
    if not (archives / release.archive).exists():
        say(f"fetching the jars of Kafka {release.version} (once, about a minute)")
    return dist.build(archives, say=lambda _: None, release=release)


def main() -> None:
    def say(line: str) -> None:
        print(f"{line}\n", end="", flush=True)  # one write, as several threads print

    if sys.argv[1:]:
        programs, releases = _TEST_PROGRAMS[sys.argv[1]], [dist.KAFKA_3, dist.KAFKA_4]
    else:
        programs, releases = prerequisites.LAB, [preinstalled_release()]
    try:
        lab = current()
        prerequisites.main(prerequisites.IMAGE)
        # Two Maven runs must not share the local repository at the same time.
        with ThreadPoolExecutor(2) as pool, ThreadPoolExecutor(1) as maven:
            # It takes longest, so it begins before the other packages are there.
            parts: list[Future[object]] = [pool.submit(image.build, lab.images, say)]
            prerequisites.main({name: programs[name] for name in ("java", "mvn")})
            parts += [maven.submit(kafka, lab.archives, say, release) for release in releases]
            prerequisites.main(programs)
            parts.append(pool.submit(kernel.fetch, lab.archives, say))
        for part in parts:
            part.result()
    except LabError as error:
        sys.exit(f"lab.fetch: {error}")


if __name__ == "__main__":
    main()
