"""A LUKS volume on a loop device whose keys the deploys move to a simulated AWS KMS."""

import base64
import os

import boto3
import pytest

from strongbox.roles.volumes.token import parse_luks_token
from tests.fake.conftest import ended, forked_run
from tests.support.aws.fake_kms import KEY, FakeAws
from tests.support.local.local_keys import metadata, opens
from tests.support.local.volumes_key import controller

__all__ = ["controller"]
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")


def _declare(controller, **settings):
    with controller.inventory.open("a") as file:
        file.write(f"zookeepers[0][1].update({settings!r})\n")


def test_volume_opens_only_through_kms_after_a_move_from_age(controller, ready, tmp_path):
    volume = controller.volume
    controller.pyinfra(controller.complete)
    with FakeAws() as aws:
        credentials = {name.upper(): value for name, value in aws.operator().items()}
        controller.variables = credentials | {"no_proxy": "127.0.0.1"}
        _declare(
            controller,
            custody_kind="aws-kms",
            custody_kms_key=KEY,
            custody_kms_endpoint=aws.kms_url,
        )
        rewrap = ["strongbox", "custody", "rewrap", "-i", str(controller.inventory)]
        ended(forked_run(ready, tmp_path, rewrap, controller.variables), 0)
        controller.pyinfra("deploys/rotate_volume_keys.py")
        _declare(controller, custody_recipients=[], custody_identity_file="")
        assert not opens(volume.device, volume.first_key)

        tokens = map(parse_luks_token, metadata(volume.device)["tokens"].values())
        (wrapped,) = [token.wrapped for token in tokens if token.wrapped]
        context = next(call.context for call in aws.calls if "volume" in call.context.values())
        kms = boto3.client("kms", endpoint_url=aws.kms_url, **aws.operator())
        answer = kms.decrypt(
            CiphertextBlob=base64.b64decode(wrapped.ciphertext), EncryptionContext=context
        )
        assert opens(volume.device, answer["Plaintext"])

        assert "both keys and the header backup passed" in controller.pyinfra("deploys/try_keys.py")
        aws.set(kms="disabled")
        assert "disabled" in controller.pyinfra("deploys/try_keys.py", status=1)
