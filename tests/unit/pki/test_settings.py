import pytest

from strongbox.operator_io.secret_source import SecretSource
from strongbox.pki.keystores import StoreType
from strongbox.pki.private_keys import KeyType
from strongbox.pki.settings import TlsSettings, problems


@pytest.mark.parametrize(
    ("data", "source"),
    [
        ({"tls_passphrase_file": "ca.pass"}, SecretSource(file="ca.pass")),
        (
            {"tls_passphrase_command": "pass show 'kafka ca'"},
            SecretSource(command=("pass", "show", "kafka ca")),
        ),
        (
            {"tls_passphrase_command": ["pass", "show", "kafka ca"]},
            SecretSource(command=("pass", "show", "kafka ca")),
        ),
        ({"tls_passphrase_env": "CA_WORD"}, SecretSource(variable="CA_WORD")),
    ],
)
def test_passphrase_source_follows_the_file_or_command_setting(data, source):
    assert TlsSettings.load(data).passphrase_source == source


def test_key_and_store_type_are_parsed_from_strings():
    settings = TlsSettings.load({"tls_key_type": "rsa-3072", "tls_store_type": "pkcs12"})
    assert settings.key_type is KeyType.RSA_3072
    assert settings.store_type is StoreType.PKCS12


def test_ca_directory_and_passphrase_source_must_be_equal_on_all_hosts():
    hosts = {
        "kafka1": TlsSettings.load({}),
        "kafka2": TlsSettings.load({"tls_ca_dir": "other", "tls_passphrase_file": "f"}),
    }
    found = problems(hosts, {"kafka1": "kafka1", "kafka2": "kafka2"})
    assert len(found) == 2
    assert "tls_ca_dir differs between kafka1 and kafka2" in found[0]
    assert "tls_passphrase_* differs" in found[1]


def test_hosts_may_differ_in_key_and_store_type():
    hosts = {
        "kafka1": TlsSettings.load({"tls_store_type": "pkcs12"}),
        "kafka2": TlsSettings.load({"tls_key_type": "rsa-3072"}),
    }
    assert problems(hosts, {"kafka1": "kafka1", "kafka2": "kafka2"}) == []


def test_host_name_longer_than_64_characters_is_refused():
    name = "a" * 40 + "." + "b" * 24
    found = problems({"kafka1": TlsSettings.load({})}, {"kafka1": name})
    assert len(found) == 1
    assert "longer than 64" in found[0]
    assert problems({"kafka1": TlsSettings.load({})}, {"kafka1": name[:64]}) == []
