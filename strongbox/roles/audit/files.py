"""What lies on a host that keeps audit records and sends them on. Pure, but for two files on the
operator's machine."""

from __future__ import annotations

import json
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509

from strongbox.roles.audit.settings import AuditSettings
from strongbox.roles.common.java_host import templates
from strongbox.roles.common.plan import ManagedDirectory, ManagedFile
from strongbox.roles.common.programs import program
from strongbox.roles.common.secret_source import SecretError, from_file
from strongbox.roles.common.settings import SettingsError
from strongbox.roles.tls import stores
from strongbox.roles.tls.stores import StoreError

UNIT = "host-audit"
PROGRAMS = {
    "forward": "/usr/local/lib/strongbox-audit.py",
    "keep": "/usr/local/lib/strongbox-audit-keep.py",
}
CONFIG = f"/etc/strongbox/{UNIT}.json"
#: Whom it trusts to sign the receiver's certificate.
TRUSTED = f"/etc/strongbox/{UNIT}.pem"
_UNITS = [f"{UNIT}.service", f"{UNIT}-keep.service", f"{UNIT}-keep.timer"]
PATHS = (*PROGRAMS.values(), CONFIG, *(f"/etc/systemd/system/{name}" for name in _UNITS))
_HERE = Path(__file__).parent
_TEMPLATES = templates(_HERE / "templates")


@dataclass(frozen=True)
class AuditHost:
    """
    :param service: the host's, whose group the sender has.
    :param root: its folder, on an encrypted volume if there is one.
    :param mounts: mount points without which nothing is sent.
    :param records: folder of the service's own; empty when it writes none.
    :param told: folder of what the host's metrics are told; empty when it shows none.
    :param rules: what is masked in the host's own records.
    """

    settings: AuditSettings
    hostname: str
    service: str
    root: str
    mounts: Sequence[str]
    records: str
    told: str
    rules: Sequence[str]

    @property
    def own(self) -> str:
        """Of the host's own records, and of the place up to which all have arrived. Nothing in the
        service's folder belongs to anybody else."""
        return f"{Path(self.root).parent}/{UNIT}"

    @property
    def shown(self) -> str:
        """Folder of what it shows the receiver."""
        return f"{self.root}/{UNIT}-tls"


def store(root: str) -> str:
    """Base of the key store of what sends records, in the service's folder."""
    return f"{root}/{UNIT}-tls/sender"


def company_identity(host: AuditHost) -> str:
    return f"{host.shown}/company.pem"


def company_certificate(host: AuditHost) -> x509.Certificate:
    """Read the host's certificate from ``audit_identity``."""
    content = _identity(host.settings.identity.replace("{host}", host.hostname))
    return x509.load_pem_x509_certificate(content)


def unused(host: AuditHost) -> list[str]:
    """What the host still has of other settings: keys that nobody shows, and authorities."""
    own, settings = store(host.root), host.settings
    found = [] if settings.siem_authority else [TRUSTED]
    if not settings.siem:
        return [*found, host.shown]
    if settings.identity:
        return [*found, f"{own}.pem", f"{own}-trust.pem"]
    return [*found, company_identity(host)]


def directories(host: AuditHost) -> list[ManagedDirectory]:
    shown = ManagedDirectory(host.shown, "root", host.service, "750")
    return [
        ManagedDirectory(host.own, UNIT, UNIT, "750"),
        *([shown] if host.settings.siem else []),
    ]


def problems(settings: AuditSettings, hostname: str) -> list[str]:
    """Files on the operator's machine that cannot be used, one line each."""
    found = []
    for given, read in (
        (settings.siem_authority, _authorities),
        (settings.identity.replace("{host}", hostname), _identity),
    ):
        try:
            if given:
                read(given)
        except SettingsError as error:
            found.append(str(error))
    return found


def wanted(host: AuditHost) -> list[ManagedFile]:
    """
    :raises SettingsError: when a file on the operator's machine cannot be used.
    """
    words = {**vars(host), "own": host.own, "config": CONFIG, "receiver": host.settings.siem}
    words |= {"program": PROGRAMS["forward"], "keeper": PROGRAMS["keep"]}
    found = [
        ManagedFile(path, program(_HERE / f"host/{name}.py").encode(), "root", "root", "644")
        for name, path in PROGRAMS.items()
    ]
    identity = f"{store(host.root)}.pem"
    if host.settings.siem and host.settings.identity:
        identity = company_identity(host)
        content = _identity(host.settings.identity.replace("{host}", host.hostname))
        found.append(ManagedFile(identity, content, "root", host.service, "640", secret=True))
    if host.settings.siem_authority:
        content = _authorities(host.settings.siem_authority)
        found.append(ManagedFile(TRUSTED, content, "root", "root", "644"))
    found.append(ManagedFile(CONFIG, _config(host, identity), "root", "root", "644"))
    return found + [
        ManagedFile(
            f"/etc/systemd/system/{name}",
            _TEMPLATES.get_template(f"{name}.j2").render(words).encode(),
            "root", "root", "644",
        )
        for name in _UNITS
    ]  # fmt: skip


def _config(host: AuditHost, identity: str) -> bytes:
    kind, _, place = host.settings.siem.partition("://")
    name, _, port = place.partition(":")
    own = {host.service: host.records} if host.records else {}
    data = {
        "host": host.hostname,
        "unit": host.service,
        "receiver": {"kind": kind, "host": name, "port": int(port)} if kind else None,
        "trusted": TRUSTED if host.settings.siem_authority else "",
        "identity": identity,
        "folders": {**own, "host": host.own},
        "places": f"{host.own}/places",
        "keep": {"days": host.settings.keep_days, "gib": host.settings.keep_gib},
        "period_s": host.settings.period_s,
        "metrics": f"{host.told}/audit.prom" if host.told else "",
        "rules": [*host.rules],
    }
    return (json.dumps(data, indent=2) + "\n").encode()


def _identity(file: str) -> bytes:
    path = Path(file).expanduser()
    try:
        content = from_file(path, "audit_identity: the")
        # Whether key and certificate belong together; one with a password would ask for it.
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(path, password="")
    except SecretError as error:
        raise SettingsError(str(error)) from None
    except OSError as error:
        raise SettingsError(
            f"audit_identity: {file}: {error}: the file must contain a client certificate and its "
            "unencrypted private key, in PEM"
        ) from None
    return content


def _authorities(file: str) -> bytes:
    try:
        return stores.pem_truststore(stores.read_delivered(Path(file).expanduser().read_bytes()))
    except (OSError, StoreError) as error:
        reason = getattr(error, "strerror", None) or error
        raise SettingsError(
            f"audit_siem_ca_file: {file}: {reason}: the file must contain the CA certificates that "
            "verify the SIEM, in PEM"
        ) from None
