"""The printed commands for Vault replace no policy of another cluster."""

import re
import subprocess

import pytest

from strongbox.custody.settings import CustodySettings
from strongbox.pki.key_services.settings import get_key_service_client
from strongbox.pki.key_services.settings_model import KeyServiceSettings
from tests.support.key_services import vault
from tests.support.key_services.custody import bao as bao

pytestmark = vault.needs_openbao


def custody(bao, cluster, hosts=(), key="transit/kafka", old_keys=()):
    settings = CustodySettings.load({
        "custody_kind": "vault", "custody_vault_address": bao.address, "custody_vault_key": key,
        "custody_vault_old_keys": old_keys,
    })  # fmt: skip
    return settings.render_key_service_setup(cluster, hosts)


def ca(bao, cluster, mount):
    settings = KeyServiceSettings(vault=mount, address=bao.address)
    return get_key_service_client(settings).policy(cluster)


@pytest.fixture
def run(bao, tmp_path_factory):
    """Run the printed commands from the name check on. Those before it only set up the engine."""

    def run(commands):
        rest = commands[commands.index("# No policy is written if") :]
        exports = f"export VAULT_ADDR={bao.address}"
        vault.as_printed(bao, f"{exports}\n{rest}", tmp_path_factory.mktemp("vault"))

    return run


def write_policies(bao, commands):
    """Store the policies that the printed commands would write."""
    for name, policy in re.findall(
        r"vault policy write (\S+) - <<'END'\n(.*?\n)END", commands, re.S
    ):
        bao.call(f"sys/policies/acl/{name}", policy=policy)


def read_policy(bao, name):
    return bao.call(f"sys/policies/acl/{name}", "GET")["data"]["policy"]


@pytest.mark.parametrize(
    ("name", "first", "second"),
    [
        ("a-eu-k1", (custody, "a-eu", ["k1"]), (custody, "a", ["eu-k1"])),
        ("b-eu", (custody, "b-eu"), (custody, "b", ["eu"])),
        ("c", (custody, "c"), (custody, "c", (), "transit/staging")),
        ("d-ca-sign", (ca, "d", "d-ca"), (custody, "d-ca-sign")),
        ("e-ca-sign", (ca, "e", "e-ca"), (ca, "e", "staging-ca")),
    ],
)
def test_policy_of_another_cluster_is_kept(bao, run, name, first, second):
    write_policies(bao, first[0](bao, *first[1:]))
    before = read_policy(bao, f"strongbox-{name}")
    with pytest.raises(subprocess.CalledProcessError) as refused:
        run(second[0](bao, *second[1:]))
    assert f"another cluster or key has strongbox-{name}" in refused.value.stderr
    assert read_policy(bao, f"strongbox-{name}") == before


def test_own_policies_are_replaced(bao, run):
    write_policies(bao, custody(bao, "own", ["k1"]))
    run(custody(bao, "own", ["k1"], "transit/next", ["transit/kafka"]))
    assert "decrypt/next" in read_policy(bao, "strongbox-own-k1")
    write_policies(bao, ca(bao, "own", "own-ca"))
    run(ca(bao, "own", "own-ca"))
