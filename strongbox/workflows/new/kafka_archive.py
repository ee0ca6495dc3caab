"""Gets Kafka's archive for a new cluster, only against a SHA-512 that does not come with it."""

from __future__ import annotations

import hashlib
import os
import re
import ssl
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path
from typing import BinaryIO
from urllib.request import urlopen

from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import escape_unprintable
from strongbox.system import archive_spec
from strongbox.system.archive_spec import ArchiveError

VERSION = "4.4.0"
_ZOOKEEPER_VERSION = "3.9.2"
_NAME = f"kafka_2.13-{VERSION}.tgz"
# The second has every release, but is slow.
_APACHE = ("https://downloads.apache.org/kafka", "https://archive.apache.org/dist/kafka")
_KNOWN_SHA512 = {
    "kafka_2.13-3.9.2.tgz": "01186a5086b5ae753811ee71808a797baec1303d4e0d4b1c0acf42c489654a7b"
    "8988136f8469d0b66f0be439f8e3e9b816171ea0b0d7a36462b07aa2d3ef0023",
    "kafka_2.13-4.4.0.tgz": "f5ceba8a265ab6bb2d68362b1f6859a95e15d60ef92ba83b43fdf065b557dc18"
    "e98d6383c15b9977320e25b3a2c8b6f11decb17b0fa6c0f163423793a0eb95cb",
}
_TIMEOUT_S, _MAX_BYTES = 60, 1 << 30


@dataclass(frozen=True)
class ArchiveSource:
    """:param places: a local path, or URLs to try in order."""

    name: str
    places: Sequence[str]
    sha512: str

    @classmethod
    def choose(
        cls, source: str | None, sha512: str | None, version: str = VERSION
    ) -> ArchiveSource:
        """Return where to get the archive, and its digest. Nothing is downloaded yet.

        :param source: a path or URL; by default, Apache's servers.
        :param sha512: a digest or its file; by default the file beside a path, or the known one.
        :param version: the release to get from Apache's servers.
        """
        urls = [f"{mirror}/{version}/kafka_2.13-{version}.tgz" for mirror in _APACHE]
        locations = [source] if source is not None else urls
        try:
            if is_url := archive_spec.is_url(locations[0]):
                archive_spec.validate_archive_source(locations[0])
            else:
                locations = [str(Path(locations[0]).expanduser().absolute())]
            name = locations[0].rpartition("/")[2]
            if not re.fullmatch(r"\w[\w.+-]*", name, re.ASCII):
                raise ArchiveError(f"its file needs a plain name, such as {_NAME}")
            if sha512 is None and (is_url or not Path(f"{locations[0]}.sha512").exists()):
                sha512 = _KNOWN_SHA512.get(name)
                if sha512 is None and (is_url or Path(locations[0]).exists()):
                    raise ArchiveError(f"the digest of {name} is not known: give it with --sha512")
            return cls(name, locations, archive_spec.resolve_archive(locations[0], sha512).sha512)
        except ValueError as error:
            raise OperatorError(f"Kafka's archive: {error}") from None

    def require_available(self) -> None:
        """Fail now if a file is damaged, or a download could not begin. Nothing is downloaded."""
        is_url = archive_spec.is_url(self.places[0])
        self._try_locations(lambda source: self.sha512 if is_url else _copy(source, lambda _: None))

    def fetch_into(self, folder: Path) -> None:
        """Write the archive and its .sha512 file into `folder`."""

        def save(source: BinaryIO) -> str:
            with (folder / self.name).open("wb") as file:
                return _copy(source, file.write)

        folder.mkdir(exist_ok=True)
        self._try_locations(save)
        (folder / f"{self.name}.sha512").write_text(f"{self.sha512}  {self.name}\n")

    def _try_locations(self, read: Callable[[BinaryIO], str]) -> None:
        """Open one place after another, until `read` returns the expected digest."""
        failures, trust = [], ""
        for location in self.places:
            try:
                with _open(location) as source:
                    digest = read(source)
            except (OSError, HTTPException, ValueError) as error:
                reason = getattr(error, "reason", None) or getattr(error, "strerror", None) or error
                failures.append(f"{location}: {escape_unprintable(str(reason))}")
                if isinstance(reason, ssl.SSLCertVerificationError):
                    trust = f"{_advise_root_certificates(sys.platform)}; or "
                continue
            if digest == self.sha512:
                return
            failures.append(f"{location} has SHA-512 {digest[:16]}…, expected {self.sha512[:16]}…")
        raise OperatorError(
            f"{'; '.join(failures)}: {trust}get the archive and its .sha512 file another way, and "
            "name it with --archive"
        )


def _advise_root_certificates(platform: str) -> str:
    folder = f"/Applications/Python {sys.version_info.major}.{sys.version_info.minor}"
    install = (
        f"with Python from python.org, run `open '{folder}/Install Certificates.command'`"
        if platform == "darwin"
        else "install the package ca-certificates"
    )
    file = os.environ.get("SSL_CERT_FILE")
    trust = (
        f"add its CA certificate in PEM to {file}, which SSL_CERT_FILE names"
        if file
        else "set SSL_CERT_FILE to its CA certificate"
    )
    return f"{install}; for a company's proxy or mirror, {trust}"


def _open(location: str) -> BinaryIO:
    if "://" not in location:
        return Path(location).open("rb")
    # Verify as curl does on the hosts. Python 3.13 would reject many companies' CAs for their form,
    # and older versions a trusted CA that is not a root.
    context = ssl.create_default_context()
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    response: BinaryIO = urlopen(location, timeout=_TIMEOUT_S, context=context)
    return response


def _copy(source: BinaryIO, write: Callable[[bytes], object]) -> str:
    digest, size = hashlib.sha512(), 0
    while chunk := source.read(1 << 20):
        digest.update(chunk)
        write(chunk)
        if (size := size + len(chunk)) > _MAX_BYTES:
            raise ValueError("it is larger than 1 GiB")
    return digest.hexdigest()
