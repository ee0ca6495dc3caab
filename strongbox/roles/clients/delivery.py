"""Hands a client bundle to its declared delivery command, and decides when that is due.

A client counts as renewed only once the command has succeeded. Until then its record keeps the
previous certificate, so expiry warnings and CA rotations still see what the application has.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile, gettempdir
from typing import IO

from strongbox.operator_io import atomic_write, unattended_command
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.secret_definition import MASK
from strongbox.operator_io.secret_source import find_command_problem
from strongbox.operator_io.shell_syntax import suggest_shell
from strongbox.pki import issued_client_certs
from strongbox.pki.issued_client_certs import ClientIdentity, DeliveryState
from strongbox.pki.settings import ClientDelivery
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.clients.client_bundle import LIBRDKAFKA, PASSWORD, ClientCertIssuer
from strongbox.roles.clients.standalone.client_properties import parse_client_properties
from strongbox.roles.tls.expiry_report import report_client_certificates

_STAGING_PREFIX = "strongbox-staged-bundle-"
# Tools quote the data that they could not store, as PEM or base64. A long path is in lower case.
_ENCODED = re.compile(rb"(?![a-z/]{32})[A-Za-z0-9+/]{32,}=*")


class DeliveryError(OperatorError):
    """A bundle was not delivered. The message is one line with the fix."""


def find_renewal_reason(
    client: ClientIdentity, issuer: ClientCertIssuer, fraction: float, location: str | None
) -> str:
    """Return why a client needs a new bundle; empty if it does not. Believes its record.

    :param location: where its declared delivery installs the bundle; None if it has none.
    """
    (status,) = report_client_certificates([client], issuer.cas, fraction, issuer.now)
    if location is None:
        return status.problem
    if client.options.undelivered:
        return "its last delivery did not succeed"
    if not client.options.delivery:
        return "it has not been delivered yet"
    if client.options.location != location:
        return "its location has changed"
    if status.problem:
        return status.problem
    if not set(issuer.trusted_certificates(client.ca_name)) <= set(client.trusts):
        return "its truststore lacks a CA"
    return ""


def find_delivery_problem(declared: ClientDelivery) -> str:
    """Return why a declared delivery cannot work, with the fix; empty if it may."""
    for key in ("command", "signing_key_command"):
        if problem := find_command_problem(getattr(declared, key)):
            return f"its {key} in tls_client_delivery {problem}"
    return ""


@contextmanager
def open_staging_folder(ca_folder: Path) -> Iterator[Path]:
    """Yield a private temporary folder, and keep other deliveries from overtaking this one."""
    records = ca_folder / issued_client_certs.FOLDER
    records.mkdir(mode=0o755, exist_ok=True)
    busy = DeliveryError(
        "another `strongbox clients` is delivering a bundle: run this again when it has finished"
    )
    with atomic_write.lock_folder(records, busy):
        remove_abandoned_staging_folders()
        with (
            TemporaryDirectory(prefix=_STAGING_PREFIX) as folder,
            atomic_write.lock_folder(Path(folder)),
        ):
            staging = Path(folder, "bundles")
            staging.mkdir(mode=0o700)
            yield staging


def remove_abandoned_staging_folders() -> None:
    """Delete the bundles that this user's killed deliveries left, from any cluster or clone.

    A delivery locks its folder before it puts anything there.
    """
    for folder in Path(gettempdir()).glob(f"{_STAGING_PREFIX}*"):
        with suppress(OSError):  # it is in use, or another process has just deleted it
            status = folder.lstat()
            if stat.S_ISDIR(status.st_mode) and status.st_uid == os.geteuid():
                with atomic_write.lock_folder(folder, BlockingIOError()):
                    if any(folder.iterdir()):
                        shutil.rmtree(folder)


def find_local_output_folder(previous: ClientIdentity | None) -> str:
    """Return the folder that a client's bundle was written to before its first delivery, if any."""
    if not previous:
        return ""
    return previous.options.out or ("" if previous.options.delivery else "clients")


def deliver_and_record(
    declared: ClientDelivery,
    ca_folder: Path,
    has_new_signing_key: bool,
    client: ClientIdentity,
    bundle: Path,
    *,
    trust_dir: str | None = None,
) -> None:
    """Deliver a bundle. If that fails or is killed, the record makes the next run repeat it."""
    records = TrustedRecords.locate(ca_folder, trust_dir)
    previous = issued_client_certs.find_issued_cert_record(
        ca_folder, client.name, client.operator, client.listener
    )
    state = DeliveryState.PENDING_KEY if has_new_signing_key else DeliveryState.PENDING
    pending = replace(client.options, out=find_local_output_folder(previous), delivery=state)
    # A command that fails may still have stored the key.
    issued_client_certs.keep_as_superseded(ca_folder, client)
    if previous and records.find_problem(previous):
        previous = None  # saving it would list it
    records.save(replace(previous or client, options=pending))
    if problem := _run_delivery_command(declared, client, bundle):
        again = "`strongbox clients renew --due` repeats the delivery"
        if has_new_signing_key:
            again = f"run `{client.command} --new-signing-key`"
        elif records.is_suspended(client.bundle_name):
            again = f"run `{client.command}`"
        # Only the program is named, as arguments may be secret.
        raise DeliveryError(
            f"the delivery command {declared.command[0]!r} in tls_client_delivery {problem}. "
            f"Commit {ca_folder} and {records.anchor}; once that is fixed, {again}"
        )
    done = replace(pending, out="", delivery=DeliveryState.DONE)
    records.save(replace(client, options=done))
    records.resume(client.bundle_name)


def _run_delivery_command(declared: ClientDelivery, client: ClientIdentity, bundle: Path) -> str:
    """Return what went wrong, without the bundle's secrets; empty on success."""
    variables = {"STRONGBOX_BUNDLE": str(bundle), "STRONGBOX_CLIENT": client.bundle_name}
    settings = parse_client_properties(read_file(bundle / LIBRDKAFKA))
    passwords = read_file(bundle / PASSWORD), settings.get("sasl.password", "").encode()

    def read_masked(file: IO[bytes]) -> bytes:
        text = unattended_command.read_command_output(file)
        for password in filter(None, passwords):
            text = text.replace(password, MASK.encode())
        return _ENCODED.sub(MASK.encode(), text)

    with TemporaryFile() as errors, TemporaryFile() as output:
        try:
            code = unattended_command.run_unattended(
                declared.command, variables, declared.timeout_s, stdout=output, stderr=errors
            )
        except subprocess.TimeoutExpired:
            reason = unattended_command.find_last_error_line(read_masked(errors))
            return f"took longer than its timeout_s of {declared.timeout_s}: {reason!r}"
        except (OSError, ValueError) as error:
            reason = getattr(error, "strerror", None) or str(error)
            return (
                f"cannot be run ({reason}): it must be executable, and a script needs a #! line "
                f"and Unix line ends{suggest_shell(declared.command)}"
            )
        if not code:
            return ""
        text = read_masked(errors)
        reason = unattended_command.find_last_error_line(text, read_masked(output))
    hint = unattended_command.suggest_unix_line_ends(declared.command, text)
    return f"failed with exit code {code}: {reason!r}{hint or suggest_shell(declared.command)}"
