"""CA keys in a key service, used by the printed destroy commands and by an earlier release."""

# ruff: noqa: F811 - imported fixtures
import os
import subprocess

import pkcs11
from moto.kms.models import kms_backends
from moto.server import ThreadedMotoServer

from strongbox.custody import aws_kms
from strongbox.pki.key_services.settings import get_key_service_client
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import takes_long
from tests.support.key_services import softhsm
from tests.support.key_services.ca_key_services import Ca, hsm, killed, new_process  # noqa: F401
from tests.unit.conftest import credentials  # noqa: F401

pytestmark = takes_long


def shell(command, **variables):
    subprocess.run(["sh", "-ec", command], env=os.environ | variables, timeout=HANGS_S, check=True)


def printed_commands(ca):
    return [line.partition("destroy it with: ")[2] for line in ca.check().findings]


def test_printed_destroy_command_removes_a_retired_ca_key_from_the_hsm(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    ca.rotate()
    first, second = printed_commands(ca)
    for command in (first, second):
        shell(f"{command} --pin env:PIN", PIN=softhsm.PIN)  # or it would prompt for the PIN
    get_key_service_client.cache_clear()
    pkcs11.unload(softhsm.LIBRARY)
    ca = Ca(tmp_path, hsm)
    assert not ca.check().findings and ca.check().evidence.count == 2
    ca.issue()


def test_printed_destroy_commands_schedule_retired_ca_keys_for_deletion_in_kms(
    tmp_path, credentials, monkeypatch, caplog, request
):
    kms_backends.reset()  # all of a process's moto servers share their keys
    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    request.addfinalizer(server.stop)
    endpoint = f"http://127.0.0.1:{server.get_host_and_port()[1]}"
    client = aws_kms.get_kms_client("eu-central-1", endpoint)
    ca = Ca(tmp_path, {"aws_kms": "eu-central-1", "endpoint": endpoint})
    killed(monkeypatch, client, "create_alias", ca.init)
    ca.service._new_until.clear()  # as in a new process
    ca.init().rotate()
    (unused,) = [
        line.partition("destroy it with: ")[2] for line in caplog.messages if "unused" in line
    ]
    aws = f'aws() {{ command aws --endpoint-url {endpoint} "$@"; }}'
    shell("\n".join([aws, unused, printed_commands(ca)[1]]), AWS_MAX_ATTEMPTS="1")
    keys = [
        client.describe_key(KeyId=it["KeyId"])["KeyMetadata"] for it in client.list_keys()["Keys"]
    ]
    assert sorted((key["Description"].split("_")[2], key["KeyState"]) for key in keys) == [
        ("clients-g1", "Enabled"), ("clients-g2", "Enabled"),
        ("cluster-g1", "PendingDeletion"), ("cluster-g1", "PendingDeletion"),
        ("cluster-g2", "Enabled"),
    ]  # fmt: skip
    (left,) = ca.check().findings
    assert "retired CA clients-g1" in left
