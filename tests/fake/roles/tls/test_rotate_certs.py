"""`deploys/rotate_certs.py` through the pyinfra CLI, on recorded hosts with real certificates."""

from strongbox.inventory.cluster import build_cluster
from strongbox.wiring import get_host_context
from tests.fake.conftest import ended
from tests.support.pki import signing_ca
from tests.support.pki.signing_ca import DAY
from tests.support.pki.tls import FastAge
from tests.support.recorded.recorded_certificates import FAKE_KEYS, NOW, Recorded

CANARY = "CANARY-a-passphrase-that-is-wrong"


def test_wrong_passphrase_is_refused_before_any_change(inventory, pyinfra, tmp_path):
    recorded = Recorded(inventory, tmp_path / "ca")
    recorded.record()
    sealed = FastAge.encrypt(b"a key", "the right one")
    for authorities in recorded.authorities.generations.values():
        for item in authorities:
            (recorded.authorities.folder / item.key_path.name).write_bytes(sealed)
    before = {path: path.read_bytes() for path in recorded.authorities.folder.iterdir()}
    result = pyinfra(
        inventory, "deploys/rotate_certs.py", "-y", "--data", "rotate=leaf",
        "--data", "rotate_again_after_minutes=0", variables={"STRONGBOX_CA_PASSPHRASE": CANARY},
    )  # fmt: skip
    output = ended(result, 1, "the passphrase does not decrypt", "nothing was changed on any host")
    assert CANARY not in output
    assert {path: path.read_bytes() for path in recorded.authorities.folder.iterdir()} == before


def test_dry_run_shows_a_new_external_ca_being_added_to_a_listeners_truststore(
    inventory, pyinfra, tmp_path
):
    """None of the cluster's own CAs is rotated."""
    issuers = tmp_path / "company.pem"
    issuers.write_bytes(signing_ca.pem(signing_ca.root("Bank root 2", NOW - DAY).root))
    applications = {"billing": "CN=billing"}
    company = {"port": 9095, "issuers": str(issuers), "applications": applications}
    inventory.everywhere(kafka_listeners={"COMPANY": company})
    recorded = Recorded(inventory, tmp_path / "ca")
    recorded.record()
    ended(pyinfra(inventory, before=("-m", "strongbox", "ca", "sign", "--yes", "-i")), 0)
    # The keystores in the broker's configuration are exactly those that a run writes.
    here = get_host_context(build_cluster(recorded._declared(), FAKE_KEYS), "@fake/kafka1")
    shown = {item.keystore for item in here.broker.stores.stores_by_listener_name.values()}
    assert shown == {f"{base}.pem" for base, _ in here.certificates.listeners}
    result = pyinfra(inventory, "deploys/rotate_certs.py", "--dry")
    # These hosts do not report on their services, so the run stops after printing its plan.
    rows = [line.split() for line in result.stderr.splitlines() if " company-outside " in line]
    assert [row[:3] for row in rows] == [
        ["trust", f"@fake/kafka{number}", "company-outside"] for number in (1, 2, 3)
    ]
    assert all("trusts Bank root 2" in " ".join(row) for row in rows)


def test_dry_run_does_not_call_the_external_signer(inventory, pyinfra, tmp_path):
    signer = tmp_path / "sign"
    signer.write_text(f"#!/bin/sh\ntouch {tmp_path}/asked\n")
    signer.chmod(0o755)
    inventory.everywhere(tls_client_issuer="external", tls_external_signer={"command": str(signer)})
    recorded = Recorded(inventory, tmp_path / "ca")
    external = recorded.authorities.folder / "external"
    external.mkdir(parents=True)
    root = signing_ca.root("Bank root", NOW - DAY).root
    (external / "trusted.pem").write_bytes(signing_ca.pem(root))
    recorded.list_cas()
    recorded.record()
    result = pyinfra(inventory, "deploys/rotate_certs.py", "--dry")
    rows = [line.split() for line in result.stderr.splitlines() if " external CA " in line]
    assert [row[:3] for row in rows] == [
        ["issue", f"@fake/kafka{number}", "client"] for number in (1, 2, 3)
    ], result.stderr
    assert [path.name for path in external.iterdir()] == ["trusted.pem"]
    assert not (tmp_path / "asked").exists()
