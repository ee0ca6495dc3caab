"""Renders the audit forwarder's files for a host: programs, configuration, units and certificates.

Pure, except that it reads ``audit_identity`` and ``audit_siem_ca_file`` on the operator's machine.
"""

from __future__ import annotations

import json
import ssl
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509

from strongbox.engine.bundler import bundle_program
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.settings import SettingsError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.mask_secrets import mask_text_secrets
from strongbox.operator_io.secret_source import SecretError, read_secret_file
from strongbox.pki import keystores
from strongbox.pki.keystores import StoreError
from strongbox.roles.audit.settings import AuditSettings
from strongbox.services.java_service import load_role_templates

UNIT = "host-audit"
PROGRAMS = {
    "siem_forwarder": "/usr/local/lib/strongbox-audit.py",
    "retention": "/usr/local/lib/strongbox-audit-keep.py",
}
CONFIG = f"/etc/strongbox/{UNIT}.json"
#: The CA certificates that verify the SIEM.
TRUSTED = f"/etc/strongbox/{UNIT}.pem"
_UNITS = [f"{UNIT}.service", f"{UNIT}-keep.service", f"{UNIT}-keep.timer"]
#: The retention job of each further service on a shared host.
ADDITIONAL_RETENTION_UNIT = f"/etc/systemd/system/{UNIT}-keep@.service"
PATHS = (*PROGRAMS.values(), CONFIG, *(f"/etc/systemd/system/{name}" for name in _UNITS))
_ROLE_DIR = Path(__file__).parent
_TEMPLATES = load_role_templates(_ROLE_DIR / "templates")


@dataclass(frozen=True)
class AuditedService:
    """A service on a host, with the folders that `AuditHost` describes.

    :param is_idle: it does not run yet.
    """

    service: str
    root: str
    records: str
    metrics_dir: str
    is_idle: bool = False


@dataclass(frozen=True)
class AuditHost:
    """The settings and paths from which a host's audit files are rendered.

    :param service: the host's main service. The forwarder runs with the group of every service.
    :param root: the service's folder, on an encrypted volume if there is one.
    :param mounts: the mount points that the forwarder requires.
    :param records: the folder of the service's audit log; empty if the service writes none.
    :param metrics_dir: the folder for node_exporter's text files; empty on a host without metrics.
    :param rules: the redaction rules for the host's own events.
    :param redact: masks the secrets in the journal lines that a failed start shows.
    :param replaces: the host whose volumes, with its audit logs, this one has taken over.
    :param other_services: the other services of a shared host.
    :param former_records: the folders in which services that have moved to another host may have
        left their audit log, by service.
    :param guard: the start guard's command; empty if the volumes are unencrypted.
    """

    settings: AuditSettings
    hostname: str
    service: str
    root: str
    mounts: Sequence[str]
    records: str
    metrics_dir: str
    rules: Sequence[str]
    redact: Callable[[str], str] = field(default=mask_text_secrets, compare=False, repr=False)
    replaces: str = ""
    other_services: Sequence[AuditedService] = ()
    former_records: Mapping[str, str] = field(default_factory=dict)
    guard: str = ""

    @property
    def services(self) -> list[AuditedService]:
        """All services of the host, the main one first."""
        return [
            AuditedService(self.service, self.root, self.records, self.metrics_dir),
            *self.other_services,
        ]

    @property
    def host_log_folder(self) -> str:
        """The folder of the host's own audit log and of the delivery offsets.

        It is outside the service's folder, in which no other user may own files.
        """
        return f"{Path(self.root).parent}/{UNIT}"

    @property
    def client_certificate_folder(self) -> str:
        """The folder of the client certificate that the forwarder presents to the SIEM."""
        return f"{self.root}/{UNIT}-tls"


def forwarder_keystore_path(root: str) -> str:
    """Return the path, without extension, of the forwarder's keystore in the service's folder
    *root*.
    """
    return f"{root}/{UNIT}-tls/sender"


def siem_client_key_and_cert_path(host: AuditHost) -> str:
    """Return the host's path for the key and certificate from ``audit_identity``."""
    return f"{host.client_certificate_folder}/company.pem"


def load_siem_client_certificate(host: AuditHost) -> x509.Certificate:
    """Read the host's certificate from ``audit_identity``."""
    content = _read_client_key_and_cert(host.settings.identity.replace("{host}", host.hostname))
    return x509.load_pem_x509_certificate(content)


def unused_tls_paths(host: AuditHost) -> list[str]:
    """Return the paths of keys and CA certificates that the current settings do not use."""
    store_path, settings = forwarder_keystore_path(host.root), host.settings
    paths = [] if settings.siem_ca_file else [TRUSTED]
    if not settings.siem:
        return [*paths, host.client_certificate_folder]
    if settings.identity:
        return [*paths, f"{store_path}.pem", f"{store_path}-trust.pem"]
    return [*paths, siem_client_key_and_cert_path(host)]


def unused_paths(host: AuditHost) -> list[str]:
    """Return the paths of all files that only other settings, or other services, would use."""
    names = [*host.former_records, *(() if host.other_services else (host.service,))]
    unit = [] if host.other_services else [ADDITIONAL_RETENTION_UNIT]
    return [*unused_tls_paths(host), *map(_retention_config_path, names), *unit]


def _retention_config_path(service: str) -> str:
    return f"/etc/strongbox/{UNIT}-{service}.json"


def audit_directories(host: AuditHost) -> list[ManagedDirectory]:
    # The key has the service's group, so this folder's group keeps the service out.
    tls_directory = ManagedDirectory(host.client_certificate_folder, "root", UNIT, "750")
    return [
        ManagedDirectory(host.host_log_folder, UNIT, UNIT, "750"),
        *([tls_directory] if host.settings.siem else []),
    ]


def problems(settings: AuditSettings, hostname: str) -> list[str]:
    """Return a line for each unusable SIEM certificate or CA file on the operator's machine."""
    found = []
    for given, read in (
        (settings.siem_ca_file, _read_ca_file),
        (settings.identity.replace("{host}", hostname), _read_client_key_and_cert),
    ):
        try:
            if given:
                read(given)
        except SettingsError as error:
            found.append(str(error))
    return found


def render_audit_files(host: AuditHost) -> list[ManagedFile]:
    """Return the programs, certificates, configuration and units of the audit log for a host.

    :raises SettingsError: if a file on the operator's machine cannot be used.
    """
    template_vars = {
        **vars(host),
        "own": host.host_log_folder,
        "config": CONFIG,
        "receiver": host.settings.siem,
        "services": host.services,
        "keeper_config": _retention_config_path(host.service) if host.other_services else CONFIG,
    }
    template_vars |= {"program": PROGRAMS["siem_forwarder"], "keeper": PROGRAMS["retention"]}
    managed = [
        ManagedFile(
            path, bundle_program(_ROLE_DIR / f"host/{name}.py").encode(), "root", "root", "644"
        )
        for name, path in PROGRAMS.items()
    ]
    identity = f"{forwarder_keystore_path(host.root)}.pem"
    if host.settings.siem and host.settings.identity:
        identity = siem_client_key_and_cert_path(host)
        content = _read_client_key_and_cert(host.settings.identity.replace("{host}", host.hostname))
        managed.append(ManagedFile(identity, content, "root", host.service, "640", secret=True))
    if host.settings.siem_ca_file:
        content = _read_ca_file(host.settings.siem_ca_file)
        managed.append(ManagedFile(TRUSTED, content, "root", "root", "644"))
    texts = {CONFIG: _render_config(host, identity, host.services)}
    texts |= {
        f"/etc/systemd/system/{name}": _TEMPLATES.get_template(f"{name}.j2").render(template_vars)
        for name in _UNITS
    }
    if host.other_services:
        # Each retention job runs as its service, and can read no other service's log.
        texts |= {
            _retention_config_path(item.service): _render_config(host, identity, [item])
            for item in host.services
            if item.records
        }
        root = f"{Path(host.root).parent}/%i"
        texts[ADDITIONAL_RETENTION_UNIT] = _TEMPLATES.get_template(
            f"{UNIT}-keep.service.j2"
        ).render(
            template_vars,
            service="%i",
            root=root,
            records=f"{root}/audit",
            other_services=(),
            metrics_dir=host.metrics_dir and f"{root}/metrics",
            keeper_config=_retention_config_path("%i"),
        )
    return managed + [
        ManagedFile(path, text.encode(), "root", "root", "644") for path, text in texts.items()
    ]


def _render_config(host: AuditHost, identity: str, services: Sequence[AuditedService]) -> str:
    """Return the configuration for the logs of some services. The host's own log goes with its
    main service.
    """
    first, *additional = services
    kind, _, address = host.settings.siem.partition("://")
    name, _, port = address.partition(":")
    folders = {item.service: item.records for item in services if item.records}
    if first.service == host.service:
        folders["host"] = host.host_log_folder
    data = {
        "host": host.hostname,
        "unit": first.service,
        **({"further_units": [item.service for item in additional]} if additional else {}),
        "receiver": {"kind": kind, "host": name, "port": int(port)} if kind else None,
        "trusted": TRUSTED if host.settings.siem_ca_file else "",
        "identity": identity,
        "folders": folders,
        "places": f"{host.host_log_folder}/places",
        "keep": {"days": host.settings.keep_days, "gib": host.settings.keep_gib},
        "period_s": host.settings.period_s,
        "metrics": f"{first.metrics_dir}/audit.prom" if first.metrics_dir else "",
        "rules": [*host.rules],
    }
    return json.dumps(data, indent=2) + "\n"


def _read_client_key_and_cert(file: str) -> bytes:
    path = Path(file).expanduser()
    try:
        content = read_secret_file(path, "audit_identity: the")
        # Checks that key and certificate match. The empty password prevents a prompt for an
        # encrypted key.
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(path, password="")
    except SecretError as error:
        raise SettingsError(str(error)) from None
    except OSError as error:
        raise SettingsError(
            f"audit_identity: {file}: {error}: the file must contain a client certificate and its "
            "unencrypted private key, in PEM"
        ) from None
    return content


def _read_ca_file(file: str) -> bytes:
    try:
        return keystores.encode_pem_certificates(
            keystores.parse_certificates_any_format(read_file(Path(file).expanduser()))
        )
    except (OSError, StoreError) as error:
        reason = getattr(error, "strerror", None) or error
        raise SettingsError(
            f"audit_siem_ca_file: {file}: {reason}: the file must contain the CA certificates that "
            "verify the SIEM, in PEM"
        ) from None
