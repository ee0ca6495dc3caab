"""CA keys in a key service, used by the printed destroy commands and by an earlier release."""

# ruff: noqa: F811 - imported fixtures
import os
import subprocess
import sys

import pkcs11
from moto.kms.models import kms_backends
from moto.server import ThreadedMotoServer

from lab.state import PROJECT
from strongbox.roles.custody import aws_kms
from strongbox.roles.tls.key_services.settings import get_key_service_client
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import takes_long
from tests.support.key_services import softhsm
from tests.unit.ca_directory import WORDS, snapshot
from tests.unit.ca_key_services import Ca, hsm, killed, new_process  # noqa: F401
from tests.unit.conftest import credentials  # noqa: F401

pytestmark = takes_long
RELEASE = "87263551"
# Every command and deploy of that release reads the CA directory through one of these functions,
# which have that release's names.
AS_RELEASED = """
import datetime, sys
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.tls import authority, new_authority
from strongbox.roles.tls.passphrase import Passphrase

assert authority.__file__.startswith(sys.argv[1])
now, secret = datetime.datetime.now(datetime.UTC), Passphrase(sys.argv[3])
names = [authority.AuthorityName.CLUSTER, authority.AuthorityName.CLIENTS]
for work in (
    lambda: authority.load(sys.argv[2], "payments"),
    lambda: new_authority.create(sys.argv[2], "payments", secret, now, names=names),
):
    try:
        work()
    except OperatorError as error:
        print(error)
"""


def shell(command, **variables):
    subprocess.run(["sh", "-ec", command], env=os.environ | variables, timeout=HANGS_S, check=True)


def printed_commands(ca):
    return [line.partition("destroy it with: ")[2] for line in ca.check().wrong]


def test_printed_destroy_command_removes_a_retired_ca_key_from_the_hsm(tmp_path, hsm):
    ca = Ca(tmp_path, hsm).init()
    ca.rotate()
    first, second = printed_commands(ca)
    for command in (first, second):
        shell(f"{command} --pin env:PIN", PIN=softhsm.PIN)  # or it would prompt for the PIN
    get_key_service_client.cache_clear()
    pkcs11.unload(softhsm.LIBRARY)
    ca = Ca(tmp_path, hsm)
    assert not ca.check().wrong and ca.check().seen.count == 2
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
    (left,) = ca.check().wrong
    assert "retired CA clients-g1" in left


def test_earlier_release_refuses_a_ca_directory_with_hsm_keys_and_changes_nothing(tmp_path, hsm):
    tree = tmp_path / "release"
    tree.mkdir()
    shell(f"git -C {PROJECT} archive {RELEASE} strongbox | tar -x -C {tree}")

    def refuses(ca, missing):
        before = snapshot(ca.folder)
        words = [sys.executable, "-c", AS_RELEASED, str(tree), str(ca.folder.parent), WORDS]
        done = subprocess.run(words, cwd=tree, capture_output=True, text=True, timeout=HANGS_S)
        assert done.returncode == 0, done.stderr
        loading, _ = done.stdout.splitlines()
        assert f"{missing}.key.age is missing" in loading
        assert snapshot(ca.folder) == before

    refuses(Ca(tmp_path / "new", hsm).init(), "cluster-g1")
    Ca(tmp_path, None).init()
    ca = Ca(tmp_path, hsm, tls_ca_old_key_files=True)
    ca.announce()
    refuses(ca, "cluster-g2")
    ca.rotate()
    refuses(ca, "cluster-g2")
