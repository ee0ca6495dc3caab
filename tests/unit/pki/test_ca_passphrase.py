import os
import subprocess
import sys
from pathlib import Path

import pytest

from strongbox.operator_io.secret_source import SecretError, SecretSource
from strongbox.pki import ca_passphrase
from strongbox.pki.ca_passphrase import (
    Passphrase,
    pop_passphrase_from_environ,
    read_ca_passphrase,
)
from strongbox.pki.cluster_cas import _decrypt_with_passphrase_variants
from tests.support.pki.tls import FastAge, canary


def write(path, data, mode=0o600):
    path.write_bytes(data)
    path.chmod(mode)
    return SecretSource(file=str(path))


@pytest.mark.parametrize("ending", [b"", b"\n", b"\r\n"])
def test_passphrase_file_is_read_without_its_line_ending(tmp_path, ending):
    secret = canary()
    assert read_ca_passphrase(write(tmp_path / "p", secret.encode() + ending)).reveal() == secret


@pytest.mark.parametrize(
    "data",
    ["\ufeffsix words", " six words \r\n", "\xa0six words\u200b\n\n"],
)
def test_bom_and_surrounding_whitespace_are_stripped(tmp_path, data):
    found = read_ca_passphrase(write(tmp_path / "p", data.encode()))
    assert found.reveal() == "six words"
    assert found.readings == ("six words", data.removesuffix("\n").removesuffix("\r"))
    assert (
        read_ca_passphrase(write(tmp_path / "p", "six words".encode("utf-16"))).reveal()
        == "six words"
    )


def test_key_encrypted_with_an_unstripped_passphrase_still_decrypts(tmp_path):
    data = b"\xef\xbb\xbfsix words that nobody knows\n"
    key = FastAge.encrypt(b"a key", data.decode().strip("\n"))
    assert (
        _decrypt_with_passphrase_variants(key, read_ca_passphrase(write(tmp_path / "p", data)))
        == b"a key"
    )


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o666, 0o620])
def test_file_accessible_to_others_is_refused_with_the_chmod_command(tmp_path, mode):
    path = tmp_path / "the file"
    secret = canary()
    with pytest.raises(SecretError) as error:
        read_ca_passphrase(write(path, secret.encode(), mode))
    assert f"chmod 600 '{path}'" in str(error.value)
    assert secret not in str(error.value)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"", "is empty"),
        (b"\n", "is empty"),
        (b"{canary}\nsecond\n", "more than one line"),
        (b"{canary}\0", "is not text"),
        (b"{canary}\7x", "control characters"),
        (b"{canary}\xff", "not UTF-8"),
        (b"{canary}" + b"x" * 20000, "longer than"),
    ],
)
def test_empty_multiline_or_binary_passphrase_is_refused_without_showing_it(tmp_path, data, reason):
    secret = canary()
    with pytest.raises(SecretError, match=reason) as error:
        read_ca_passphrase(write(tmp_path / "p", data.replace(b"{canary}", secret.encode())))
    assert secret not in str(error.value)
    assert error.value.__cause__ is None


def test_missing_passphrase_file_is_reported(tmp_path):
    with pytest.raises(SecretError, match="No such file"):
        read_ca_passphrase(SecretSource(file=str(tmp_path / "absent")))


def test_command_runs_without_a_shell():
    source = SecretSource(command=("printf", "%s\n", "a b;$HOME"))
    assert read_ca_passphrase(source).reveal() == "a b;$HOME"


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (("sh", "-c", "echo {canary}; exit 3"), "command 'sh' failed with exit code 3"),
        (("/absent/program", "{canary}"), "command '/absent/program': No such file"),
        (("true", "{canary}"), "command 'true' is empty"),
        (("printf", "{canary}\n\n{canary}"), "more than one line"),
        (("true", "\0{canary}"), "cannot be run"),
    ],
)
def test_failing_passphrase_command_shows_neither_arguments_nor_output(command, reason):
    secret = canary()
    source = SecretSource(command=tuple(word.replace("{canary}", secret) for word in command))
    with pytest.raises(SecretError, match=reason) as error:
        read_ca_passphrase(source)
    assert secret not in str(error.value)
    assert secret not in repr(source)
    assert error.value.__cause__ is None


def test_variable_is_removed_from_the_environment_but_can_be_read_again():
    secret = canary()
    name = f"TEST_{secret[-8:].upper()}"
    environment = {name: secret}
    source = SecretSource(variable=name)
    assert read_ca_passphrase(source, environment).reveal() == secret
    assert environment == {}
    assert read_ca_passphrase(source, environment).reveal() == secret


def test_variable_popped_early_is_still_readable_later():
    secret = canary()
    name = f"TEST_{secret[-8:].upper()}"
    environment = {name: secret}
    pop_passphrase_from_environ(name, environment)
    assert environment == {}
    pop_passphrase_from_environ(name, environment)
    assert read_ca_passphrase(SecretSource(variable=name), environment).reveal() == secret


def test_missing_variable_names_the_choices():
    with pytest.raises(SecretError, match="set NOT_SET, or tls_passphrase_file or"):
        read_ca_passphrase(SecretSource(variable="NOT_SET"), {})


def test_passphrase_variable_is_removed_from_child_processes_and_proc_environ():
    secret = canary()
    program = (
        "import os, subprocess, sys\n"
        "from pathlib import Path\n"
        "from strongbox.pki.ca_passphrase import read_ca_passphrase, SecretSource\n"
        "before = Path('/proc/self/environ').read_bytes()\n"
        "os.environ['CA_WORD'] = os.environ['CA_WORD']\n"  # as an inventory may
        "value = read_ca_passphrase(SecretSource(variable='CA_WORD')).reveal()\n"
        "after = Path('/proc/self/environ').read_bytes()\n"
        "child = subprocess.run(['env'], stdout=subprocess.PIPE).stdout\n"
        "print(value.encode() in before, value.encode() in after, value.encode() in child,\n"
        "      b'OTHER=kept' in after)\n"
    )
    result = subprocess.run(
        [sys.executable, "-c", program],
        env={"CA_WORD": secret, "OTHER": "kept", "PATH": os.environ["PATH"]},
        cwd=Path(__file__).parents[3],
        stdout=subprocess.PIPE,
        check=True,
    )
    assert result.stdout.split() == [b"True", b"False", b"False", b"True"]


@pytest.mark.parametrize("value", ["", "eleven char"])
def test_passphrase_under_12_characters_is_refused_for_new_keys(value):
    ca_passphrase.require_strong_passphrase(Passphrase("twelve chars"))
    with pytest.raises(SecretError, match="shorter than 12") as error:
        ca_passphrase.require_strong_passphrase(Passphrase(value))
    assert not value or value not in str(error.value)


def test_text_of_a_passphrase_is_masked():
    secret = canary()
    item = Passphrase(secret)
    assert secret not in f"{item} {item!r} {[item]} {item!s:>40}"
