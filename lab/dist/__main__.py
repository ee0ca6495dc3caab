"""Builds Kafka's archive when it is not there.

``python -m lab.dist [--release 4.4.0] [--output DIR] [--pin]``.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from lab.dist.maven import fetch
from lab.dist.pack import DistError, check, digest, pack, read_checksums, write_checksums
from lab.state import PROJECT, lock_folder

OUTPUT = PROJECT / ".lab" / "dist"


@dataclass(frozen=True)
class Release:
    """A Kafka release, with a folder that lists its jars and their digests."""

    version: str
    folder: Path

    @property
    def top(self) -> str:
        return f"kafka_2.13-{self.version}"

    @property
    def archive(self) -> str:
        return f"{self.top}.tgz"

    @property
    def pom(self) -> Path:
        return self.folder / "pom.xml"

    @property
    def checksums(self) -> Path:
        return self.folder / "checksums.sha512"

    def pinned(self) -> str:
        """The SHA-512 of the archive that `build` makes."""
        return read_checksums(self.checksums.read_text())[self.archive]


#: An old release for takeover tests, the last with ZooKeeper, and the default.
KAFKA_2, KAFKA_3, KAFKA_4 = (
    Release(version, Path(__file__).parent / version) for version in ("2.8.2", "3.9.2", "4.4.0")
)
#: Only MirrorMaker, which the archive of `KAFKA_4` lacks.
MIRRORMAKER_4 = Release("4.3.0", Path(__file__).parent / "4.3.0")
#: The patch release before `KAFKA_3`, for upgrade tests.
KAFKA_3_PREVIOUS = Release("3.9.1", Path(__file__).parent / "3.9.1")
#: The release line before `KAFKA_4`, for upgrade tests. Users cannot install it.
KAFKA_4_PREVIOUS = Release("4.3.2", Path(__file__).parent / "4.3.2")


def build(
    output: Path = OUTPUT,
    pin: bool = False,
    say: Callable[[str], None] = partial(print, flush=True),
    release: Release = KAFKA_3,
) -> Path:
    """Return the archive in *output*, building it unless it has the pinned digest.

    Its SHA-512 is written beside it, in sha512sum's format.

    :param pin: trust the downloaded jars, and record their digests.
    :raises DistError: if a jar or the archive differs from its pin; no archive is written then.
    """
    archive = output / release.archive
    pins = {} if pin else read_checksums(release.checksums.read_text())
    if not pin and digest(release.pom) != pins.get(release.pom.name):
        raise DistError(
            f"{release.pom.name} is not the one that {release.checksums.name} was made for: run "
            f"'{_pin(release)}', then look at what changed in that file"
        )
    with lock_folder(output, say):
        if archive.is_file() and digest(archive) == pins.get(archive.name):
            say(f"{archive} is there, with the pinned digest")
        else:
            pins = _assemble(release, archive, pins, say)
        beside = write_checksums({archive.name: pins[archive.name]})
        recorded = archive.with_name(f"{archive.name}.sha512")
        if not recorded.is_file() or recorded.read_text() != beside:
            recorded.write_text(beside)
    return archive


def unpack(folder: Path, release: Release = KAFKA_3, only: str = "*") -> Path:
    """Unpack the archive, building it if necessary, and return the folder of its jars.

    :param only: a pattern of the files to unpack.
    """
    archive = build(say=lambda _: None, release=release)
    subprocess.run(["tar", "-C", folder, "-xf", archive, "--wildcards", only], check=True)
    return folder / release.top / "libs"


def _pin(release: Release) -> str:
    return f"python -m lab.dist --release {release.version} --pin"


def _assemble(
    release: Release, archive: Path, pins: dict[str, str], say: Callable[[str], None]
) -> dict[str, str]:
    """Build the archive and return its pins; without pins, those of the downloaded jars."""
    work = archive.with_name(".building")
    shutil.rmtree(work, ignore_errors=True)  # of a run that was killed
    work.mkdir()
    try:
        say("fetching Kafka's jars through Maven (about a minute the first time)")
        jars = fetch(release.pom, work, [name for name in pins if name.endswith(".jar")], say)
        if pins:
            check(jars, pins)
            say(f"{len(jars)} jars have the pinned digests; packing")
        built = work / archive.name
        pack(jars, release.top, built)
        if not pins:
            pins = {file.name: digest(file) for file in (release.pom, *jars, built)}
            release.checksums.write_text(write_checksums(pins))
            say(
                f"pinned {len(jars)} jars and the archive in {release.checksums.name}: "
                "look at its changes"
            )
        elif digest(built) != pins.get(archive.name):
            raise DistError(
                f"the jars are right but {archive.name} is not: after a change to how it is packed "
                f"run '{_pin(release)}'"
            )
        built.replace(archive)
    finally:
        shutil.rmtree(work, ignore_errors=True)
    say(f"{archive}: {archive.stat().st_size / 1e6:.0f} MB")
    return pins


def main() -> None:
    # Not at the top: earlier releases, which lack it, import this module in upgrade tests.
    from strongbox.operator_io.progress import start_progress

    parser = argparse.ArgumentParser(
        prog="python -m lab.dist",
        description="Builds Kafka's archive from Maven Central, unless it is there.",
    )
    known = (KAFKA_2, KAFKA_3_PREVIOUS, KAFKA_3, KAFKA_4_PREVIOUS, KAFKA_4, MIRRORMAKER_4)
    releases = {release.version: release for release in known}
    parser.add_argument(
        "--release", choices=releases, default=KAFKA_3.version, help="of Kafka (%(default)s)"
    )
    parser.add_argument(
        "--output", type=Path, default=OUTPUT, metavar="DIR", help="where the archive goes"
    )
    parser.add_argument("--pin", action="store_true", help="after a change to pom.xml: take the "
                        "downloaded jars as trusted and record their digests in "
                        "checksums.sha512")  # fmt: skip
    arguments = parser.parse_args()
    start_progress()
    try:
        build(arguments.output, arguments.pin, release=releases[arguments.release])
    except DistError as error:
        sys.exit(f"lab.dist: {error}")
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        sys.exit(f"lab.dist: {where}{error.strerror}")
    except KeyboardInterrupt:
        print("lab.dist: stopped; nothing was left behind", file=sys.stderr)
        sys.exit(130)


if __name__ == "__main__":
    main()
