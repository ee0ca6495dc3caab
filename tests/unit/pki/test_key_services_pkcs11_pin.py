"""Selecting a token by its PKCS#11 URI, and what is never sent to it or printed."""

# ruff: noqa: F811 - imported fixtures
import pkcs11
import pytest

from strongbox.pki.settings import TlsSettings
from tests.support.key_services.ca_key_services import Ca, hsm, new_process, refused  # noqa: F401
from tests.support.key_services.softhsm import LIBRARY, PIN, new_token, secret_file


def tokens(label="kafka"):
    return list(pkcs11.lib(LIBRARY).get_tokens(token_label=label))


def has_failed_login():
    return any(token.flags & pkcs11.TokenFlag.USER_PIN_COUNT_LOW for token in tokens())


@pytest.mark.parametrize(
    "settings",
    [
        {"token": "pkcs11:token=Kafka%20CA"},
        {"token": "PKCS11:token=Kafka CA;"},
        {"token": "pkcs11:model=SoftHSM%20v2;manufacturer=SoftHSM%20project;serial={serial}"},
        {"token": "pkcs11:slot-id={slot};library-manufacturer=SoftHSM"},
        {"token": "pkcs11:token=Kafka%20CA?module-name=softhsm2&pin-source={pin}", "pin_file": ""},
        {"token": "pkcs11:token=Kafka%20CA;pin-source=file://{pin}", "pin_file": ""},
        {"token": "pkcs11:token=Kafka%20CA?pin-source=%7Ccat%20{pin}", "pin_file": ""},
        {"token": "Kafka CA", "pkcs11": f"pkcs11:?module-path={LIBRARY}"},
        f"pkcs11:token=Kafka%20CA?module-path={LIBRARY}&pin-source=file:{{pin}}",
    ],
)
def test_pkcs11_uri_selects_the_same_token_as_its_label(tmp_path, monkeypatch, settings):
    hsm = new_token(tmp_path, monkeypatch, ["Kafka CA"])
    (token,) = tokens("Kafka CA")
    values = {"serial": token.serial.decode(), "slot": token.slot.slot_id, "pin": hsm["pin_file"]}
    if isinstance(settings, str):
        by_uri = settings.format(**values)
    else:
        by_uri = hsm | {name: value.format(**values) for name, value in settings.items()}
    ca = Ca(tmp_path, by_uri).init()
    ca.service._session.close()
    Ca(tmp_path, hsm | {"token": "Kafka CA"}).issue()


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"token": f"pkcs11:token=kafka?pin-value={PIN}"}, "remove 'pin-value'"),
        ({"token": f"pkcs11:token=kafka;PIN-VALUE={PIN}"}, "remove 'pin-value'"),
        ({"token": f"token=kafka;pin-value={PIN}"}, "remove 'pin-value'"),
        ({"token": f"pkcs11:token=kafka%3Fpin-value%3D{PIN}"}, "remove 'pin-value'"),
        ({"token": f"pkcs11:token=kafka?pin={PIN}"}, "remove 'pin-value'"),
        ({"pkcs11": f"{LIBRARY}?pin-value={PIN}"}, "remove 'pin-value'"),
        ({"pin_file": f"pkcs11:?module-path=/a&pin-value={PIN}"}, "remove 'pin-value'"),
        ({"token": f"pkcs11:token=kafka?{PIN}"}, "URI is malformed"),
        ({"token": f"pkcs11:token=kafka?password={PIN}"}, "'password' is not supported"),
        ({"pin_file": PIN}, "the file for the PKCS#11 PIN does not exist"),
        ({"pin_file": "", "pin_command": PIN}, "the command for the PKCS#11 PIN is not in PATH"),
        ({"token": "pkcs11:token=kafka;object=ca"}, "creates and names its own keys"),
        ({"token": "pkcs11:token=kafka;token=other"}, "has 'token' twice"),
        ({"token": "pkcs11:slot-id=first"}, "must be a number"),
        ({"token": "pkcs11:model=SoftHSM%20v2"}, "URI with token, serial or slot-id"),
        ({"token": "pkcs11:token=kafka?module-path=/other.so"}, "differ in the URI's 'module-path"),
        ({"token": "pkcs11:token=kafka?pin-source=/pin"}, "set either 'pin_file'"),
        ({"token": "pkcs11:token=kafka;serial=1"}, r"not among .* \('kafka' with serial \w+\)"),
    ],
)
def test_invalid_token_setting_is_refused_without_showing_the_pin(tmp_path, hsm, change, reason):
    with refused(reason) as error:
        Ca(tmp_path, hsm | change).init()
    assert PIN not in str(error.value) and not has_failed_login()


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (f"{PIN}\nowner: platform team\n", "more than one line"),
        (f"Enter passphrase:\r{PIN}", "more than one line"),
        (f"\x1b[0m{PIN}", "invisible characters"),
        (f'{{"pin": "{PIN}"}}', "is JSON"),
        (f'"{PIN}"\n', "in quotes"),
        ("123", "minimum of 4 bytes"),
        (PIN * 20, "maximum of 255 bytes"),
    ],
)
def test_malformed_pin_is_refused_without_a_login_attempt(tmp_path, hsm, text, reason):
    secret_file(tmp_path / "pin", text)
    with refused(f"{reason}.* so it was not tried") as error:
        Ca(tmp_path, hsm).init()
    assert PIN not in str(error.value) and not has_failed_login()


def test_wrong_pin_counts_as_a_failed_login(tmp_path, hsm):
    secret_file(tmp_path / "pin", "{wrong pin}")
    with refused("PinIncorrect.*correct the PIN"):
        Ca(tmp_path, hsm).init()
    assert has_failed_login()


def test_two_tokens_with_one_label_are_told_apart_by_uri(tmp_path, monkeypatch):
    hsm = new_token(tmp_path, monkeypatch, ["kafka"])
    token = tokens()[1]
    uri = f"pkcs11:serial={token.serial.decode()}"
    with refused(f"matches several tokens .* no PIN was tried.*{uri}"):
        Ca(tmp_path, hsm).init()
    ca = Ca(tmp_path, hsm | {"token": f"{uri};token=kafka"}).init()
    name = ca.current.reference.name
    assert f"{LIBRARY} --slot {token.slot.slot_id} --login" in ca.service.destroy_command(name)


def test_same_token_under_label_and_uri_is_refused_as_a_duplicate(hsm):
    old = [hsm | {"token": "pkcs11:token=kafka;model=SoftHSM%20v2"}]
    with refused("declared twice"):
        TlsSettings.load({"tls_ca_key_service": hsm, "tls_ca_old_key_services": old})


def test_token_without_a_random_number_generator_can_sign(tmp_path, hsm):
    """As a YubiHSM whose authentication key lacks get-pseudo-random."""

    class Session:
        def generate_random(self, bits):
            raise pkcs11.FunctionRejected

        def __getattr__(self, name):
            return getattr(real, name)

    ca = Ca(tmp_path, hsm).init()
    real, ca.service._session = ca.service._session, Session()
    ca.issue()


def test_token_without_login_support_is_not_reported_as_a_wrong_pin(tmp_path, hsm, monkeypatch):
    """As the module's own slot of an nShield."""
    (real,) = tokens()

    class Token:
        flags, slot = real.flags, real.slot

        def open(self, **_):
            raise pkcs11.FunctionNotSupported

    ca = Ca(tmp_path, hsm)
    monkeypatch.setattr(ca.service, "_find_hsm_token", lambda _: Token())
    with refused("FunctionNotSupported.*that this token takes a user login"):
        ca.init()
