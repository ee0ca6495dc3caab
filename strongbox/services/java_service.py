"""The description of a Java service on one host, and the rendering of its configuration and unit.

Pure: no pyinfra, no host. The tls role owns the keystores and truststores; only their paths are
here.
"""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any, ClassVar, Protocol

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from pydantic import AfterValidator, BeforeValidator, Field, ValidationInfo, field_validator

from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.settings import WEAKER, CommonSettings, Names, RoleSettings
from strongbox.engine.templates import CachingEnvironment
from strongbox.services import jvm_option_validation, replaced_classes
from strongbox.services.host.disk_failures import UNITS_WITH_DATA, locate_record
from strongbox.services.host.service_state import STORES
from strongbox.services.log4j_redaction import RedactedLogConfig
from strongbox.system.archive_spec import validate_archive_source, validate_digest_setting

UNIT_TEMPLATES = Path(__file__).parent / "templates"
#: An empty folder that shows that a service was installed beside a broker. Only such a service is
#: removed when it is no longer declared.
BESIDE_BROKER_MARKER = "beside-broker"
_TIMEOUT_LINE = "^TimeoutStartSec="
# A short start timeout ends a run sooner, but must not make systemd stop a service at boot.
_MIN_UNIT_TIMEOUT_S = 150


class StoreFilePaths(Protocol):
    """The paths of a keystore, its truststore and its password file; ``password`` is empty with
    PEM.
    """

    @property
    def keystore(self) -> str: ...
    @property
    def truststore(self) -> str: ...
    @property
    def password(self) -> str: ...


def store_type(store: StoreFilePaths) -> str:
    return "PKCS12" if store.password else "PEM"


@dataclass(frozen=True)
class AuditOptions:
    """The options of the audit log that `AuditLog.java` writes on Kafka's servers.

    :param period_s: the interval after which repeated events are reported with their count.
    :param describes: also log requests that only describe, such as for metadata.
    :param keep_gib: the most disk space that audit events take on a host.
    """

    period_s: int = 900
    describes: bool = False
    keep_gib: float = 10


class ServiceFolders:
    """A service's folders on a host; its user has the service's name."""

    service: ClassVar[str]

    def __init__(self, base_dir: str, is_base_shared: bool = False) -> None:
        self.is_base_shared = is_base_shared  # other services use the base folder too
        self.base_dir, self.root = base_dir, f"{base_dir}/{self.service}"
        self.data, self.tls = f"{self.root}/data", f"{self.root}/tls"
        self.logs, self.tmp = f"{self.root}/logs", f"{self.root}/tmp"  # noqa: S108
        # the file in which Kafka's servers note which principals use them
        self.uses = f"{self.logs}/uses"
        self.audit = f"{self.root}/audit"  # where they write the audit log
        self.config = f"/etc/strongbox/{self.service}"
        self.beside_broker = f"{self.config}/{BESIDE_BROKER_MARKER}"

    @property
    def audit_directory(self) -> ManagedDirectory:
        """The audit log's folder, for services that have one. Its forwarder is in the service's
        group.
        """
        return ManagedDirectory(self.audit, self.service, self.service, "750")

    def directories(self, *more: ManagedDirectory) -> list[ManagedDirectory]:
        """Return the folders that must exist before the keystores are written."""
        user = self.service
        # Root works only in folders whose entries the service cannot swap. The service can read its
        # stores but not write them, so an attacker who controls it cannot make it trust other CAs.
        is_beside_broker = self.is_base_shared and user != "kafka"
        marker = (
            [ManagedDirectory(self.beside_broker, "root", user, "750")] if is_beside_broker else []
        )
        group, mode = ("root", "751") if self.is_base_shared else (user, "750")
        return [
            ManagedDirectory(self.base_dir, "root", group, mode),
            *(ManagedDirectory(path, "root", user, "750") for path in (self.root, self.tls)),
            *(
                ManagedDirectory(path, user, user, mode="700")
                for path in (self.data, self.logs, self.tmp)
            ),
            *more,
            ManagedDirectory("/etc/strongbox", "root", "root", "755"),
            ManagedDirectory(self.config, "root", user, "750"),
            *marker,
        ]


def load_role_templates(folder: Path) -> Environment:
    """Return the Jinja environment for a role's templates, which can include the shared unit
    templates.
    """
    templates = CachingEnvironment(
        loader=FileSystemLoader([folder, UNIT_TEMPLATES]),
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        auto_reload=False,
    )
    templates.filters["systemd_word"] = jvm_option_validation.quote_for_systemd
    templates.filters["property_value"] = _escape_property_value
    templates.tests["replacing_g1"] = jvm_option_validation.is_g1_replaced
    return templates


def _escape_property_value(value: str) -> str:
    """Escape a value for a Java properties file."""
    escaped = value.replace("\\", "\\\\")
    return f"\\{escaped}" if escaped.startswith(" ") else escaped


def fail_as_unmounted_command(unit: str) -> str:
    """Return shell that fails with advice because a volume that the unit needs is not mounted."""
    return (
        f'echo "$(uname -n): {unit} is not started, as a volume it needs is not mounted: run '
        '`strongbox run unlock`, or `strongbox run site` when it is new" >&2; exit 1'
    )


@dataclass(frozen=True)
class UnitGuard:
    """The conditions that keep a unit from starting without its encrypted volumes.

    :param mounts: mount points without which the unit stays inactive.
    :param command: run as root before each start; fails, and says why, if a folder is not on an
        encrypted device.
    """

    mounts: tuple[str, ...] = ()
    command: str = ""


class ServiceSettings(RoleSettings):
    """The settings that every Java service has: its archive and its JVM options."""

    unit: ClassVar[str]  # the systemd unit; the account has the same name

    archive: Annotated[str, AfterValidator(validate_archive_source)] = Field(
        description="Kafka archive to install, which selects the version: a path on the "
        "operator's machine, or an https URL that each host downloads. It must be laid out like "
        "Apache's, with libs/."
    )
    archive_sha512: Annotated[str, AfterValidator(validate_digest_setting)] | None = Field(
        default=None,
        description="SHA-512 checksum of the archive: 128 hex digits, or a file in the format of "
        "sha512sum or of Apache's .sha512 files. Default: the checksum file next to the archive.",
    )
    heap: str  # each service has its own default and least size
    jvm_options: Annotated[
        tuple[str, ...], BeforeValidator(jvm_option_validation.split_jvm_options)
    ] = Field(
        default=(),
        strict=False,
        description="Additional JVM options, as a list or as one text. They follow strongbox's "
        "own, so a repeated option wins, and may select another garbage collector than G1. "
        "Java agents are refused, as are options that open a port "
        "(such as JMX), write memory to disk or change TLS.",
    )

    @field_validator("jvm_options")
    @classmethod
    def _validate_jvm_options(
        cls, values: tuple[str, ...], info: ValidationInfo
    ) -> tuple[str, ...]:
        return jvm_option_validation.validate_jvm_options(
            values, info.data.get("heap", ""), cls.full_key("heap")
        )


class KafkaNodeSettings(ServiceSettings):
    """The settings that brokers and controllers share. Their keys begin with ``kafka_``."""

    apache_classes: Annotated[Names, AfterValidator(replaced_classes.validate_apache_classes)] = (
        Field(
            default=(),
            json_schema_extra=WEAKER,
            description="Weaker: brokers and controllers run Apache's version of these classes, "
            "and not strongbox's. "
            + " ".join(
                f"{item.name} gives up {item.protection}." for item in replaced_classes.REPLACEMENTS
            ),
        )
    )
    reviewed_classes: Annotated[
        dict[str, str], AfterValidator(replaced_classes.validate_reviewed_classes)
    ] = Field(
        default={},
        json_schema_extra=WEAKER,
        description="Weaker: brokers and controllers run strongbox's classes although the archive "
        "has changed these originals, and so lack any fix in them. Each has the digest that the "
        "refused run printed.",
    )


@dataclass(frozen=True, kw_only=True)
class JavaServiceHost(ABC):
    """Everything needed to render a Java service's files for one host.

    :param settings: the service's own settings.
    :param software: the unpacked archive, with ``libs/`` in it.
    :param metrics: the file to which the process writes its metrics; empty for none.
    :param is_software_known: False if an archive is absent and cannot be identified. Then
        `software` is no real path, and the host's files cannot be compared with the declared ones.
    :param is_host_shared: the host runs a broker and further services.
    :param new_properties: those of its properties that only its Kafka can validate.
    """

    folders: ClassVar[type[ServiceFolders]]
    settings: Any
    common: CommonSettings
    software: str
    log: RedactedLogConfig
    guard: UnitGuard | None = None
    metrics: str = ""
    recorded: AuditOptions = AuditOptions()
    is_software_known: bool = field(default=True, kw_only=True)
    is_host_shared: bool = False
    new_properties: tuple[str, ...] = ()

    def __str__(self) -> str:
        """Return the host name, which pyinfra prints among the arguments of a fact."""
        return self.common.hostname

    @property
    def layout(self) -> ServiceFolders:
        return self.folders(self.common.base_dir, self.is_host_shared)

    @property
    def writable_folders(self) -> Sequence[str]:
        """The folders that the service writes to."""
        return self.layout.data, self.layout.logs, self.layout.tmp

    @property
    def data_folders(self) -> Sequence[str]:
        """The folders whose I/O errors the service records: one on each of its disks."""
        if self.layout.service not in UNITS_WITH_DATA:
            return ()
        temporary = (self.layout.logs, self.layout.tmp)
        return [folder for folder in self.writable_folders if folder not in temporary]

    @property
    def disk_failure_records(self) -> dict[str, str]:
        """The file in which an I/O error is recorded, by data folder."""
        return {folder: locate_record(self.layout.service, folder) for folder in self.data_folders}

    @property
    @abstractmethod
    def keystore_and_truststore_files(self) -> Sequence[str]:
        """The keystore and truststore files that the process must reload when they change, sorted
        by name.
        """


def keystores_digest_command(host: JavaServiceHost) -> str:
    """Return a shell command that prints one SHA-256 over
    `JavaServiceHost.keystore_and_truststore_files`.

    A missing file changes the digest.
    """
    return f"sha256sum {' '.join(host.keystore_and_truststore_files)} 2>&1 | sha256sum | cut -c1-64"


@dataclass(frozen=True)
class ServiceFileRenderer:
    """Renders the configuration files and systemd unit of a service for one host.

    :param words: template variables in addition to the host's own fields.
    """

    host: JavaServiceHost
    templates: Environment
    words: Mapping[str, Any]

    def render_template(self, template: str, **more: Any) -> bytes:
        variables = {**vars(self.host), "host": self.host, "layout": self.host.layout}
        variables |= {**self.words, **more}
        return self.templates.get_template(f"{template}.j2").render(variables).encode()

    def render_config_files(self, *names: str) -> list[ManagedFile]:
        layout = self.host.layout
        return [
            ManagedFile(
                f"{layout.config}/{name}", self.render_template(name), "root", layout.service
            )
            for name in names
        ]

    def render_unit_and_startup_digests(
        self, *files: ManagedFile
    ) -> tuple[list[ManagedFile], dict[str, str]]:
        """Return the configuration files plus the systemd unit, and the digests of them that an
        up-to-date process has recorded at its start.

        A process that recorded other digests at its start must restart. It also records a digest of
        its keystores and truststores. The unit is written last, so that what it records is never
        newer than what the process reads.

        :param files: the files whose change needs a restart.
        """
        name = self.host.layout.service
        template = f"{name}.service"
        unit_path = f"/etc/systemd/system/{name}.service"
        # The unit is hashed twice: as a file, and as systemd has loaded it, which differs until
        # daemon-reload. A digest cannot contain itself, so the loaded unit is hashed without the
        # command that records it. Both leave out the timeout, which a running process is past.
        bare_unit = self.render_template(template, record="", timeout_s=0)
        loaded_unit_line = f"unit {sha256(bare_unit).hexdigest()}"
        record = _record_digests_command(self.host, loaded_unit_line, files, unit_path)
        unit = self.render_template(
            template,
            record=record.replace("$", "$$"),  # systemd would take $( for one of its own variables
            timeout_s=max(_MIN_UNIT_TIMEOUT_S, self.host.settings.start_timeout_s),
        )
        all_files = [*files, ManagedFile(unit_path, unit, "root", "root", "644")]
        digest = _compute_config_digest(loaded_unit_line, files, unit)
        return all_files, {"config": digest, **self.host.log.startup_digests}


def _record_digests_command(
    host: JavaServiceHost, loaded_unit_line: str, files: Sequence[ManagedFile], unit_path: str
) -> str:
    """Return the command with which a unit records, at each start, the digests of its
    configuration and keystores. `host.service_state.read_startup_digests` reads them.
    """
    record_path = f"/run/strongbox-{host.layout.service}/started-with"
    return (
        f"/bin/sh -c 'umask 077; {{ echo {loaded_unit_line}; "
        f"sha256sum {' '.join(file.path for file in files)}; "
        f"grep -av {_TIMEOUT_LINE} {unit_path}; }} "
        f'| sha256sum | sed "s/ .*//; s/^/config /" >{record_path}; '
        f'echo "{STORES} $({keystores_digest_command(host)})" >>{record_path}\''
    )


def _compute_config_digest(loaded_unit_line: str, files: Sequence[ManagedFile], unit: bytes) -> str:
    """Return the digest that `_record_digests_command` records on a host with these files."""
    file_lines = "".join(f"{file.sha256}  {file.path}\n" for file in files)
    unit_without_timeout = re.sub(f"(?m){_TIMEOUT_LINE}.*\n", "", unit.decode())
    return sha256(f"{loaded_unit_line}\n{file_lines}{unit_without_timeout}".encode()).hexdigest()
