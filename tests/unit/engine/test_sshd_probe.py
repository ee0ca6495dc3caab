"""Which outputs of `sshd -T` let a password alone in."""

import pytest

from strongbox.engine.host import sshd_probe


@pytest.mark.parametrize(
    ("password", "interactive", "methods", "options"),
    [
        ("no", "no", "any", []),
        ("yes", "no", "any", ["PasswordAuthentication"]),
        ("yes", "yes", "publickey,password publickey,keyboard-interactive", []),
        ("yes", "yes", "publickey keyboard-interactive:pam", ["KbdInteractiveAuthentication"]),
    ],
)
def test_password_counts_unless_a_key_is_needed_too(
    monkeypatch, password, interactive, methods, options
):
    output = (
        f"passwordauthentication {password}\nkbdinteractiveauthentication {interactive}\n"
        f"authenticationmethods {methods}\n"
    )
    monkeypatch.setattr(sshd_probe, "run_tool", lambda *_: output.encode())
    assert sshd_probe.list_password_logins("deploy") == options
