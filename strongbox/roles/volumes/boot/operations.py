"""Installs a host's key service credential, and enables or removes the boot unlock service."""

from __future__ import annotations

import base64
import shlex
from pathlib import Path

from pyinfra import host
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.custody.protocol import CustodyError
from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error
from strongbox.engine.file_commands import write_file_command
from strongbox.engine.file_plan import PathKind
from strongbox.engine.host.tpm_state import require_usable_tpm
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.path_queries import get_path_states
from strongbox.operator_io import secret_source
from strongbox.operator_io.secret_source import SecretError
from strongbox.roles.volumes.boot import files
from strongbox.services.start_failure import StartAttempt, StartCommand

_REMOVE = f"""\
set -eu
if grep -qsE '^[^#]*[[:space:]]{files.SOCKET}([[:space:]]|$)' /etc/crypttab; then
  echo "$(uname -n): /etc/crypttab still has volumes that are opened through {files.SOCKET}: \
they would stay closed after a reboot, so the boot unlock service was not removed" >&2
  exit 1
fi
systemctl disable --now --quiet strongbox-key.socket 2>/dev/null || :
systemctl stop 'strongbox-key@*.service'
rm -f {shlex.join(files.OWN_PATHS)}
systemctl daemon-reload"""

# The credential is never written to a file in plaintext.
_RECEIVE = """\
given=$(cat); [ ${{#given}} = {size} ] || {{ \
echo "$(uname -n): the host credential was truncated in transit: run again" >&2; exit 1; }}
"""
_UNSEAL = """\
given=$(systemd-creds decrypt --name=identity {path} - | base64 -w0); [ -n "$given" ] || {{ \
echo "$(uname -n): the TPM does not release the host credential, so its PCRs cannot be changed: \
put the credential in the file of volumes_unlock_identity, and run again" >&2; exit 1; }}
"""
# The record of the PCRs is emptied first, so that a killed run leaves none that is wrong.
_SEAL = """\
umask 022; mkdir -p /etc/strongbox; umask 077; new={path}.strongbox-new; rm -f "$new"
printf %s "$given" | base64 -d | \
systemd-creds encrypt --with-key={by} --tpm2-pcrs={pcrs} --name=identity - "$new" && \
: >{record} && sync -d "$new" {record} && mv -fT "$new" {path} && echo {pcrs} >{record} || \
{{ rm -f "$new"; echo "$(uname -n): the host credential could not be sealed with '{by}' \
(volumes_unlock_sealed_by): see above" >&2; exit 1; }}"""


@operation()
def install_key_service_credential(service: files.BootUnlockConfig) -> Commands:
    """Install the host's credential for the key service, sealed with systemd-creds.

    Sealed by the TPM, it cannot be read from a copy of the host's disks. The host itself tests the
    credential first, because the key service may accept logins from hosts only.

    + service: the boot unlock configuration, which names the credential file on the operator's
    machine. If that file is absent, the host keeps the credential that it has.
    """
    path_states = get_path_states(
        (service.sealed_credential_path, files.IDENTITY_DIGEST, files.IDENTITY_PCRS)
    )
    is_bound = files.is_bound_to_declared_pcrs(service, path_states[files.IDENTITY_PCRS])
    # Earlier releases sealed the file's content even if it was empty.
    is_empty = (
        path_states[files.IDENTITY_DIGEST].sha256
        == files.render_credential_digest_file(service, b"").sha256
    )
    is_installed = (
        path_states[service.sealed_credential_path].kind is PathKind.FILE and not is_empty
    )
    if is_installed and not (service.identity and Path(service.identity).expanduser().exists()):
        if is_bound:
            host.noop("the host credential is installed")
        else:
            report_change(f"{service.sealed_credential_path}: bind to PCRs {service.pcr_list}")
            yield from _seal_credential(service, None)
        return
    try:
        if not service.identity:
            raise SecretError(
                "volumes_unlock_identity is not set, so the host has no credential for its key "
                "service: set it to the file with the host's Vault secret ID or KMIP client "
                "certificate (strongbox help boot-unlock)"
            )
        file = Path(service.identity).expanduser()
        content = secret_source.read_secret_file(file, "identity")
        digest = files.render_credential_digest_file(service, content)
        if is_installed and is_bound and path_states[digest.path].sha256 == digest.sha256:
            host.noop("the host credential is up to date")
            return
        service.custody.check_credential_file(str(file))
    except (SecretError, CustodyError) as error:
        consequence = (
            "; the host has an empty credential, so its volumes would stay closed after a reboot"
        )
        raise host_error(f"{error}{consequence if is_empty else ''}") from None
    report_change(f"{service.sealed_credential_path}: write the sealed host credential")
    yield CallCommand(files.make_credential_trial_call(service, content))
    yield from _seal_credential(service, content)
    yield write_file_command(digest)


def _seal_credential(service: files.BootUnlockConfig, content: bytes | None) -> Commands:
    if service.sealed_by == "tpm2":
        yield CallCommand(host_call(require_usable_tpm, 16 in service.pcrs))
    yield build_systemd_creds_seal_command(service, content)


def build_systemd_creds_seal_command(
    service: files.BootUnlockConfig, content: bytes | None
) -> StringCommand:
    """Return the command that seals the host credential with systemd-creds. The credential travels
    on stdin.

    :param content: None to seal the installed credential again.
    """
    path = service.sealed_credential_path
    seal = _SEAL.format(
        path=path, by=service.sealed_by, pcrs=service.pcr_list, record=files.IDENTITY_PCRS
    )
    if content is None:
        return StringCommand(_UNSEAL.format(path=path) + seal)
    encoded = base64.b64encode(content).decode()
    return StringCommand(_RECEIVE.format(size=len(encoded)) + seal, _stdin=encoded)


@operation()
def remove_unused_credentials(used: str | None) -> Commands:
    """Remove the sealed host credentials that the boot unlock service does not load.

    + used: the path of the one that it loads, if any
    """
    installed = files.find_installed_unlock_paths(get_path_states(files.STATE_PATHS))
    unused = [path for path in files.IDENTITIES.values() if path != used and path in installed]
    if not unused:
        host.noop("no unused host credential is installed")
    for path in unused:
        report_change(f"{path}: remove")
    for path in unused:
        yield StringCommand(f"rm -f {path}")
    if unused and used == files.IDENTITIES["tpm2"]:
        add_next_step(
            "revoke the host credentials that were sealed without the TPM, as the disks may still "
            "yield them (strongbox help boot-unlock)"
        )


@operation()
def enable_unlock_socket() -> Commands:
    """Enable and start the socket on which systemd-cryptsetup requests keys."""
    if files.is_unlock_socket_listening(get_path_states(files.STATE_PATHS)):
        host.noop("the boot unlock socket is listening")
        return
    report_change(f"listen on {files.SOCKET}")
    yield StartCommand(
        "systemctl enable --quiet strongbox-key.socket remote-cryptsetup.target "
        "&& systemctl restart strongbox-key.socket",
        condition="the boot unlock socket to listen",
        attempt=StartAttempt("strongbox-key.socket"),
    )


@operation()
def uninstall_unlock_service() -> Commands:
    """Remove the boot unlock service. Fails while /etc/crypttab still refers to its socket."""
    installed_paths = files.find_installed_unlock_paths(get_path_states(files.STATE_PATHS))
    if not installed_paths:
        host.noop("the boot unlock service is not installed")
        return
    for path in installed_paths:
        report_change(f"{path}: remove")
    yield StringCommand(_REMOVE)
