"""Describes software archives: their source, their SHA-512, and where hosts unpack them.

Uses neither pyinfra nor a host.
"""

from __future__ import annotations

import base64
import hashlib
import io
import re
import tarfile
import zlib
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cached_property
from pathlib import Path
from urllib.parse import urlsplit

from strongbox.operator_io.disk_cache import load_or_compute
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import decode_text

SOFTWARE = "/opt/strongbox"
DIST_DIR = f"{SOFTWARE}/dist"
#: Shell that lists the current folder in the format of `checksum_list_path`. The ctimes are read
#: first, so that a file that changes meanwhile cannot get its new ctime beside its old digest. A
#: link may have no digest, so links are handled one by one.
LISTING = (
    "{ changed=$(find . -type f -printf '%C@\\n') && find . -type f -exec sha256sum {} + | "
    "{ echo \"$changed\" | paste -d ' ' - /dev/fd/3; } 3<&0 && "
    "find . ! -type d ! -type f -printf '%C@ ' "
    "\\( -exec sha256sum {} \\; -o -printf '-  %p\\n' \\); }"
)
_HEX = re.compile(r"[0-9a-f]{128}")
_DIGEST = re.compile(rf"\b{_HEX.pattern}\b")

#: The bundled ZooKeeper. Before 3.8.5 the client port keeps an old certificate until a restart, and
#: before 3.8.6 anyone who controls reverse DNS can join the ensemble. Its POM asks for newer netty,
#: commons-io and slf4j than Kafka 3.9 has, but it calls nothing that those lack.
ZOOKEEPER = "zookeeper-3.8.6"
_JARS = Path(__file__).parent / "jars"
_OLD_ZOOKEEPER = re.compile(r"[^/]+/libs/zookeeper-3\.8\.[0-5]\.jar")
# The Kafka version of Apache's archives for Scala 2.13, by the first digits of their SHA-512. All
# contain ZooKeeper 3.8.4.
_APACHE = {"5324c1f44d4c84ea": "3.9.0", "1ea204ba73411737": "3.9.1", "01186a5086b5ae75": "3.9.2"}
_KAFKA_3_NAME = re.compile(r"\bkafka_2\.\d+-3\.[^/]*$")


class ArchiveError(ValueError):
    """An archive or digest that cannot be used."""


class ArchiveNeed(Enum):
    """What a run needs of the declared archives on the operator's machine."""

    NOTHING = auto()
    DIGEST = auto()  # it compares the hosts' software with the declared one
    FILE = auto()  # it may install them


def is_url(source: str) -> bool:
    return "://" in source


def validate_archive_source(source: str) -> str:
    """Validate a setting that names an archive: a local path, or an https URL without credentials.

    No message shows the URL, as it may hold a password. Plain http is refused: the digest would
    detect tampering, but only after curl, as root, has talked to an unauthenticated server. A path
    on the operator's machine is always an alternative.

    :raises ValueError: with the fix.
    """
    if not source or re.search(r"\s", source) or not source.isprintable():
        raise ValueError("must be a path or URL without whitespace")
    if not is_url(source):
        return source
    remedy = "download the archive to this machine and give its path"
    try:
        url = urlsplit(source)
        host = url.hostname if url.port is None or url.port else None
    except ValueError:
        host = None
    if not source.startswith("https://") or not host:
        raise ValueError(f"must be a URL that starts with https://HOST/, or a path: {remedy}")
    exposure = f"which every user of the hosts could read in the arguments of curl: {remedy}"
    if "@" in url.netloc:
        raise ValueError(f"has a user or password in the URL, {exposure}")
    if "?" in source or "#" in source:
        raise ValueError(f"has a query or fragment in the URL; it may hold a token, {exposure}")
    return source


def validate_digest_setting(text: str) -> str:
    """Validate the form of an ``archive_sha512`` setting, which `resolve_archive` later interprets.

    :raises ValueError: with the fix.
    """
    if not text or re.search(r"\s", text):
        raise ValueError("must be 128 hex digits or a path without whitespace")
    return text


@dataclass(frozen=True)
class Archive:
    """A software archive to install: a tar file, usually gzipped, with one top folder.

    :param sha512: empty if the archive is absent and no digest is declared.
    :param holds: an entry that the top folder must contain.
    :param outdated: its ZooKeeper jars are replaced by the bundled `ZOOKEEPER`.
    :param names: the archive's members; empty if only the hosts can read it, or they are not
        needed.
    :param is_local_kafka_3: by its file name. It gets the folder of an outdated archive whatever
        ZooKeeper it has, so that the folder is the same where the file is absent.
    """

    source: str
    sha512: str
    outdated: bool = False
    names: frozenset[str] = field(default=frozenset(), repr=False, compare=False)
    holds: str = "libs"
    is_local_kafka_3: bool = field(default=False, kw_only=True)

    @property
    def is_url(self) -> bool:
        return is_url(self.source)

    @property
    def is_absent(self) -> bool:
        """Whether it is a local file that does not exist, as in a fresh clone."""
        return not self.is_url and not Path(self.source).is_file()

    @property
    def version_by_digest(self) -> str:
        """The Kafka version, if the digest is that of a known Apache archive; else empty."""
        return _APACHE.get(self.sha512[:16], "")

    @property
    def install_base_dir(self) -> str:
        """The folder under which archives are unpacked on a host."""
        return DIST_DIR

    @property
    def directory(self) -> str:
        """The installation folder on a host. It is named after its content, so it never changes."""
        name = self.sha512[:16] or "unknown"
        suffix = f"-{ZOOKEEPER}" if self.outdated or self.is_local_kafka_3 else ""
        return f"{self.install_base_dir}/{name}{suffix}"

    @property
    def installed_marker_path(self) -> str:
        """A path that exists once the archive is installed."""
        return f"{self.directory}/{self.holds}"

    @property
    def libs_directory(self) -> str:
        return f"{self.directory}/libs"

    @property
    def old_zookeeper_jar(self) -> str:
        """The path at which the installed archive would have ZooKeeper 3.8.4's jar.

        The jar is not replaced if hosts downloaded an archive that strongbox does not know.
        """
        return f"{self.libs_directory}/zookeeper-3.8.4.jar"

    @property
    def unpack_command(self) -> str:
        """Shell command that unpacks ``$work/archive`` into ``$work/dist``."""
        return (
            "tar --extract --no-same-owner --no-same-permissions --strip-components=1 "
            '--directory "$work/dist" --file "$work/archive"'
        )

    @property
    def replace_zookeeper_jars_command(self) -> str:
        """Shell command that replaces the ZooKeeper jars in ``libs`` by
        `Archive.packed_zookeeper_jars`, read from stdin.
        """
        if not self.outdated:
            return ":"
        return (
            "rm libs/zookeeper-*.jar && base64 -d | tar --extract --gzip --no-same-owner "
            "--directory libs && chmod 644 libs/zookeeper-*.jar"
        )

    @cached_property
    def packed_zookeeper_jars(self) -> str:
        """The bundled ZooKeeper jars as a base64 tar file, or an empty string if they are not
        needed.
        """
        packed = io.BytesIO()
        if self.outdated:
            with tarfile.open(fileobj=packed, mode="w:gz") as tar:
                for jar in sorted(_JARS.iterdir()):
                    tar.add(jar, jar.name)
        return base64.b64encode(packed.getvalue()).decode()


def checksum_list_path(folder: str) -> str:
    """Return the path of the file that lists what was installed into a folder of `SOFTWARE`.

    It is outside that folder, so that write access to the software does not extend to the list.
    Each line has a file's ctime, which cannot be forged, and its ``sha256sum`` output.
    """
    return f"/etc/strongbox/{folder.removeprefix(f'{SOFTWARE}/').replace('/', '-')}.sha256"


def parse_sha512(text: str, where: str, name: str = "") -> str:
    """Extract the SHA-512 from the text of a checksum file.

    It may be bare hex, lines of ``sha512sum`` and similar tools, or the format of ``gpg
    --print-md`` that Apache publishes (``name: D78ABB05 42736865 …`` over several lines).

    :param name: the archive's file name, which selects among several lines.
    :raises ArchiveError: if there is no SHA-512 for the archive.
    """
    lines = [line for line in text.lower().splitlines() if _DIGEST.search(line)]
    if len(lines) > 1:
        lines = [line for line in lines if name.lower() in re.split(r"[\s*()/\\]+", line)]
        if not lines:
            raise ArchiveError(
                f"{where}: it has checksums of several files, but not of {name}: use this "
                "archive's checksum file"
            )
    match = _DIGEST.search(lines[0]) if lines else None
    digest = match[0] if match else re.sub(r"\s", "", text.partition(":")[2]).lower()
    if not _HEX.fullmatch(digest):
        raise ArchiveError(
            f"{where}: no SHA-512 in it (128 hex digits, sha512sum's or Apache's .sha512 format): "
            "use the .sha512 file that is published with the archive"
        )
    return digest


def resolve_archive(source: str, sha512: str | None, holds: str = "libs") -> Archive:
    """Return the `Archive` for a source, with its SHA-512.

    The digest is given directly, read from the named file, or read from beside a local archive.

    :raises ArchiveError: with the fix, if the archive or its digest cannot be found.
    """
    require_archive(Archive(source, ""), ArchiveNeed.FILE)
    return describe_archive(source, sha512, holds)


def require_archive(archive: Archive, need: ArchiveNeed) -> None:
    """Raise ArchiveError, with the fix, if an archive is absent and a run cannot do without it."""
    if not archive.is_absent or need is ArchiveNeed.NOTHING:
        return
    problem = f"{archive.source} does not exist on this machine: download it, or correct the path"
    if need is ArchiveNeed.FILE:
        raise ArchiveError(problem)
    if not archive.sha512:
        raise ArchiveError(
            f"{problem}. Its digest is enough for this run: commit it with `git add -f "
            f"{archive.source}.sha512`, or give it in the matching *archive_sha512 setting"
        )


def describe_archive(source: str, sha512: str | None, holds: str = "libs") -> Archive:
    """Like `resolve_archive`, but a local archive may be absent, and then its digest too.

    Its digest and its file name then stand in for its contents. See `require_archive`.
    """
    is_absent = Archive(source, "").is_absent
    given = sha512 or f"{source}.sha512"
    has_digest = _HEX.fullmatch(given.strip().lower()) or Path(given).is_file()
    digest = _find_sha512(source, sha512) if has_digest or not is_absent else ""
    if holds != "libs":
        return Archive(source, digest, holds=holds)
    is_local_kafka_3 = not is_url(source) and bool(_KAFKA_3_NAME.search(source))
    if digest[:16] in _APACHE or (is_absent and is_local_kafka_3):
        return Archive(source, digest, outdated=True)
    names = _list_tar_members(source, digest)
    outdated = any(map(_OLD_ZOOKEEPER.fullmatch, names))
    return Archive(source, digest, outdated, names, is_local_kafka_3=is_local_kafka_3)


def _list_tar_members(source: str, digest: str) -> frozenset[str]:
    def read() -> frozenset[str]:
        with tarfile.open(source) as archive:
            return frozenset(archive.getnames())

    try:
        file = Path(source).stat()
        version = (digest, file.st_dev, file.st_ino, file.st_size, file.st_ctime_ns)
        return load_or_compute(f"members of {Path(source).name}", version, read)
    except OSError, EOFError, tarfile.TarError, zlib.error:
        # A URL, or not a tar file: `verify_local_archive` or tar reports that at installation.
        return frozenset()


def _find_sha512(source: str, sha512: str | None) -> str:
    if sha512 is None:
        checksum_file = Path(f"{source}.sha512")
        if is_url(source) or not checksum_file.is_file():
            raise ArchiveError(
                f"{source} has no digest: give its SHA-512 in the matching *archive_sha512 setting"
                + ("" if is_url(source) else f", or put {checksum_file.name} beside it")
            )
        sha512 = str(checksum_file)
    if _HEX.fullmatch(sha512.strip().lower()):
        return sha512.strip().lower()
    file = Path(sha512)
    if not file.is_file():
        raise ArchiveError(
            f"{sha512!r} is neither a SHA-512 (128 hex digits) nor a file with one: give the "
            "archive's SHA-512, or the path of its .sha512 file, in the matching *archive_sha512 "
            "setting"
        )
    try:
        text = decode_text(read_file(file), "replace")
    except OSError as error:
        raise ArchiveError(
            f"{file}: {error.strerror}: make this checksum file readable, or give the SHA-512 "
            "itself"
        ) from None
    except ValueError as error:
        raise ArchiveError(f"{file} {error}") from None
    return parse_sha512(text, str(file), source.rpartition("/")[2])


def verify_local_archive(archive: Archive) -> None:
    """Check that a local archive has the expected SHA-512.

    :raises ArchiveError: naming both digests.
    """
    require_archive(archive, ArchiveNeed.FILE)
    with Path(archive.source).open("rb") as file:
        actual = hashlib.file_digest(file, "sha512").hexdigest()
    if actual != archive.sha512:
        raise ArchiveError(
            f"archive {archive.source} has SHA-512 {actual[:16]}…, expected "
            f"{archive.sha512[:16]}…: download it again, or correct its .sha512 file or "
            "*archive_sha512 setting; nothing was installed"
        )
