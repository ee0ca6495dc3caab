"""Has systemd listen for those who want a volume's key, or ends that; hands a host its identity."""

from __future__ import annotations

import base64
import shlex
from pathlib import Path

from pyinfra import host
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.roles.common import programs, secret_source
from strongbox.roles.common.operations import Commands, changing, observed, refuse, write_command
from strongbox.roles.common.plan import Kind
from strongbox.roles.common.secret_source import SecretError
from strongbox.roles.custody.protocol import CustodyError
from strongbox.roles.volumes.boot import files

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
_TRIAL = programs.command(Path(__file__).with_name("try_identity.py"), 120)

# No file has it in the clear, not for a moment. The TPM gives it out whatever was booted, as an
# update of Secure Boot's lists would keep the host down: register 16 is for debugging and never
# changes. What is bound to none, systemd 252 does not open again.
_SEAL = """\
given=$(cat); [ ${{#given}} = {size} ] || {{ \
echo "$(uname -n): the host credential was truncated in transit: run again" >&2; exit 1; }}
umask 022; mkdir -p /etc/strongbox; umask 077; new={path}.strongbox-new; rm -f "$new"
printf %s "$given" | base64 -d | \
systemd-creds encrypt --with-key={by} --tpm2-pcrs=16 --name=identity - "$new" && \
sync "$new" && mv -fT "$new" {path} || {{ rm -f "$new"; \
echo "$(uname -n): the host credential could not be sealed with '{by}' \
(volumes_unlock_sealed_by): see above" >&2; exit 1; }}"""


@operation()
def known_to_custody(service: files.KeyService) -> Commands:
    """
    Gives the host what its custody knows it by, sealed so that no copy of its disks has it.

    The host tries it first: custody may let in only hosts, and judges those as they come.

    + service: names the file on this machine; without it a host keeps what it has
    """
    seen = observed((service.sealed, files.IDENTITY_DIGEST))
    # Earlier releases sealed whatever a file had.
    is_empty = seen[files.IDENTITY_DIGEST].sha256 == files.identity_digest(service, b"").sha256
    there = seen[service.sealed].kind is Kind.FILE and not is_empty
    if there and not (service.identity and Path(service.identity).expanduser().exists()):
        host.noop("the host credential is installed")
        return
    try:
        if not service.identity:
            raise SecretError(
                "volumes_unlock_identity is not set, so the host has no credential for its key "
                "service: set it to the file with the host's Vault secret ID or KMIP client "
                "certificate (strongbox help boot-unlock)"
            )
        file = Path(service.identity).expanduser()
        content = secret_source.from_file(file, "identity")
        digest = files.identity_digest(service, content)
        if there and seen[digest.path].sha256 == digest.sha256:
            host.noop("the host credential is up to date")
            return
        service.custody.check(str(file))
    except (SecretError, CustodyError) as error:
        why = "; the host has an empty credential, so its volumes would stay closed after a reboot"
        raise refuse(f"{error}{why if is_empty else ''}") from None
    changing(f"{service.sealed}: write the sealed host credential")
    yield StringCommand(_TRIAL, _stdin=files.trial(service, content))
    yield sealing(service, content)
    yield write_command(digest)


def sealing(service: files.KeyService, content: bytes) -> StringCommand:
    given = base64.b64encode(content).decode()
    script = _SEAL.format(path=service.sealed, by=service.sealed_by, size=len(given))
    return StringCommand(script, _stdin=given)


@operation()
def listening() -> Commands:
    """Has systemd listen for systemd-cryptsetup, now and after each boot."""
    if files.is_listening(observed(files.STATE_PATHS)):
        host.noop("the boot unlock socket is listening")
        return
    changing(f"listen on {files.SOCKET}")
    yield StringCommand(
        "systemctl enable --quiet strongbox-key.socket remote-cryptsetup.target "
        "&& systemctl restart strongbox-key.socket"
    )


@operation()
def removed() -> Commands:
    """Removes the key service; refuses while a volume is opened through it."""
    rest = files.remains(observed(files.STATE_PATHS))
    if not rest:
        host.noop("the boot unlock service is not installed")
        return
    for path in rest:
        changing(f"{path}: remove")
    yield StringCommand(_REMOVE)
