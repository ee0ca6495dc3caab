import pytest

from strongbox.roles.custody.backend_base import CustodyBackendSettings
from strongbox.roles.custody.settings import CUSTODIANS, CustodySettings

RECIPIENT = "age1zxra6wa6x2nncsg6kl9drcfhyucw75uz8v9e2xwh5npqps9avu2qln0hjr"


def test_defaults_ask_nobody():
    settings = CustodySettings.load({})
    assert (settings.kind, settings.records_dir) == ("local", "custody")
    assert settings.create_key_wrapper().describe() == "local: no age recipients"


@pytest.mark.parametrize("command", ["pass show 'kafka age'", ["pass", "show", "kafka age"]])
def test_identity_command_is_text_or_words(command):
    settings = CustodySettings.load({"custody_identity_command": command})
    assert settings.identity_command == ("pass", "show", "kafka age")


def test_recipients_have_no_order():
    other = RECIPIENT[:-1] + "q"
    first, second = (
        CustodySettings.load({"custody_recipients": value})
        for value in ([RECIPIENT, other], [other, RECIPIENT, other])
    )
    assert first == second


def test_no_kind_takes_a_name_of_another():
    """All are bases of one class, so the first would be called for the second."""
    shared = {*vars(CustodyBackendSettings), *CustodyBackendSettings.__annotations__}
    own = [
        {name for name in vars(kind) if not name.startswith("__")} - shared
        for kind in CUSTODIANS.values()
    ]
    assert sum(map(len, own)) == len(set().union(*own))
