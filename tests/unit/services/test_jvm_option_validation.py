"""Code that all Java services share. Each role's tests cover its own refused JVM options."""

import socket
import subprocess

import pytest

from strongbox.services.jvm_option_validation import port_listening_command, validate_jvm_options


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_port_check_succeeds_only_once_the_port_is_listening(family):
    with socket.socket(family) as server:
        server.bind(("localhost" if family == socket.AF_INET else "::1", 0))
        command = ["sh", "-c", port_listening_command(server.getsockname()[1])]
        assert subprocess.run(command, check=False).returncode != 0
        server.listen()
        assert subprocess.run(command, check=False).returncode == 0


@pytest.mark.parametrize(
    "option",
    [
        "-Djdk.tls.namedGroups=x25519",
        "-Djdk.tls.server.SignatureSchemes=rsa_pkcs1_sha1",
        "-Djdk.tls.rejectClientInitiatedRenegotiation=false",
        "-Djsse.enableSNIExtension=false",
    ],
)
def test_options_that_change_tls_are_refused(option):
    with pytest.raises(ValueError, match="is refused: it changes TLS"):
        validate_jvm_options([option])


def test_common_tls_hardening_options_still_pass():
    given = "-Djdk.tls.rejectClientInitiatedRenegotiation=true", "-Djdk.tls.ephemeralDHKeySize=2048"
    assert validate_jvm_options(given) == given
