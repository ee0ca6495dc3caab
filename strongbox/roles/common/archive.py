"""Software archives: where they come from and how their SHA-512 is established.

Pure: no pyinfra, no host.
"""

from __future__ import annotations

import base64
import hashlib
import io
import re
import tarfile
import zlib
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from urllib.parse import urlsplit

from strongbox.roles.common.text import decode

SOFTWARE = "/opt/strongbox"
DIST_DIR = f"{SOFTWARE}/dist"
#: Shell that prints what is in the present folder, as `record` has it. The times come first: a
#: file that changes meanwhile must not have its new one beside its old digest. A link may have
#: none, so links come one by one.
LISTING = (
    "{ changed=$(find . -type f -printf '%C@\\n') && find . -type f -exec sha256sum {} + | "
    "{ echo \"$changed\" | paste -d ' ' - /dev/fd/3; } 3<&0 && "
    "find . ! -type d ! -type f -printf '%C@ ' "
    "\\( -exec sha256sum {} \\; -o -printf '-  %p\\n' \\); }"
)
_HEX = re.compile(r"[0-9a-f]{128}")
_DIGEST = re.compile(rf"\b{_HEX.pattern}\b")

#: Before 3.8.5 its client port keeps an old certificate until a restart, and before 3.8.6 whoever
#: controls reverse DNS can join the ensemble. Its POM asks for newer netty, commons-io and slf4j
#: than Kafka 3.9 has, but it calls nothing that those lack.
ZOOKEEPER = "zookeeper-3.8.6"
_JARS = Path(__file__).parent / "jars"
_OLD_ZOOKEEPER = re.compile(r"[^/]+/libs/zookeeper-3\.8\.[0-5]\.jar")
# Apache's Kafka 3.9.0, 3.9.1 and 3.9.2, by the first digits of their SHA-512: all have 3.8.4.
_APACHE = {"5324c1f44d4c84ea", "1ea204ba73411737", "01186a5086b5ae75"}


class ArchiveError(ValueError):
    """An archive or digest that cannot be used."""


def is_url(source: str) -> bool:
    return "://" in source


def check_source(source: str) -> str:
    """A validator of a setting that names an archive; no message shows a URL, as it may hold a
    password.

    The digest would find what is altered on the way over http, but only after root's curl has
    talked to whoever answered; and there is always the path on the operator's machine.

    :raises ValueError: with the remedy.
    """
    if not source or re.search(r"\s", source) or not source.isprintable():
        raise ValueError("must be a path or URL without whitespace")
    if not is_url(source):
        return source
    fetch = "download the archive to this machine and give its path"
    try:
        url = urlsplit(source)
        host = url.hostname if url.port is None or url.port else None
    except ValueError:
        host = None
    if not source.startswith("https://") or not host:
        raise ValueError(f"must be a URL that starts with https://HOST/, or a path: {fetch}")
    seen = f"which every user of the hosts could read in the arguments of curl: {fetch}"
    if "@" in url.netloc:
        raise ValueError(f"has a user or password in the URL, {seen}")
    if "?" in source or "#" in source:
        raise ValueError(f"has a query or fragment in the URL; it may hold a token, {seen}")
    return source


def check_digest(text: str) -> str:
    """A validator of the setting beside it, which `resolve` reads.

    :raises ValueError: with the remedy.
    """
    if not text or re.search(r"\s", text):
        raise ValueError("must be 128 hex digits or a path without whitespace")
    return text


@dataclass(frozen=True)
class Archive:
    """A gzipped tar file with one top folder.

    :param holds: what has to be in that.
    :param outdated: whether `ZOOKEEPER` takes the place of the one in it.
    :param names: of what is in it, unless only the hosts can read it or nobody needs to.
    """

    source: str
    sha512: str
    outdated: bool = False
    names: frozenset[str] = field(default=frozenset(), repr=False, compare=False)
    holds: str = "libs"

    @property
    def is_url(self) -> bool:
        return is_url(self.source)

    @property
    def base(self) -> str:
        """Folder in which it is unpacked."""
        return DIST_DIR

    @property
    def directory(self) -> str:
        """Where it lies on a host. The name tells all that is in it, so that no folder changes."""
        return f"{self.base}/{self.sha512[:16]}{f'-{ZOOKEEPER}' if self.outdated else ''}"

    @property
    def held(self) -> str:
        """There once the archive is installed."""
        return f"{self.directory}/{self.holds}"

    @property
    def libs(self) -> str:
        return f"{self.directory}/libs"

    @property
    def old_jar(self) -> str:
        """There when the hosts fetched an archive with ZooKeeper 3.8.4 that nothing is known of."""
        return f"{self.libs}/zookeeper-3.8.4.jar"

    @property
    def unpack_command(self) -> str:
        """Shell command that unpacks ``$work/archive`` into ``$work/dist``."""
        return (
            "tar --extract --gzip --no-same-owner --no-same-permissions --strip-components=1 "
            '--directory "$work/dist" --file "$work/archive"'
        )

    @property
    def renew_command(self) -> str:
        """Shell command that puts `jars`, from its stdin, in place of the old ones in ``libs``."""
        if not self.outdated:
            return ":"
        return (
            "rm libs/zookeeper-*.jar && base64 -d | tar --extract --gzip --no-same-owner "
            "--directory libs && chmod 644 libs/zookeeper-*.jar"
        )

    @cached_property
    def jars(self) -> str:
        """Those of `ZOOKEEPER`, packed and in base64; empty where they are not needed."""
        packed = io.BytesIO()
        if self.outdated:
            with tarfile.open(fileobj=packed, mode="w:gz") as tar:
                for jar in sorted(_JARS.iterdir()):
                    tar.add(jar, jar.name)
        return base64.b64encode(packed.getvalue()).decode()


def record(folder: str) -> str:
    """Where it is written down what was installed into a folder of `SOFTWARE`.

    Not in there: whoever can write to the software must not be able to write to this. Each line is
    a file's time of change, which nobody can choose, and what sha256sum says of it.
    """
    return f"/etc/strongbox/{folder.removeprefix(f'{SOFTWARE}/').replace('/', '-')}.sha256"


def parse_sha512(text: str, where: str, name: str = "") -> str:
    """The digest in *text*: bare hex, lines of ``sha512sum`` and its kind, or the format of
    ``gpg --print-md`` that Apache publishes (``name: D78ABB05 42736865 …`` over several lines).

    :param name: the archive's, which chooses among several lines.
    :raises ArchiveError: when there is not exactly one SHA-512 for it.
    """
    lines = [line for line in text.lower().splitlines() if _DIGEST.search(line)]
    if len(lines) > 1:
        lines = [line for line in lines if name.lower() in re.split(r"[\s*()/\\]+", line)]
        if not lines:
            raise ArchiveError(
                f"{where}: it has checksums of several files, but not of {name}: use this "
                "archive's checksum file"
            )
    found = _DIGEST.search(lines[0]) if lines else None
    digest = found[0] if found else re.sub(r"\s", "", text.partition(":")[2]).lower()
    if not _HEX.fullmatch(digest):
        raise ArchiveError(
            f"{where}: no SHA-512 in it (128 hex digits, sha512sum's or Apache's .sha512 format): "
            "use the .sha512 file that is published with the archive"
        )
    return digest


def resolve(source: str, sha512: str | None, holds: str = "libs") -> Archive:
    """The archive with its digest: given, in the file named, or beside a local archive.

    :raises ArchiveError: with the remedy, when archive or digest cannot be found.
    """
    digest = _digest(source, sha512)
    if holds != "libs":
        return Archive(source, digest, holds=holds)
    if digest[:16] in _APACHE:
        return Archive(source, digest, outdated=True)
    names = _names(source)
    return Archive(source, digest, any(map(_OLD_ZOOKEEPER.fullmatch, names)), names)


def _names(source: str) -> frozenset[str]:
    try:
        with tarfile.open(source) as archive:
            return frozenset(archive.getnames())
    except (OSError, EOFError, tarfile.TarError, zlib.error):
        # A URL, or no archive, which `check_local` or tar say when it is installed.
        return frozenset()


def _digest(source: str, sha512: str | None) -> str:
    if not is_url(source) and not Path(source).is_file():
        raise ArchiveError(
            f"{source} does not exist on this machine: download it, or correct the path"
        )
    if sha512 is None:
        beside = Path(f"{source}.sha512")
        if is_url(source) or not beside.is_file():
            raise ArchiveError(
                f"{source} has no digest: give its SHA-512 in the matching *archive_sha512 setting"
                + ("" if is_url(source) else f", or put {beside.name} beside it")
            )
        sha512 = str(beside)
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
        text = decode(file.read_bytes(), "replace")
    except OSError as error:
        raise ArchiveError(
            f"{file}: {error.strerror}: make this checksum file readable, or give the SHA-512 "
            "itself"
        ) from None
    except ValueError as error:
        raise ArchiveError(f"{file} {error}") from None
    return parse_sha512(text, str(file), source.rpartition("/")[2])


def check_local(archive: Archive) -> None:
    """Refuses a local archive whose bytes are not the ones expected.

    :raises ArchiveError: naming both digests.
    """
    with Path(archive.source).open("rb") as file:
        actual = hashlib.file_digest(file, "sha512").hexdigest()
    if actual != archive.sha512:
        raise ArchiveError(
            f"archive {archive.source} has SHA-512 {actual[:16]}…, expected "
            f"{archive.sha512[:16]}…: download it again, or correct its .sha512 file or "
            "*archive_sha512 setting; nothing was installed"
        )
