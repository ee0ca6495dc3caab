"""Behaviour that all custody backends share. Backend-specific tests are in their own files."""

import base64
import json
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import pytest

from strongbox.custody import age_identity
from strongbox.custody.protocol import KEY_BYTES, CustodyError, WrappedKey
from strongbox.custody.settings import CustodySettings
from tests.support.key_services.custody import CONTEXT, bao, kmip_settings, made_kms_key
from tests.support.key_services.vault import ROOT

__all__ = ["bao"]


@dataclass
class Service:
    """A key service, and the operators' settings for it.

    :param new: creates another key there, and returns its name for the settings.
    """

    name: str
    settings: dict[str, Any]
    new: Callable[[], str]

    def custody(self, **changes):
        return CustodySettings.load(self.settings | changes).create_key_wrapper()

    def key(self, name):
        return {f"custody_{self.name}_key": name}

    @property
    def kept(self):
        """Settings that keep its key usable for unwrapping after a switch to another."""
        return {f"custody_{self.name}_old_keys": [self.settings[f"custody_{self.name}_key"]]}


def aws_kms(request, folder):
    kms = request.getfixturevalue("kms")
    arn = made_kms_key(kms)
    settings = {"custody_kind": "aws-kms", "custody_kms_key": arn}
    return Service("kms", settings, lambda: made_kms_key(kms))


def kmip(request, folder):
    platform = request.getfixturevalue("platform")
    settings = kmip_settings(platform) | {"custody_kmip_key": platform.create("volumes")}
    return Service("kmip", settings, lambda: platform.create("another"))


def vault(request, folder):
    server = request.getfixturevalue("bao")

    def new():
        server.call("transit/keys/another", type="aes256-gcm96")
        return "transit/another"

    token = folder / "token"
    token.touch(0o600)
    token.write_text(ROOT)
    settings = {
        "custody_kind": "vault",
        "custody_vault_address": server.address,
        "custody_vault_key": "transit/kafka",
        "custody_vault_ca_file": str(server.ca),
        "custody_vault_token_file": str(token),
    }
    return Service("vault", settings, new)


def local(folder):
    path = folder / "identity"
    return {
        "custody_recipients": [age_identity.create_age_identity(path)],
        "custody_identity_file": str(path),
    }


SERVICES = {"aws-kms": aws_kms, "kmip": kmip, "vault": vault}


@pytest.fixture(scope="module", params=SERVICES)
def service(request, tmp_path_factory):
    return SERVICES[request.param](request, tmp_path_factory.mktemp(request.param))


@pytest.fixture(scope="module", params=["local", *SERVICES])
def settings(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp(request.param)
    made = SERVICES.get(request.param)
    return made(request, folder).settings if made else local(folder)


@pytest.fixture(scope="module")
def custody(settings):
    return CustodySettings.load(settings).create_key_wrapper()


def test_new_key_can_be_unwrapped_and_rotated_in_a_later_run(custody, settings):
    key, wrapped = custody.new_key(CONTEXT)
    assert len(key) == KEY_BYTES
    assert key not in base64.b64decode(wrapped.ciphertext)
    assert custody.is_current(wrapped)
    assert custody.new_key(CONTEXT)[0] != key
    kept = WrappedKey.from_dict(json.loads(json.dumps(wrapped.as_dict())))
    later = CustodySettings.load(settings).create_key_wrapper()
    assert later.unwrap(kept, CONTEXT) == key
    assert later.unwrap(later.rotate(kept, CONTEXT), CONTEXT) == key
    with pytest.raises(CustodyError, match=r"does not belong to the|but the wrapped key is"):
        later.rotate(kept, replace(CONTEXT, host="kafka2.test"))


def test_wrapped_key_unwraps_only_with_the_same_context(custody):
    for key in (b"k" * 16, b"k" * 512):
        wrapped = custody.wrap(key, CONTEXT)
        assert custody.unwrap(wrapped, CONTEXT) == key
    for part in vars(CONTEXT):
        other = replace(CONTEXT, **{part: "other"})
        with pytest.raises(
            CustodyError, match=r"does not belong to the|but the wrapped key is"
        ) as error:
            custody.unwrap(wrapped, other)
        assert str(other) in str(error.value)


@pytest.mark.parametrize("size", [0, 15, 513])
def test_key_of_invalid_length_is_not_wrapped(custody, size):
    with pytest.raises(CustodyError, match="16 to 512"):
        custody.wrap(b"k" * size, CONTEXT)


@pytest.mark.parametrize("text", ["AAA", "====", "x" * 100_000], ids=["cut", "empty", "long"])
def test_invalid_ciphertext_is_reported_as_damaged(custody, text):
    _, wrapped = custody.new_key(CONTEXT)
    with pytest.raises(CustodyError, match="is damaged: restore"):
        custody.unwrap(replace(wrapped, ciphertext=text), CONTEXT)


def test_key_wrapped_by_another_custody_backend_is_refused_with_the_settings_to_use(custody):
    others = {"age": "'local': set custody_identity_file", "aws-kms": "'aws-kms': set custody_kms_"}
    others.pop(custody.new_key(CONTEXT)[1].scheme, None)
    for scheme, reason in others.items():
        for ask in (custody.unwrap, custody.rotate):
            with pytest.raises(CustodyError, match=f"custody_kind = {reason}"):
                ask(WrappedKey(scheme, "…", "AAAA"), CONTEXT)


def test_former_wrapping_key_unwraps_only_while_listed_in_old_keys(service):
    key, old = service.custody().new_key(CONTEXT)
    another = service.key(service.new())
    both, alone = service.custody(**another, **service.kept), service.custody(**another)
    assert not both.is_current(old)
    assert both.unwrap(old, CONTEXT) == key
    rotated = both.rotate(old, CONTEXT)
    assert both.is_current(rotated)
    assert alone.unwrap(rotated, CONTEXT) == key
    for ask in (alone.unwrap, alone.rotate):
        with pytest.raises(CustodyError, match=f"add it to custody_{service.name}_old_keys"):
            ask(old, CONTEXT)


def test_keys_migrate_from_local_custody_to_a_key_service_and_back(service, tmp_path):
    age = local(tmp_path)
    before = CustodySettings.load(age).create_key_wrapper()
    there = service.custody(**age)
    after = service.custody(**age, **service.key(""), **service.kept, custody_kind="local")
    key, wrapped = before.new_key(CONTEXT)
    assert there.unwrap(wrapped, CONTEXT) == key
    assert not there.is_current(wrapped)
    with pytest.raises(CustodyError, match="wrapped key is the machine key"):
        there.rotate(wrapped, replace(CONTEXT, host="kafka2.test"))
    moved = there.rotate(wrapped, CONTEXT)
    assert there.is_current(moved)
    assert there.is_current(there.rotate(moved, CONTEXT))
    assert service.custody().unwrap(moved, CONTEXT) == after.unwrap(moved, CONTEXT) == key
    kind = service.settings["custody_kind"]
    with pytest.raises(CustodyError, match=f"kind = '{kind}': set custody_{service.name}_old_keys"):
        before.unwrap(moved, CONTEXT)
    back = after.rotate(moved, CONTEXT)
    assert after.is_current(back)
    assert before.unwrap(back, CONTEXT) == key
    for custody in (there, after):
        assert custody.is_current(custody.new_key(CONTEXT)[1])
        assert custody.is_current(custody.wrap(key, CONTEXT))
        assert "can still be unwrapped" in custody.describe()
        assert "AGE-SECRET-KEY" not in repr(custody)


@pytest.mark.parametrize("service", ["kmip", "vault"], indirect=True)
def test_boot_unwrap_code_imports_only_the_modules_sent_to_the_host(service):
    at_boot = CustodySettings.load(service.settings).boot_unwrap_config("payments", CONTEXT.host)
    absent = ["pydantic", "pyinfra", "boto3", "pyrage", "yaml"]
    if "python3-cryptography" not in at_boot.packages:
        absent.append("cryptography")
    program = (
        "import importlib, sys\n"
        f"sys.modules |= dict.fromkeys({absent})\n"
        "import strongbox\n"
        "before = {*sys.modules}\n"  # on a host, the package itself imports nothing
        f"importlib.import_module({at_boot.modules[0]!r})\n"
        "ours = {name for name in sys.modules.keys() - before if name.startswith('strongbox.')}\n"
        "print(*(name for name in ours if not hasattr(sys.modules[name], '__path__')))\n"
    )
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert set(run.stdout.split()) == set(at_boot.modules), run.stderr
