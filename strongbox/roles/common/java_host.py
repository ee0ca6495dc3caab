"""What decides what lies on a host for its Java service, and the files that are made of it.

Pure: no pyinfra, no host. The key and trust stores are the tls role's; here are only their paths.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any, ClassVar, Protocol

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from pydantic import AfterValidator, Field

from strongbox.roles.common import jvm
from strongbox.roles.common.archive import check_digest, check_source
from strongbox.roles.common.host.service import RENEWED as RENEWED
from strongbox.roles.common.host.service import STORES as STORES
from strongbox.roles.common.plan import ManagedDirectory, ManagedFile
from strongbox.roles.common.redacted_log import RedactedLog
from strongbox.roles.common.settings import CommonSettings, RoleSettings


class Store(Protocol):
    """Where the files of a store lie; ``password`` is empty with PEM."""

    @property
    def keystore(self) -> str: ...
    @property
    def truststore(self) -> str: ...
    @property
    def password(self) -> str: ...


def store_type(store: Store) -> str:
    return "PKCS12" if store.password else "PEM"


@dataclass(frozen=True)
class Recorded:
    """How Kafka's servers write down who uses them, as `Audit.java` does.

    :param period_s: after which they tell how often something went on.
    :param describes: questions too, such as for metadata.
    :param keep_gib: the most that records take on a host.
    """

    period_s: int = 900
    describes: bool = False
    keep_gib: float = 10


class Folders:
    """A service's folders on a host; its user has the service's name."""

    service: ClassVar[str]

    def __init__(self, base_dir: str) -> None:
        self.base_dir, self.root = base_dir, f"{base_dir}/{self.service}"
        self.data, self.tls = f"{self.root}/data", f"{self.root}/tls"
        self.logs, self.tmp = f"{self.root}/logs", f"{self.root}/tmp"  # noqa: S108
        self.uses = f"{self.logs}/uses"  # a file in which Kafka's servers note who uses them
        self.audit = f"{self.root}/audit"  # where they write it down for others
        self.config = f"/etc/strongbox/{self.service}"

    @property
    def records(self) -> ManagedDirectory:
        """Of those that have some. Whoever sends them on is in the service's group."""
        return ManagedDirectory(self.audit, self.service, self.service, "750")

    def directories(self, *more: ManagedDirectory) -> list[ManagedDirectory]:
        """Those that must be there before the stores are written."""
        user = self.service
        # What the service could exchange under root's hands is its own alone. It reads its stores
        # and cannot write them, so whoever takes it over can't make it trust others.
        return [
            *(ManagedDirectory(path, "root", user, "750")
              for path in (self.base_dir, self.root, self.tls)),
            *(ManagedDirectory(path, user, user) for path in (self.data, self.logs, self.tmp)),
            *more,
            ManagedDirectory("/etc/strongbox", "root", "root", "755"),
            ManagedDirectory(self.config, "root", user, "750"),
        ]  # fmt: skip


def templates(folder: Path) -> Environment:
    """A role's templates, which can include those of all units."""
    return Environment(
        loader=FileSystemLoader([folder, jvm.UNIT_TEMPLATES]),
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        auto_reload=False,
    )


def unmounted(unit: str) -> str:
    """Shell that ends with what to do when a volume that the unit needs is not mounted."""
    return (
        f'echo "$(uname -n): {unit} is not started, as a volume it needs is not mounted: '
        'run deploys/unlock.py, or deploys/site.py when it is new" >&2; exit 1'
    )


@dataclass(frozen=True)
class UnitGuard:
    """What keeps a unit from running beside its volumes.

    :param mounts: mount points without which the unit stays inactive.
    :param command: fails, and says why, when a folder does not lie on an encrypted device; run as
        root before each start.
    """

    mounts: tuple[str, ...] = ()
    command: str = ""


class ServiceSettings(RoleSettings):
    """Those of a service, with what every one has in the same words."""

    unit: ClassVar[str]  # of systemd; the account has the same name

    archive: Annotated[str, AfterValidator(check_source)] = Field(
        description="Kafka archive to install, which selects the version: a path on the "
        "operator's machine, or an https URL that each host downloads. It must be laid out like "
        "Apache's, with libs/."
    )
    archive_sha512: Annotated[str, AfterValidator(check_digest)] | None = Field(
        default=None,
        description="SHA-512 checksum of the archive: 128 hex digits, or a file in the format of "
        "sha512sum or of Apache's .sha512 files. Default: the checksum file next to the archive.",
    )
    jvm_options: Annotated[tuple[str, ...], AfterValidator(jvm.options)] = Field(
        default=(),
        strict=False,
        description="Additional JVM options. Java agents are refused, as are options that open a "
        "port (such as JMX), write memory to disk or change TLS.",
    )


@dataclass(frozen=True, kw_only=True)
class JavaHost(ABC):
    """
    :param settings: the service's own.
    :param software: the unpacked archive, with ``libs/`` in it.
    :param metrics: file that the process writes its own to; empty for none.
    """

    folders: ClassVar[type[Folders]]
    settings: Any
    common: CommonSettings
    software: str
    log: RedactedLog
    guard: UnitGuard | None = None
    metrics: str = ""
    recorded: Recorded = Recorded()

    def __str__(self) -> str:
        """As pyinfra prints it, when it tells what it asks."""
        return self.common.hostname

    @property
    def layout(self) -> Folders:
        return self.folders(self.common.base_dir)

    @property
    def written(self) -> Sequence[str]:
        """Folders that the service writes to."""
        return self.layout.data, self.layout.logs, self.layout.tmp

    @property
    @abstractmethod
    def store_files(self) -> Sequence[str]:
        """Those of key and trust stores that the process has to take over when they change, in the
        order of their names."""


def stores_digest_command(host: JavaHost) -> str:
    """Shell command that prints one SHA-256 over `JavaHost.store_files`, and what is missing."""
    return f"sha256sum {' '.join(host.store_files)} 2>&1 | sha256sum | cut -c1-64"


@dataclass(frozen=True)
class Rendered:
    """:param words: what the templates use beside the host's own."""

    host: JavaHost
    templates: Environment
    words: Mapping[str, Any]

    def text(self, template: str, **more: Any) -> bytes:
        words = {**vars(self.host), "host": self.host, "layout": self.host.layout}
        words |= {**self.words, **more}
        return self.templates.get_template(f"{template}.j2").render(words).encode()

    def of_config(self, *names: str) -> list[ManagedFile]:
        layout = self.host.layout
        return [
            ManagedFile(f"{layout.config}/{name}", self.text(name), "root", layout.service)
            for name in names
        ]

    def service(self, *files: ManagedFile) -> tuple[list[ManagedFile], dict[str, str]]:
        """Configuration and unit, and what the running process has to have recorded at its start:
        otherwise it must restart. Beside this it records a digest of its stores.

        The unit is the last: what it records must not be newer than what the process reads.

        :param files: those whose change needs a restart.
        """
        name = self.host.layout.service
        # The unit is hashed twice: as a file, and as what systemd has loaded, which is another
        # while daemon-reload is due. A digest can't contain itself, so this one is of the unit
        # without it.
        loaded = f"unit {sha256(self.text(f'{name}.service', record='')).hexdigest()}"
        path = f"/etc/systemd/system/{name}.service"
        recorded = f"/run/strongbox-{name}/started-with"
        record = (
            f"/bin/sh -c 'umask 077; {{ echo {loaded}; "
            f"sha256sum {' '.join([*(file.path for file in files), path])}; }} "
            f'| sha256sum | sed "s/ .*//; s/^/config /" >{recorded}; '
            f'echo "{STORES} $({stores_digest_command(self.host)})" >>{recorded}\''
        )
        # systemd would take $( for one of its own variables.
        unit = self.text(f"{name}.service", record=record.replace("$", "$$"))
        found = [*files, ManagedFile(path, unit, "root", "root", "644")]
        text = f"{loaded}\n" + "".join(f"{file.sha256}  {file.path}\n" for file in found)
        digest = sha256(text.encode()).hexdigest()
        return found, {"config": digest, **self.host.log.started_with}
