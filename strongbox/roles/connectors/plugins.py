"""Plugins as workers install them: declared archives, and the converter for message encryption."""

from __future__ import annotations

import base64
import gzip
import hashlib
import io
import shlex
import tarfile
import zipfile
import zlib
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import override

from strongbox.roles.connect.files import PLUGINS
from strongbox.system.archive_spec import Archive

_ROLE_DIR = Path(__file__).parent
#: The converter's name among plugins; a declared plugin of that name replaces it.
MESSAGES = "messages"
_SERVICES = "META-INF/services"
# Compiled with the Java runtime's own compiler module, like strongbox's other classes.
_BUILD = """\
set -eu; umask 022
mkdir -p {base}; rm -rf {base}/.incoming.*
work=$(mktemp -d {base}/.incoming.XXXXXX); trap 'rm -rf "$work"' EXIT
base64 -d | tar --extract --gzip --touch --no-same-owner --directory "$work"
jars=$(printf '%s:' {libs}/kafka-clients-*.jar {libs}/connect-api-*.jar {libs}/slf4j-api-*.jar \
"$work"/dist/*.jar)
{java} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UseBASE64Intrinsics \
-m jdk.compiler/com.sun.tools.javac.Main \
-Xlint:-options --source 17 --target 17 -encoding UTF-8 -proc:none -cp "$jars" \
-d "$work/classes" "$work"/sources/*/*.java
(cd "$work/classes" && python3 -I -m zipfile -c ../dist/kafka-strongbox-messages.jar *)
chmod 755 "$work/dist"; sync -f "$work/dist"
mv -T "$work/dist" {target}"""


@dataclass(frozen=True)
class _StagedArchive(Archive):
    folder: str = ""

    @property
    @override
    def install_base_dir(self) -> str:
        return self.folder

    @property
    @override
    def directory(self) -> str:
        return f"{self.folder}/.incoming.plugin"  # the next installation removes .incoming.*

    @property
    @override
    def unpack_command(self) -> str:
        return 'mv "$work/archive" "$work/dist/archive"'


@dataclass(frozen=True)
class PluginArchive(Archive):
    """A declared plugin's archive. Its parent folder goes on the plugin path, and holds no other
    plugin.
    """

    plugin: str = ""
    allow_missing_classes: bool = False

    @property
    @override
    def install_base_dir(self) -> str:
        return f"{PLUGINS}/{self.sha512[:16]}"

    @property
    @override
    def directory(self) -> str:
        return f"{self.install_base_dir}/{self.plugin}"

    @property
    def is_jar(self) -> bool:
        return self.source.lower().endswith(".jar")

    @property
    def staged(self) -> Archive:
        """This archive as one that is copied to the worker and verified, but not unpacked."""
        return _StagedArchive(
            self.source, self.sha512, holds="archive", folder=self.install_base_dir
        )

    @property
    def has_encryption_converter(self) -> bool:
        """Whether this plugin is a build of the message encryption library."""
        return self.plugin == MESSAGES or any(
            "kafka-strongbox-messages" in name for name in _archive_entry_names(self.source)
        )


@cache
def _archive_entry_names(source: str) -> list[str]:
    """Return the entry names in a local archive; empty for a URL or an unreadable file."""
    try:
        if zipfile.is_zipfile(source):
            with zipfile.ZipFile(source) as zipped:
                return zipped.namelist()
        with tarfile.open(source) as tar:
            return tar.getnames()
    except OSError, EOFError, tarfile.TarError, zipfile.BadZipFile, zlib.error:
        return []


@dataclass(frozen=True)
class EncryptionConverter:
    """The Connect converter plugin for ``"encrypted": True``, which supports age and Vault keys.

    Each worker compiles it from the sources in this package, for each Kafka archive.
    """

    java: str
    libs: str

    @property
    def base(self) -> str:
        digest = hashlib.sha256(_source_tarball() + self.libs.encode())
        return f"{PLUGINS}/{digest.hexdigest()[:16]}"

    @property
    def directory(self) -> str:
        return f"{self.base}/{MESSAGES}"

    @property
    def build_command(self) -> str:
        """The shell command that compiles and atomically installs the converter.

        Run it as root, with `base64_source_tarball` on stdin.
        """
        java = shlex.quote(self.java)
        return _BUILD.format(base=self.base, target=self.directory, java=java, libs=self.libs)

    @property
    def base64_source_tarball(self) -> str:
        return base64.b64encode(gzip.compress(_source_tarball())).decode()


@cache
def _source_tarball() -> bytes:
    """Return a reproducible tar file of the converter's sources, resources and jars."""
    files = {f"dist/{jar.name}": jar.read_bytes() for jar in (_ROLE_DIR / "jars").glob("*.jar")}
    for module in ("messages", "age"):
        root = _ROLE_DIR / "converter" / module
        for path in root.glob("java/**/*.java"):
            # That class is for the console producer, whose API workers may not have.
            if path.name != "EncryptingLineReader.java":
                files[f"sources/{path.parent.name}/{path.name}"] = path.read_bytes()
        for path in root.glob(f"resources/{_SERVICES}/*"):
            name = f"classes/{_SERVICES}/{path.name}"
            files[name] = files.get(name, b"") + path.read_bytes().strip() + b"\n"
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for name, content in sorted(files.items()):
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o644
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
