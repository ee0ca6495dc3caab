"""Under load, the CA keys move from passphrase files to SoftHSM, and on to OpenBao."""

import ctypes
import json
import re
from pathlib import Path

import pytest

from lab import network
from tests.support.cluster.lab_cluster import lab_with
from tests.support.cluster.run_results import failure_output, nothing_lost
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.thorough import takes_long
from tests.support.key_services import softhsm, vault
from tests.support.pki.certificate_rotation import AT_ONCE, ROTATE

pytestmark = takes_long


@pytest.fixture(scope="module")
def small():
    yield from provisioned(lab_beside("s"), None, "--driver", "nspawn", "--hosts", "1")


@pytest.fixture
def bao(small, tmp_path):
    """Runs reach only the lab's network, so the server listens on its loopback interface."""
    with Path("/proc/thread-self/ns/net").open() as own:
        network.enter(small.lab)
        try:
            with vault.running(tmp_path) as server:
                yield server
        finally:
            assert ctypes.CDLL(None).setns(own.fileno(), 0) == 0


def test_ca_keys_move_to_hsm_and_vault_without_restart_or_message_loss(
    small, bao, tmp_path, monkeypatch
):
    inventory, ca = tmp_path / "lab.py", small.lab.ca_dir / "lab"
    hsm = softhsm.new_token(tmp_path, monkeypatch)
    transit = {"vault": "kafka-ca", "address": bao.address, "ca_file": str(bao.ca)}
    transit["token_file"] = str(tmp_path / "token")

    def declare(**settings):
        lab_with(tmp_path, **settings)

    def verified(outcome):
        words = ("pyinfra", str(inventory), "deploys/verify.py", "-y", "--json")
        result = small.python("-m", *words)
        assert result.stdout, result.stderr[-3000:]
        report = json.loads(result.stdout)
        (check,) = [claim for claim in report["claims"] if claim["id"] == "stores.ca-keys"]
        assert {answer["outcome"] for answer in check["answers"]} == {outcome}, check
        return check["answers"][0]["evidence"], result.stdout

    def log_in(*uses):
        policies = (f"-policy=strongbox-lab-ca-{use}" for use in uses)
        softhsm.secret_file(tmp_path / "token", bao.token(*policies))

    def works(*words):
        result = small.python("-m", *words)
        assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
        return result.stdout + result.stderr

    def move(step):
        rotate = ("pyinfra", str(inventory), ROTATE, "-y")
        with small.under_load("ca-keys", tmp_path / f"{step}-trust", 50) as report:
            waiting = failure_output(small.python("-m", *rotate, "--data", "rotate=ca", *AT_ONCE))
            assert re.search(r"strongbox clients renew -i \S+ demo\b", waiting)
        nothing_lost(report)
        for client in (("admin", "--operator"), ("demo",)):
            out = ("--out", str(small.lab.clients))
            works("strongbox", "clients", "renew", "-i", str(inventory), *client, *out)
        with small.under_load("ca-keys", tmp_path / f"{step}-issue", 50) as report:
            output = works(*rotate)
        nothing_lost(report)
        return output

    pids = small.pids()
    declare(tls_ca_key_service=hsm, tls_ca_old_key_files=True)
    output = move("hsm")
    for path in ca.glob("*.key.age"):
        assert f"remove {path}" in output
        path.unlink()
    small.lab.passphrase.unlink()
    declare(tls_ca_key_service=hsm)
    (evidence,), report = verified("holds")
    assert evidence.count("in the PKCS#11 token 'kafka' cannot be exported") == 2
    assert "the PIN of the PKCS#11 token 'kafka'" in report

    declare(tls_ca_key_service=transit, tls_ca_old_key_services=[hsm])
    policy = small.python("-m", "strongbox", "ca", "policy", "-i", str(inventory)).stdout
    vault.as_printed(bao, f"set -e\n{policy}", tmp_path)
    log_in("sign", "create")
    assert "destroy it with: pkcs11-tool" in move("vault")

    # The renewal timer: no passphrase, no HSM, and a token that can only sign.
    declare(tls_ca_key_service=transit)
    log_in("sign")
    shown = "openssl s_client -connect $(hostname -f):9093 </dev/null 2>/dev/null | openssl x509 "
    before = small.ssh("kafka1", shown + "-noout -serial -issuer")
    with small.under_load("ca-keys", tmp_path / "renewal", 50) as report:
        works("pyinfra", str(inventory), ROTATE, "-y", "--data", "rotate=leaf", *AT_ONCE)
    nothing_lost(report)
    after = small.ssh("kafka1", shown + "-noout -serial -issuer")
    assert after != before and "CA g3" in after
    assert small.pids() == pids
    log_in("read")
    (evidence,), _ = verified("holds")
    assert evidence.count(f"of {bao.address} cannot be exported") == 2
    for path in filter(lambda path: path.is_file(), ca.rglob("*")):
        assert b"PRIVATE KEY" not in path.read_bytes() and b"AGE ENCRYPTED" not in path.read_bytes()
