"""Has an external CA sign a CSR during a run, through a command or Vault's PKI engine.

`plan.validate_signed_response` validates the response before it is saved.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable, Mapping
from functools import partial
from tempfile import TemporaryFile

from strongbox.custody.protocol import CustodyError
from strongbox.custody.vault import client as vault
from strongbox.operator_io.error_secrets import mask_error_secrets
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.secret_source import find_command_problem
from strongbox.operator_io.shell_syntax import suggest_shell
from strongbox.operator_io.unattended_command import (
    find_last_error_line,
    read_command_output,
    run_unattended,
    suggest_unix_line_ends,
)
from strongbox.pki.settings import ExternalSigner

Sign = Callable[[bytes, Mapping[str, str]], bytes]
"""Given a request, and whose it is as variables for a command, returns the answer."""

_SETTING = "tls_external_signer"
_MAX_REASON_LENGTH = 300  # characters of a reason


class SignerError(OperatorError):
    """The external signer did not sign a CSR. The message is one line with the reason."""


class SignerUnavailableError(SignerError):
    """The external signer is unavailable, so other CSRs would fail too."""


def make_external_signer(settings: ExternalSigner, days: int | None = None) -> Sign:
    """Return a function that has the external CA sign a CSR.

    :param days: the lifetime to request from Vault, in place of its role's default.
    :raises SignerError: if the command needs a shell, or the file with Vault's CA certificates
        cannot be read.
    """
    if problem := find_command_problem(settings.command):
        raise SignerError(f"{_SETTING}.command {problem}")
    if settings.command:
        return partial(_sign_with_command, settings.command, settings.timeout_s)
    try:
        server = settings.make_client(f"{_SETTING}.")
    except CustodyError as error:
        raise SignerError(str(error)) from None
    return partial(_sign_with_vault, server, settings.namespaced(settings.vault), days)


def _sign_with_command(
    command: tuple[str, ...], timeout_s: int, request: bytes, whose: Mapping[str, str]
) -> bytes:
    # Messages name only the program, as arguments may be secret.
    program = f"{command[0]!r}"
    try:
        with TemporaryFile() as csr_file, TemporaryFile() as output, TemporaryFile() as errors:
            csr_file.write(request)
            csr_file.seek(0)
            try:
                code = run_unattended(
                    command, whose, timeout_s, stdin=csr_file, stdout=output, stderr=errors
                )
            except subprocess.TimeoutExpired:
                raise SignerError(
                    f"the signer command {program} timed out after {timeout_s} s: check that it "
                    f"reaches the CA and does not prompt for input, or raise {_SETTING}.timeout_s"
                ) from None
            if code:
                text = read_command_output(errors)
                reason = find_last_error_line(text, read_command_output(output))
                reason += suggest_unix_line_ends(command, text) or suggest_shell(command)
                raise SignerError(
                    f"the signer command {program} failed with exit code {code}: "
                    f"{reason} (to see its full output, run {_SETTING}.command "
                    "by hand with a CSR on standard input)"
                )
            return read_command_output(output)
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or "cannot be run"
        reason += suggest_unix_line_ends(command, b"") or suggest_shell(command)
        raise SignerError(
            f"{program}: {reason}: set {_SETTING}.command to an executable on this machine"
        ) from None


def _sign_with_vault(
    server: vault.VaultClient, path: str, days: int | None, request: bytes, whose: Mapping[str, str]
) -> bytes:
    body = {"csr": request.decode(), "format": "pem"} | ({"ttl": f"{days * 24}h"} if days else {})
    try:
        response = server.send_request(path, body)
    except vault.VaultError as refusal:
        if days and "beyond the expiration of the CA" in refusal.text:
            return _sign_with_vault(server, path, None, request, whose)
        raise SignerError(
            f"Vault does not sign at {path}: {_explain_vault_refusal(refusal)} (see `strongbox "
            "help external-ca` for the PKI role and policy)"
        ) from None
    except vault.VaultInternalError as error:
        if not error.text:
            raise SignerUnavailableError(str(error)) from None
        remedy = "check Vault's log, then run again"
        if "issuer" in error.text:
            remedy = "give the PKI mount a default issuer, or correct the role's issuer_ref"
        raise SignerUnavailableError(
            f"Vault fails to sign at {path} (HTTP 500): {_format_vault_error(error.text)}: {remedy}"
        ) from None
    except CustodyError as error:
        raise SignerUnavailableError(str(error)) from None
    ca_chain = response.get("ca_chain") or [response.get("issuing_ca", "")]
    return "\n".join(map(str, [response.get("certificate", ""), *ca_chain])).encode()


def _explain_vault_refusal(refusal: vault.VaultError) -> str:
    if refusal.status == 403:
        return "permission denied: the token needs a policy with `update` on that path"
    reason = _format_vault_error(refusal.text)
    if "role requires" in reason and "key" in reason:
        return f"{reason}: set key_type=any on the PKI role, or change tls_key_type"
    return reason


def _format_vault_error(text: str) -> str:
    """Return Vault's error text on one line. It is safe to show, as it concerns the CSR, which has
    no secret.
    """
    line = re.sub(r"(?:\\[nt]|\s)+", " ", text.strip("[]'\""))
    return mask_error_secrets(line.strip())[:_MAX_REASON_LENGTH]
