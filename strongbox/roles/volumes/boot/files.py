"""Renders the program, configuration and systemd units of the boot unlock service. Pure."""

from __future__ import annotations

import hashlib
import io
import json
import zipfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from strongbox.custody.backend_base import BootUnwrapConfig
from strongbox.engine.bundler import bundle_program
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile, PathKind, PathState
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.roles.volumes import names
from strongbox.roles.volumes.host.credential_trial import CredentialTrial, try_credential
from strongbox.system.distros import PackageNeed

#: Needed to run `unlock_key_server.py` (python3-minimal has neither json nor http) and to open
#: volumes.
PACKAGES = (
    PackageNeed.PYTHON,
    PackageNeed.CERTIFICATES,
    PackageNeed.CRYPTSETUP,
    PackageNeed.CRYPTTAB,
)
#: The key field of a volume's line in crypttab. Its options must have ``_netdev``: otherwise
#: sysinit.target waits for the volume, and the key service for sysinit.target.
SOCKET = "/run/strongbox/key.sock"
PROGRAM = "/usr/local/sbin/strongbox-key-service"
CONFIG = "/etc/strongbox/key-service.json"
#: The modules with which the host unwraps keys. If the key service requires a host credential, that
#: is sealed by systemd-creds, and its digest lets a run tell whether it is up to date.
MODULES = "/usr/local/lib/strongbox-custody.zip"
IDENTITIES = {kind: f"/etc/strongbox/key-service.{kind}" for kind in ("tpm2", "host")}
IDENTITY_DIGEST = "/etc/strongbox/key-service.sha256"
#: The PCRs to which the credential is bound. Without this file, it is `UNBOUND_PCRS`.
IDENTITY_PCRS = "/etc/strongbox/key-service.pcrs"
#: PCR 16 is for debugging and measures nothing, so no update of the firmware or of the Secure Boot
#: lists keeps a host down. systemd 252 cannot decrypt a credential that is bound to no PCR.
UNBOUND_PCRS = (16,)
#: The service records here when the key service last rejected the host credential.
REFUSED = "/run/strongbox/refused"
SOCKET_UNIT = "/etc/systemd/system/strongbox-key.socket"
SERVICE_UNIT = "/etc/systemd/system/strongbox-key@.service"
#: `open_at_boot` as a program, and the drop-in that runs it before systemd-cryptsetup.
ALIGN_PROGRAM = "/usr/local/sbin/strongbox-open-aligned"
ALIGN_DROP_IN = "/etc/systemd/system/systemd-cryptsetup@.service.d/strongbox-aligned.conf"
#: Links that `systemctl enable` creates. Debian does not enable the target by default, and without
#: it a volume is opened only if a mount requires it.
ENABLED = "/etc/systemd/system/sockets.target.wants/strongbox-key.socket"
TARGET_ENABLED = "/etc/systemd/system/multi-user.target.wants/remote-cryptsetup.target"
#: The modules with which the service authenticates a LUKS header.
PIN_MODULES = tuple(
    f"strongbox.roles.volumes.{name}" for name in ("header_digest_check", "token", "names")
)
_HERE = Path(__file__).parent


@dataclass(frozen=True)
class BootUnlockConfig:
    """The configuration of one host's boot unlock service.

    :param host: the host's `common_hostname`, as used in the encryption context.
    :param volumes: the declared device of each LUKS volume, by volume name.
    :param identity: file on the operator's machine with the host's credential for the key service.
    :param sealed_by: the `systemd-creds` key that seals the credential on the host: ``tpm2`` or
        ``host``.
    """

    cluster: str
    host: str
    volumes: Mapping[str, str]
    custody: BootUnwrapConfig
    identity: str = ""
    sealed_by: str = "tpm2"
    pcrs: Sequence[int] = UNBOUND_PCRS

    @property
    def pcr_list(self) -> str:
        """The PCRs as systemd takes them. A key on the host's disk is bound to none."""
        return "+".join(map(str, self.pcrs if self.sealed_by == "tpm2" else UNBOUND_PCRS))

    @property
    def sealed_credential_path(self) -> str:
        return IDENTITIES[self.sealed_by]


def list_boot_unlock_packages(service: BootUnlockConfig) -> Sequence[str]:
    if not service.custody.by_identity:
        return (*PACKAGES, *service.custody.packages)
    # systemd loads the TPM libraries at run time, but does not depend on their packages.
    tpm = (PackageNeed.TPM,) if service.sealed_by == "tpm2" else ()
    return (*PACKAGES, *service.custody.packages, PackageNeed.SEAL, *tpm)


def render_boot_unlock_files(service: BootUnlockConfig) -> list[ManagedDirectory | ManagedFile]:
    """Return the boot unlock service's directories and files in write order: the program after its
    dependencies.
    """
    identity = f"\nLoadCredentialEncrypted=identity:{service.sealed_credential_path}\n"
    return [
        ManagedDirectory("/etc/strongbox", "root", "root", "755"),
        _render_systemd_unit(SERVICE_UNIT, identity if service.custody.by_identity else ""),
        ManagedFile(MODULES, _build_python_modules_zip(service.custody), "root", "root", "644"),
        ManagedFile(PROGRAM, (_HERE / "unlock_key_server.py").read_bytes(), "root", "root", "755"),
        ManagedFile(CONFIG, _render_config_json(service), "root", "root", "600"),
        _render_systemd_unit(SOCKET_UNIT),
        ManagedFile(
            ALIGN_PROGRAM, bundle_program(_HERE / "open_at_boot.py").encode(), "root", "root", "755"
        ),
        ManagedDirectory(str(Path(ALIGN_DROP_IN).parent), "root", "root", "755"),
        _render_systemd_unit(ALIGN_DROP_IN),
    ]


def render_credential_digest_file(service: BootUnlockConfig, content: bytes) -> ManagedFile:
    """Return the file with the SHA-256 of the host credential. It is written after the credential
    is installed.
    """
    text = f"{hashlib.sha256(content).hexdigest()}\n"
    return ManagedFile(IDENTITY_DIGEST, text.encode(), "root", "root", "600")


def render_pcr_file(service: BootUnlockConfig) -> ManagedFile:
    return ManagedFile(IDENTITY_PCRS, f"{service.pcr_list}\n".encode(), "root", "root", "600")


def is_bound_to_declared_pcrs(service: BootUnlockConfig, found: PathState) -> bool:
    """Return whether the installed credential has the declared PCRs, going by `IDENTITY_PCRS`."""
    if found.kind is PathKind.ABSENT:
        return service.pcr_list == "+".join(map(str, UNBOUND_PCRS))
    return found.sha256 == render_pcr_file(service).sha256


def make_credential_trial_call(service: BootUnlockConfig, content: bytes) -> HostCall[None]:
    """Return the call with which a host tests its credential against the key service."""
    custody, volume = service.custody, next(iter(service.volumes))
    trial = CredentialTrial(
        service.cluster, service.host, volume, custody.modules[0], custody.settings
    )
    return host_call(try_credential, trial, _build_python_modules_zip(custody), content).within(120)


def _render_systemd_unit(path: str, more: str = "") -> ManagedFile:
    content = (_HERE / "templates" / Path(path).name).read_bytes()
    return ManagedFile(path, content + more.encode(), "root", "root", "644")


def _build_python_modules_zip(custody: BootUnwrapConfig) -> bytes:
    """Return a reproducible, importable zip file of the modules that verify LUKS headers and unwrap
    keys at boot.
    """
    modules = (*custody.modules, *PIN_MODULES)
    members = {
        "/".join(module.split(".")[:depth]) + "/__init__.py": b""
        for module in modules
        for depth in range(1, module.count(".") + 1)
    }
    root = Path(__file__).parents[4]  # holds the package
    for module in modules:
        name = f"{module.replace('.', '/')}.py"
        members[name] = (root / name).read_bytes()
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as file:
        for name, content in sorted(members.items()):
            file.writestr(zipfile.ZipInfo(name), content)
    return buffer.getvalue()


def _serialize_key_backend_config(custody: BootUnwrapConfig) -> dict[str, object]:
    """Return the key service's scheme, Python module and settings for a JSON configuration."""
    return {
        "scheme": custody.scheme,
        "module": custody.modules[0],
        "settings": custody.settings,
    }


def _render_config_json(service: BootUnlockConfig) -> bytes:
    data = {
        "cluster": service.cluster,
        "host": service.host,
        "custody": _serialize_key_backend_config(service.custody),
        "volumes": {
            names.mapping(volume): {"name": volume, "device": device}
            for volume, device in service.volumes.items()
        },
    }
    return (json.dumps(data, indent=2, sort_keys=True) + "\n").encode()


#: Paths that belong to the boot unlock service only, and are removed with it.
OWN_PATHS = (
    PROGRAM, CONFIG, MODULES, *IDENTITIES.values(), IDENTITY_DIGEST, IDENTITY_PCRS,
    SERVICE_UNIT, SOCKET_UNIT, ENABLED, SOCKET, REFUSED, ALIGN_PROGRAM, ALIGN_DROP_IN,
)  # fmt: skip
#: Paths that show whether the service is installed; read by `is_unlock_socket_listening` and
#: `find_installed_unlock_paths`.
STATE_PATHS = (*OWN_PATHS, TARGET_ENABLED)


def is_unlock_socket_listening(seen: Mapping[str, PathState]) -> bool:
    """Return whether systemd listens on the boot unlock socket now, and will after a reboot."""
    enabled = all(seen[path].kind is PathKind.LINK for path in (ENABLED, TARGET_ENABLED))
    return enabled and seen[SOCKET].kind is PathKind.OTHER


def find_installed_unlock_paths(seen: Mapping[str, PathState]) -> list[str]:
    """Return the paths of the boot unlock service that exist on the host.

    remote-cryptsetup.target is not among them: it stays enabled, as other software may rely on it.
    """
    return [path for path in OWN_PATHS if seen[path].kind is not PathKind.ABSENT]
