import pytest

from strongbox.custody.backend_base import CustodyBackendSettings
from strongbox.custody.crypto_assets import list_wrapping_keys
from strongbox.custody.settings import CUSTODIANS, CustodySettings

RECIPIENT = "age1zxra6wa6x2nncsg6kl9drcfhyucw75uz8v9e2xwh5npqps9avu2qln0hjr"


def test_default_is_local_custody_without_recipients():
    settings = CustodySettings.load({})
    assert (settings.kind, settings.records_dir) == ("local", "custody")
    assert settings.create_key_wrapper().describe() == "local: no age recipients"


@pytest.mark.parametrize("command", ["pass show 'kafka age'", ["pass", "show", "kafka age"]])
def test_identity_command_may_be_a_string_or_a_list(command):
    settings = CustodySettings.load({"custody_identity_command": command})
    assert settings.identity_command == ("pass", "show", "kafka age")


def test_recipient_order_and_duplicates_are_ignored():
    other = RECIPIENT[:-1] + "q"
    first, second = (
        CustodySettings.load({"custody_recipients": value})
        for value in ([RECIPIENT, other], [other, RECIPIENT, other])
    )
    assert first == second


def test_backend_settings_classes_share_no_attribute_names():
    """They are all bases of one class, so a shared name would shadow another backend's."""
    shared = {*vars(CustodyBackendSettings), *CustodyBackendSettings.__annotations__}
    own = [
        {name for name in vars(kind) if not name.startswith("__")} - shared
        for kind in CUSTODIANS.values()
    ]
    assert sum(map(len, own)) == len(set().union(*own))


ARN = "arn:aws:kms:{}:111122223333:key/a"
#: For each backend: settings with a current and a former key, and the URLs of their servers.
EXAMPLES = {
    "aws-kms": (
        {"kms_key": ARN.format("eu-west-1"), "kms_old_keys": [ARN.format("us-east-1")],
         "kms_endpoint": "https://kms.test"},
        ["https://kms.test", ""],
    ),
    "vault": (
        {"vault_address": "https://vault.test:8200", "vault_key": "transit/a",
         "vault_old_keys": ["transit/b"]},
        ["https://vault.test:8200"],
    ),
    "kmip": (
        {"kmip_servers": ["kmip.test", "[::1]:7"], "kmip_key": "a", "kmip_old_keys": ["b"],
         "kmip_ca_file": "ca", "kmip_certificate": "crt", "kmip_private_key": "key"},
        ["kmip://kmip.test:5696", "kmip://[::1]:7"],
    ),
}  # fmt: skip


@pytest.mark.parametrize("kind", sorted(CUSTODIANS.keys() - {"local"}))
def test_each_key_service_describes_its_endpoints_and_keys(kind):
    values, urls = EXAMPLES[kind]
    data = {f"custody_{name}": value for name, value in values.items()}
    current = CustodySettings.load(data | {"custody_kind": kind})
    former = CustodySettings.load(data | {"custody_recipients": [RECIPIENT]})
    assert [it.url for it in current.list_boot_endpoints()] == urls
    assert [*former.list_boot_endpoints()] == []
    for settings in (current, former):
        assert [it.url for it in settings.list_endpoints()] == urls
        wrapping, old = list_wrapping_keys(settings, ask=False)
        assert wrapping.rotation
        assert old.name.startswith("former")
