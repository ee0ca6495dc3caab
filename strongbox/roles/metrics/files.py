"""Renders node_exporter's systemd units, its configuration and the certificate metrics script.
Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.operator_io.mask_secrets import mask_text_secrets
from strongbox.roles.metrics.settings import MetricsSettings
from strongbox.services.host.disk_failures import UNITS_WITH_DATA, locate_records
from strongbox.services.java_service import load_role_templates
from strongbox.system.archive_spec import Archive, describe_archive
from strongbox.system.distros import PackageNeed

PACKAGES = (PackageNeed.EXPORTER, PackageNeed.BUS)
PROGRAM = "/usr/bin/prometheus-node-exporter"
#: The unit that the distribution's package ships.
PLAINTEXT_UNIT = "prometheus-node-exporter.service"
UNIT = "host-metrics"
CERTIFICATE_METRICS_SCRIPT = "/usr/local/lib/strongbox-certificates.py"
_CONFIG = f"/etc/strongbox/{UNIT}.yml"
_UNITS = "/etc/systemd/system"
_PATHS = {
    f"{name}.j2": f"{folder}/{name}"
    for name, folder in (
        (f"{UNIT}.yml", "/etc/strongbox"),
        (f"{UNIT}-look.service", _UNITS),
        (f"{UNIT}-look.timer", _UNITS),
        (f"{UNIT}.service", _UNITS),
    )
}
PATHS = (CERTIFICATE_METRICS_SCRIPT, *_PATHS.values())
SERVICE_LABELS_SCRIPT = "/usr/local/lib/strongbox-service-labels.py"
_ADDITIONAL_CERTIFICATES_UNIT = f"{_UNITS}/{UNIT}-look@.service"
#: The files that only shared hosts have.
SHARED_HOST_PATHS = (SERVICE_LABELS_SCRIPT, _ADDITIONAL_CERTIFICATES_UNIT)
_LABELLED = f"/run/{UNIT}"
_TEMPLATES = load_role_templates(Path(__file__).parent / "templates")


@dataclass(frozen=True)
class MetricsHost:
    """One host's node_exporter configuration.

    :param service: the host's main service. The exporter runs with the group of every service.
    :param root: the service's directory, on an encrypted volume if there is one.
    :param mounts: the mount points without which no metrics are served.
    :param renew_fraction: a certificate is due for renewal once less than this fraction of its
        lifetime is left.
    :param redact: masks the secrets in the journal lines that a failed start shows.
    :param other_services: the other services of a shared host, whose directories are beside *root*.
    :param idle: those among them that do not run yet.
    :param guard: the start guard's command; empty if the volumes are unencrypted.
    """

    port: int
    service: str
    root: str
    mounts: Sequence[str]
    renew_fraction: float
    settings: MetricsSettings
    redact: Callable[[str], str] = field(default=mask_text_secrets, compare=False, repr=False)
    other_services: Sequence[str] = ()
    idle: Sequence[str] = ()
    guard: str = ""

    @property
    def running_other_services(self) -> list[str]:
        return [name for name in self.other_services if name not in self.idle]

    def get_root(self, service: str) -> str:
        return f"{Path(self.root).parent}/{service}"

    def get_textfile_directory(self, service: str) -> str:
        return exporter_directory_paths(self.get_root(service))[1]

    def get_textfile_pattern(self, service: str) -> str:
        """Return a pattern for the service's textfile directory, and its disks' records beside."""
        return f"{self.get_textfile_directory(service)}*"

    @property
    def services_with_data(self) -> list[str]:
        return [name for name in (self.service, *self.other_services) if name in UNITS_WITH_DATA]

    @property
    def disk_record_mounts(self) -> dict[str, str]:
        """Where node_exporter sees each folder with records of failed disks."""
        return {
            locate_records(name): f"{self.get_textfile_directory(name)}-disks"
            for name in self.services_with_data
        }

    @property
    def exporter_archive(self) -> Archive | None:
        """The node_exporter release archive to install instead of a package, if one is declared."""
        return resolve_exporter_archive(self.settings)

    @property
    def packages(self) -> Sequence[str]:
        return (PackageNeed.BUS,) if self.exporter_archive else PACKAGES

    @property
    def exporter_binary_path(self) -> str:
        return self.exporter_archive.installed_marker_path if self.exporter_archive else PROGRAM

    @property
    def store(self) -> str:
        """The path of the exporter's keystore, without a suffix."""
        return f"{exporter_directory_paths(self.root)[0]}/exporter"

    @property
    def textfile_directory(self) -> str:
        """The directory for the metrics files of the main service, and of the host."""
        return exporter_directory_paths(self.root)[1]


def resolve_exporter_archive(settings: MetricsSettings) -> Archive | None:
    """Return the node_exporter archive that the settings declare, or None. It may be absent.

    :raises ArchiveError: if its digest cannot be used.
    """
    source, digest = settings.archive, settings.archive_sha512
    return describe_archive(source, digest, holds="node_exporter") if source else None


def exporter_directory_paths(root: str) -> tuple[str, str]:
    """Return the exporter's keystore directory and textfile directory, below the
    service's *root*.
    """
    return f"{root}/exporter", f"{root}/metrics"


def exporter_directories(host: MetricsHost) -> list[ManagedDirectory]:
    keys, textfiles = exporter_directory_paths(host.root)
    return [
        # The keystore has the service's group, so this folder's group keeps the service out.
        ManagedDirectory(keys, "root", UNIT, "750"),
        ManagedDirectory(textfiles, host.service, host.service, "750"),
        *(
            ManagedDirectory(host.get_textfile_directory(it), it, it, "750")
            for it in host.other_services
        ),
        # The service's unit creates it too, but node_exporter may start first.
        *(ManagedDirectory(locate_records(it), it, it, "750") for it in host.services_with_data),
    ]


def exporter_command(host: MetricsHost) -> str:
    """Return the shell command that runs node_exporter. Further options can be appended."""
    collectors = ("cpu", "diskstats", "filesystem", "loadavg", "meminfo", "netdev", "time")
    units = "|".join(f"{name}[.]service" for name in (host.service, *host.running_other_services))
    units += "|host-(audit-keep|metrics-look).+"  # for the alert TimerFailing
    directory = _LABELLED if host.other_services else host.get_textfile_pattern(host.service)
    parts = (
        # Before version 1.5, as in Ubuntu 22.04, the option has another name.
        f"tls=--web.config.file; {host.exporter_binary_path} $tls= --version >/dev/null 2>&1 ||",
        f"tls=--web.config; exec {host.exporter_binary_path} --log.level=warn",
        f"--web.listen-address=:{host.port} $tls={_CONFIG} --collector.disable-defaults",
        *(f"--collector.{name}" for name in collectors),
        f'--collector.systemd "--collector.systemd.unit-include={units}"',
        f'--collector.textfile "--collector.textfile.directory={directory}"',
    )
    return " ".join(parts)


def _label_command(host: MetricsHost) -> str:
    """Return the shell command that labels the services' metrics in the background.

    If it ends, it kills node_exporter, so that systemd starts both again.
    """
    folders = [f'"{host.get_textfile_pattern(host.service)}"']
    folders += [f'"{it}={host.get_textfile_pattern(it)}"' for it in host.running_other_services]
    program = f"/usr/bin/python3 -I {SERVICE_LABELS_SCRIPT} {_LABELLED}"
    return f"{{ {' '.join((program, *folders))}; kill -KILL $$; }} & "


def render_exporter_files(host: MetricsHost) -> list[ManagedFile]:
    template_vars = {**vars(host), "store": host.store, "metrics_dir": host.textfile_directory}
    template_vars |= {
        "host": host,
        "command": (_label_command(host) if host.other_services else "") + exporter_command(host),
        "visible": exporter_directory_paths(host.root),
        "look": CERTIFICATE_METRICS_SCRIPT,
        "is_main": True,
    }
    programs = Path(__file__).parent / "host"
    texts = {CERTIFICATE_METRICS_SCRIPT: (programs / "cert_expiry_metrics.py").read_text("utf-8")}
    if host.other_services:
        texts[SERVICE_LABELS_SCRIPT] = (programs / "service_labels.py").read_text("utf-8")
        texts[_ADDITIONAL_CERTIFICATES_UNIT] = _TEMPLATES.get_template(
            f"{UNIT}-look.service.j2"
        ).render(
            template_vars,
            service="%i",
            root=host.get_root("%i"),
            is_main=False,
            metrics_dir=host.get_textfile_directory("%i"),
        )
    for name, path in _PATHS.items():
        texts[path] = _TEMPLATES.get_template(name).render(template_vars)
    return [ManagedFile(path, text.encode(), "root", "root", "644") for path, text in texts.items()]
