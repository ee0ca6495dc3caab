"""Carries every command and upload of a run over SSH, for `ssh.connector.StrongboxConnector`.

Each command is framed (`ssh_frame`) and has a sudo invocation of its own (`sudo`), so that sudo
logs each step. A call's arguments and reply travel through TLS (`host.tls_tunnel`). A shell command
with stdin becomes a call, so nothing that is sent on stdin is readable in a session recording.

A host with a pin (`host_identity`) must present that certificate in the TLS handshake of each call,
before any argument is sent. Its other commands wait until it has done so on the same connection.
While the key is on a locked volume, the pin accepts a substitute.
"""

from __future__ import annotations

import base64
import datetime
import io
import json
import secrets
import shlex
import ssl
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from paramiko import SSHException
from pyinfra.api.command import StringCommand
from pyinfra.api.output import echo
from pyinfra.api.util import get_file_io
from pyinfra.connectors.util import CommandOutput, OutputLine, make_unix_command, write_stdin

from strongbox.engine import sudo
from strongbox.engine.call_codec import INCOMPLETE
from strongbox.engine.call_format import (
    NEW_HOST,
    RUN_PROGRAM,
    BaseCallCommand,
    Call,
    HostCallError,
    encode_program,
)
from strongbox.engine.host import identity_proof, tls_tunnel
from strongbox.engine.host.identity_files import IN_TPM, ON_VOLUME
from strongbox.engine.host.shell_command import run_shell
from strongbox.engine.host_identity import (
    HostIdentityError,
    HostPin,
    get_enforced_pin,
    make_identity_error,
    normalize_certificate,
)
from strongbox.engine.ssh_frame import FramedCommand, FrameError, LateError
from strongbox.operator_io.text import escape_controls, escape_unprintable
from strongbox.protocol.operator_attribution import RUN_VARIABLE, current_operator_deploy_tag

#: After a call's time limit, the host has this long to report it.
GRACE_S = 60
_SHELL_LIMIT_S = 24 * 3600
_MAX_LINES = 500_000
# pyinfra's options that choose the user, and those that cannot work with a frame.
_USER_OPTIONS = (
    "_sudo", "_sudo_user", "_preserve_sudo_env", "_su_user", "_use_su_login", "_su_shell",
    "_preserve_su_env", "_doas", "_doas_user", "_dzdo", "_dzdo_user",
)  # fmt: skip
_UNFRAMED_OPTIONS = ("_get_pty", "_use_sudo_login", "_su_password")
_AS_ROOT = {"_sudo": True}
_PROOF_LIMIT_S = 180
_TIMED_OUT = 124
_MAX_CLAIM = 200
# OpenSSL's X509_V_FLAG_NO_CHECK_TIME. A host's wrong clock must not lock the operator out.
_IGNORE_DATES = 0x200000


def start_command(host: Any, command: FramedCommand, options: Mapping[str, Any]) -> None:
    """Start a command on a connected SSH host, as the user that pyinfra's *options* choose.

    :raises FrameError: if the login or sudo does not run it.
    :raises HostIdentityError: if the host does not match its pin.
    """
    require_identity(host)
    _start(host, command, options)


def start_first_command(host: Any, command: FramedCommand) -> None:
    """As `start_command`, as root. A pinned host proves its identity within the same command.

    That saves a round trip, but the host sees the command's text first.
    """
    if (pin := _find_unproven_pin(host)) is None:
        _start(host, command, _AS_ROOT)
        return
    command.prepend(RUN_PROGRAM)
    _start(host, command, _AS_ROOT)
    command.seconds_left = _PROOF_LIMIT_S
    try:
        _exchange(host, command, BaseCallCommand(), pin)
    except BaseException:
        command.close()
        raise


def require_identity(host: Any) -> None:
    """Have a pinned host prove its identity, unless it has done so on this connection."""
    if _find_unproven_pin(host):
        with closing(FramedCommand("true")) as command:
            start_first_command(host, command)
            command.read_stderr()


def _get_transport(host: Any) -> Any:
    transport = host.connector.client.get_transport()
    if transport is None:
        raise SSHException("the SSH connection is closed")
    return transport


def _find_unproven_pin(host: Any) -> HostPin | None:
    transport = _get_transport(host)
    pin = get_enforced_pin(host, transport)
    return pin if pin and pin.proven_on is not transport else None


def _start(host: Any, command: FramedCommand, options: Mapping[str, Any]) -> None:
    transport = _get_transport(host)
    tag = current_operator_deploy_tag()
    framed = command.build_command_line(*([f"{RUN_VARIABLE}={tag}"] if tag else []))
    user = {name: options[name] for name in _USER_OPTIONS if name in options}
    line = make_unix_command(StringCommand(framed), _shell_executable=None, **user).get_raw_value()
    if options.get("_sudo"):
        sudo.start_with_sudo(host, transport, command, line)
    else:
        command.start(transport, line)


def list_unframed_options(options: Mapping[str, Any]) -> list[str]:
    """Return those of pyinfra's options for a command that cannot work with a frame."""
    return [*filter(options.get, _UNFRAMED_OPTIONS)]


def explain_unframed_refusal(host: Any, options: Mapping[str, Any]) -> str:
    """Return why a command with such options must not run, or an empty string if it may.

    :raises HostIdentityError: if the host does not match its pin.
    """
    if options.get("_stdin") or (options.get("_sudo") and sudo.uses_password(host)):
        option = list_unframed_options(options)[0]
        return f"{option} cannot be used with stdin or a sudo password: leave it out"
    try:
        require_identity(host)
    except FrameError as error:
        return str(error) or INCOMPLETE
    return ""


def run_command(
    host: Any,
    command: StringCommand | str,
    print_output: bool,
    print_input: bool,
    options: Mapping[str, Any],
) -> tuple[bool, CommandOutput]:
    """Run a command as ``SSHConnector.run_shell_command`` does."""
    if print_input:
        echo(f"{host.print_prefix}>>> {StringCommand(command)}", err=True)
    shell = options.get("_shell_executable", "sh")
    script = make_unix_command(
        StringCommand(command),
        _env=options.get("_env"),
        _chdir=options.get("_chdir"),
        _shell_executable=None if shell == "sh" else shell,
    ).get_raw_value()
    try:
        if isinstance(command, BaseCallCommand):
            status, output = _make_calls(host, command, script, options)
        elif options.get("_stdin"):
            status, output = _run_shell_as_call(host, script, options)
        else:
            status, output = _run_shell(host, script, options)
    except LateError:
        raise TimeoutError from None
    except FrameError as error:
        status, output = -1, CommandOutput([OutputLine("stderr", str(error))])
    if print_output:
        for line in output.output_lines:
            echo(f"{host.print_prefix}{escape_controls(line)}", err=True)
    return status in (options.get("_success_exit_codes") or (0,)), output


def _run_shell(host: Any, script: str, options: Mapping[str, Any]) -> tuple[int, CommandOutput]:
    with closing(FramedCommand(script)) as command:
        start_command(host, command, options)
        command.seconds_left = options.get("_timeout") or _SHELL_LIMIT_S
        return _finish(command, [*iter(command.read_line, None)])


def _run_shell_as_call(
    host: Any, script: str, options: Mapping[str, Any]
) -> tuple[int, CommandOutput]:
    stdin = io.BytesIO()
    write_stdin(options["_stdin"], SimpleNamespace(write=stdin.write, close=lambda: None))  # type: ignore[no-untyped-call]
    call = Call(run_shell, (script, stdin.getvalue().decode()))
    command = BaseCallCommand(call.within(options.get("_timeout") or _SHELL_LIMIT_S))
    # The script comes first, as an audit event has only the beginning of a command.
    step = f": run_shell {shlex.quote(script)}; {command.get_raw_value()}"
    status, output = _make_calls(host, command, step, options)
    (result,) = command.parse_output(status == 0, output)
    if isinstance(result, HostCallError):
        raise FrameError(result.reason)
    stdout: list[str]
    stderr: list[str]
    stdout, stderr = (
        text.removesuffix("\n").split("\n", _MAX_LINES) if text else []
        for text in (result.stdout, result.stderr)
    )
    return result.status, _to_output(result.status, stdout, stderr)


def _make_calls(
    host: Any, calls: BaseCallCommand, script: str, options: Mapping[str, Any]
) -> tuple[int, CommandOutput]:
    pin = get_enforced_pin(host, _get_transport(host))
    if pin and {name for name in _USER_OPTIONS if options.get(name)} != {"_sudo"}:
        require_identity(host)  # only root can read the host's key
        pin = None
    with closing(FramedCommand(script, reads_stdin=True)) as command:
        _start(host, command, options)
        command.seconds_left = calls.limit_s + GRACE_S
        try:
            reply = _exchange(host, command, calls, pin)
        except LateError:
            raise FrameError(f"no result within the time limit of {calls.limit_s} s") from None
        status, output = _finish(command, reply)
    if not reply and status == 0:
        raise FrameError(INCOMPLETE)
    return status, output


def _exchange(
    host: Any, command: FramedCommand, calls: BaseCallCommand, pin: HostPin | None
) -> list[bytes]:
    """Send calls to a command that has started, and return the reply's lines; empty for none.

    :raises HostIdentityError: if the host does not match *pin*. No argument was sent then.
    """
    sources, arguments = calls.payload.sources_and_calls
    module = identity_proof.__file__ if pin else tls_tunnel.__file__
    program = encode_program(Path(module))
    if pin:
        program += "\n" + json.dumps([pin.place, [pin.fingerprint, *pin.substitutes]])
    transport, last_line = command.channel.get_transport(), b""

    def read_line() -> bytes | None:
        nonlocal last_line
        line = command.read_line()
        last_line = last_line if line is None else line
        return line

    try:
        command.send(f"{program}\n{sources}\n".encode())
        certificate = _read_trusted_certificate(host, pin, read_line) if pin else ""
        tunnel = tls_tunnel.TlsTunnel(
            _get_tls_context(certificate), read_line, lambda lines: command.send(b"".join(lines))
        )
        if pin:
            pin.record_proof(certificate, transport)
        tunnel.send(arguments.encode())
        return tunnel.receive().removesuffix(b"\n").split(b"\n", len(calls.calls) + 1)
    except EOFError:  # the program failed, or the host has no Python
        if pin is None:
            return [last_line] if last_line == NEW_HOST.encode() else []
        if pin.proven_on is transport or command.status == _TIMED_OUT:
            if calls.calls:
                return []
            raise FrameError(INCOMPLETE) from None
        claim = b"".join(command.read_stderr()[-1:])[:_MAX_CLAIM].decode(errors="replace")
        # Only a TPM has faults to report. Other text could pass for a console's fingerprint.
        pin.claim = escape_unprintable(claim) if pin.place == IN_TPM else ""
        pin.claims_locked = False
        reason = f"it says that {claim}" if pin.has_tpm_fault else "it did not prove its identity"
        raise make_identity_error(host, reason) from None
    except ssl.SSLError as error:
        if pin and pin.proven_on is not transport:
            raise _refuse_other_key(host, pin) from None
        raise FrameError(f"the reply was damaged on its way ({error.reason})") from None


def _read_trusted_certificate(
    host: Any, pin: HostPin, read_line: Callable[[], bytes | None]
) -> str:
    """Return the certificate that the host announces. TLS then shows whether it has the key.

    :raises HostIdentityError: if the pin does not accept it. Its fingerprint is never printed, as
        only the real host's console can vouch for one.
    """
    for line in iter(read_line, None):
        _, is_announcement, encoded = line.rpartition(identity_proof.ANNOUNCEMENT)
        if not is_announcement:
            continue
        with suppress(ValueError):
            certificate = normalize_certificate(base64.b64decode(encoded))
            if pin.find_proof(certificate):
                return certificate
            if pin.place != ON_VOLUME:
                raise _refuse_other_key(host, pin)
            pin.claim, pin.claims_locked = "", True
            raise make_identity_error(host, _describe_locked_host(pin))
    raise EOFError


def _describe_locked_host(pin: HostPin) -> str:
    if pin.has_given_fingerprint:
        return "it does not have the key of the fingerprint that you gave"
    return "it says that it is locked, so only the fingerprint on its console can prove it"


def _refuse_other_key(host: Any, pin: HostPin) -> HostIdentityError:
    pin.claim, pin.claims_locked = "", False
    reason = f"it did not prove its identity, as it does not have the key of {pin.path}"
    return make_identity_error(host, reason)


def _finish(command: FramedCommand, stdout: list[bytes]) -> tuple[int, CommandOutput]:
    stderr = command.read_stderr()
    assert command.status is not None
    lines = ([line.decode(errors="replace") for line in stream] for stream in (stdout, stderr))
    return command.status, _to_output(command.status, *lines)


def _to_output(status: int, stdout: list[str], stderr: list[str]) -> CommandOutput:
    """Return a command's output for pyinfra, which prints it unescaped if the command failed."""
    return CommandOutput(
        [OutputLine("stdout", escape_controls(line) if status else line) for line in stdout]
        + [OutputLine("stderr", escape_controls(line)) for line in stderr]
    )


def upload_file(host: Any, source: Any, path: str) -> None:
    """Write a file as the SSH user, as ``SSHConnector._put_file`` does.

    SFTP would fail if the login prints anything. No sudo is involved, so nothing is recorded.
    """
    command = FramedCommand(f"cat >{shlex.quote(path)}", reads_stdin=True, lingers=False)
    with get_file_io(source) as file, closing(command):
        try:
            start_command(host, command, {})
            while data := file.read(1 << 20):
                command.send(data if isinstance(data, bytes) else data.encode())
            command.channel.shutdown_write()
            status, output = _finish(command, [])
        except FrameError as error:
            raise OSError(str(error)) from None
    if status:
        raise OSError(f"{path} could not be written: {output.stderr}")


@cache
def _get_tls_context(pinned: str = "") -> ssl.SSLContext:
    """Return the operator's end of TLS, with a key that exists only in this process.

    Each connection agrees on keys of its own, so this one could not decrypt a recording either.

    :param pinned: the certificate that the host must present, in PEM.
    """
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=run")
    now = datetime.datetime.now(datetime.UTC)
    certificate = x509.CertificateBuilder(
        name, name, key.public_key(), x509.random_serial_number(), now, now
    ).sign(key, hashes.SHA256())
    password, pem = secrets.token_hex(32).encode(), serialization.Encoding.PEM
    encrypted_key = key.private_bytes(
        pem, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(password)
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version, context.num_tickets = ssl.TLSVersion.TLSv1_3, 0
    if pinned:
        context.load_verify_locations(cadata=pinned)
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= _IGNORE_DATES
    with TemporaryDirectory() as folder:  # the standard library loads keys only from files
        file = Path(folder, "key.pem")
        file.write_bytes(certificate.public_bytes(pem) + encrypted_key)
        context.load_cert_chain(file, password=password)
    return context
