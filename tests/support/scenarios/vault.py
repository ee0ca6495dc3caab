"""OpenBao in a scenario's network, through which hosts unlock their volumes at boot."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from lab import network
from tests.support.disks.boot_unlock import forward
from tests.support.key_services import vault
from tests.support.key_services.lab_key_servers import VAULT


@pytest.fixture(scope="module")
def in_lab(cluster):
    """A function that calls another in the lab's network."""
    with ThreadPoolExecutor(1, initializer=network.enter, initargs=(cluster.lab,)) as thread:
        yield lambda *call: thread.submit(*call).result()


@pytest.fixture(scope="module")
def openbao(cluster, in_lab, tmp_path_factory):
    """It stores nothing, so its key is imported: a continued scenario needs the same one.

    That also runs the commands in the scenario's state ``vault_setup``.
    """
    folder = cluster.lab.folder / "openbao"
    folder.mkdir(exist_ok=True)
    key = bytes.fromhex(cluster.state.setdefault("vault_key", os.urandom(32).hex()))
    with ExitStack() as stack:
        server = in_lab(stack.enter_context, vault.running(folder, ("0.0.0.0", VAULT)))
        in_lab(vault.import_key, server, "kafka", "aes256-gcm96", key)
        if commands := cluster.state.get("vault_setup"):
            in_lab(vault.as_printed, server, commands, tmp_path_factory.mktemp("vault"))
        yield server


def declare_boot_unlock(cluster, openbao, folder):
    """Declare Vault as custody, with the host credentials in *folder*/secrets."""
    cluster.everywhere(forward(VAULT))
    cluster.declare(
        custody_kind="vault",
        custody_vault_address=openbao.address,
        custody_vault_key="transit/kafka",
        custody_vault_ca_file=str(openbao.ca),
        custody_vault_token_command=f"echo {vault.ROOT}",
        volumes_unlock="boot",
        volumes_unlock_identity=f"{folder}/secrets/{{host}}",
        volumes_unlock_sealed_by="host",
    )


def issue_host_credential(cluster, openbao, in_lab, host):
    """Set up unlocking at boot for a cluster's only host, with a new credential."""
    folder = cluster.lab.folder / "vault"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    declare_boot_unlock(cluster, openbao, folder)
    policy = cluster.strongbox("custody", "policy")
    in_lab(vault.as_printed, openbao, policy, folder)
    secret = (folder / "secrets" / cluster.lab.host(host).fqdn).read_text().strip()
    cluster.state["vault_setup"] = policy.replace(
        "/secret-id", f"/custom-secret-id secret_id={secret}"
    )
