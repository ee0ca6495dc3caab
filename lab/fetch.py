"""Installs what runs hosts, and fetches what they are made from: ``python3 -m lab.fetch``.

`lab up` fetches the same when it was not done. This needs the standard library only, so it can go
on while the virtual environment is made. With ``tests`` after it, what those need comes too.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from lab import image, kernel, prerequisites
from lab.dist import __main__ as dist
from lab.state import LabError, current


def kafka(archives: Path, say: Callable[[str], None], release: dist.Release = dist.KAFKA_3) -> Path:
    """Kafka's archive, which is fetched when it is not there.

    :param archives: the folder of what labs have fetched.
    :raises LabError: when it cannot be had.
    """
    if not (archives / release.archive).exists():
        say("fetching Kafka's jars (once, about a minute)")
    return dist.build(archives, say=lambda _: None, release=release)


def main() -> None:
    def say(line: str) -> None:
        print(f"{line}\n", end="", flush=True)  # whole, though several threads speak

    programs = prerequisites.PROGRAMS if sys.argv[1:] == ["tests"] else prerequisites.LAB
    try:
        lab = current()
        prerequisites.main(prerequisites.IMAGE)
        with ThreadPoolExecutor(3) as pool:
            # It takes longest, so it begins before the other packages are there.
            parts: list[Future[object]] = [pool.submit(image.build, lab.images, say)]
            prerequisites.main(programs)
            parts.append(pool.submit(kernel.fetch, lab.archives, say))
            parts.append(pool.submit(kafka, lab.archives, say))
        for part in parts:
            part.result()
    except LabError as error:
        sys.exit(f"lab.fetch: {error}")


if __name__ == "__main__":
    main()
