import pytest

from strongbox.roles.tls.pki.ca_passphrase import PassphraseSource
from strongbox.roles.tls.pki.keystores import StoreType
from strongbox.roles.tls.pki.private_keys import KeyType
from strongbox.roles.tls.settings import TlsSettings, problems


@pytest.mark.parametrize(
    ("data", "source"),
    [
        ({"tls_passphrase_file": "ca.pass"}, PassphraseSource(file="ca.pass")),
        (
            {"tls_passphrase_command": "pass show 'kafka ca'"},
            PassphraseSource(command=("pass", "show", "kafka ca")),
        ),
        (
            {"tls_passphrase_command": ["pass", "show", "kafka ca"]},
            PassphraseSource(command=("pass", "show", "kafka ca")),
        ),
        ({"tls_passphrase_env": "CA_WORD"}, PassphraseSource(variable="CA_WORD")),
    ],
)
def test_passphrase_sources(data, source):
    assert TlsSettings.load(data).passphrase_source == source


def test_choices_may_be_given_as_text():
    settings = TlsSettings.load({"tls_key_type": "rsa-3072", "tls_store_type": "pkcs12"})
    assert settings.key_type is KeyType.RSA_3072
    assert settings.store_type is StoreType.PKCS12


def test_hosts_must_agree_on_what_the_controller_does_once():
    hosts = {
        "kafka1": TlsSettings.load({}),
        "kafka2": TlsSettings.load({"tls_authority_dir": "other", "tls_passphrase_file": "f"}),
    }
    found = problems(hosts, {"kafka1": "kafka1", "kafka2": "kafka2"})
    assert len(found) == 2
    assert "tls_ca_dir differs between kafka1 and kafka2" in found[0]
    assert "tls_passphrase_* differs" in found[1]


def test_hosts_may_differ_in_their_own_stores():
    hosts = {
        "kafka1": TlsSettings.load({"tls_store_type": "pkcs12"}),
        "kafka2": TlsSettings.load({"tls_key_type": "rsa-3072"}),
    }
    assert problems(hosts, {"kafka1": "kafka1", "kafka2": "kafka2"}) == []


def test_a_host_name_must_fit_a_subject():
    name = "a" * 40 + "." + "b" * 24
    found = problems({"kafka1": TlsSettings.load({})}, {"kafka1": name})
    assert len(found) == 1
    assert "longer than 64" in found[0]
    assert problems({"kafka1": TlsSettings.load({})}, {"kafka1": name[:64]}) == []
