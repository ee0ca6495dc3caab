"""Cryptoperiods of the keys that need a whole declared cluster, on recorded hosts."""

import re
import subprocess

import pytest
from pyrage import x25519

from strongbox.compliance.check_types import CheckOutcome
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.inventory.cluster import build_cluster
from strongbox.pki import certificate_profiles
from strongbox.pki.keystores import encode_pem_keystore
from strongbox.pki.producer_public_keys import read_signing_key_dates
from strongbox.roles.connectors.host import secret_files
from strongbox.roles.messages import signing_keys
from strongbox.wiring import get_host_context
from strongbox.workflows.verify.role_assets import ASSET_SOURCES
from strongbox.workflows.verify.verification_inputs import build_expected_hosts
from tests.fake.conftest import ended
from tests.support.pki.tls import YEAR, make_cluster
from tests.support.recorded.connectors import CONNECTORS, SHOP, answer, replies
from tests.support.recorded.connectors import workers as workers
from tests.support.recorded.recorded_certificates import FAKE_KEYS, Recorded
from tests.support.verification.key_age import THEN, judged, rotation


def test_overdue_connector_signing_key_is_rotated_by_the_printed_commands(
    inventory, pyinfra, workers, tmp_path
):
    topics = {"shop.orders": {"keys": ["age:a"], "writers": ["shop-db"], "readers": ["billing"]}}
    inventory.everywhere(
        connectors={"shop-db": SHOP | {"encrypted": True}},
        messages_topics=topics,
        messages_age_recipients={"a": [str(x25519.Identity.generate().to_public())]},
        messages_age_identity_file="/etc/reader.age",
    )
    hosts = Recorded(inventory, tmp_path / "ca")
    variables, issued = hosts.seal_keys(), hosts.authorities.folder / "issued"
    sign = ("-m", "strongbox", "ca", "sign", "--yes", "-i")
    ended(pyinfra(inventory, before=sign, variables=variables), 0)
    hosts.record()
    stores = inventory.data("connect1")["fake_responses"]
    here = get_host_context(build_cluster(hosts._declared(), FAKE_KEYS), "@fake/kafka1")
    # A local directory stands in for the workers' secrets directory.
    secrets, key = tmp_path / "secrets", signing_keys.generate_signing_key()
    (secrets / "shop-db/1").mkdir(parents=True)
    (secrets / "shop-db/1/writer.pem").write_bytes(key)

    def deploy(name):
        answer(inventory, changes=["+ connector shop-db"])
        held = secret_files.probe_newest_secret(str(secrets), ["shop-db"], "writer.pem")
        for worker in ("connect1", "connect2"):
            inventory.data(worker)["fake_responses"] |= replies(probe_newest_secret=held) | stores
        ended(pyinfra(inventory, name, "-y", variables=variables), 0)

    def age():
        return judged([it for it in ASSET_SOURCES["messages"](here) if it.kind == "signing"])

    signing_keys.add_accepted_public_key(issued, "shop-db", key)
    ended(pyinfra(inventory, before=sign), 0)
    deploy(CONNECTORS)
    assert age().outcome is CheckOutcome.UNKNOWN, "the workers had this key before"
    signing_keys.record_signing_key_date(issued, "shop-db", key, THEN.date())
    ended(pyinfra(inventory, before=sign), 0)
    delete, rotate, _ = re.findall(r"`(.*?)`", rotation(age()))
    words = delete.replace("/srv/strongbox/kafka-connect/secrets", str(secrets))
    assert words.startswith(f"rm -f {secrets}/")
    subprocess.run(["sh", "-c", words], check=True)
    assert rotate == "strongbox run connectors"
    deploy(CONNECTORS)
    assert age().outcome is CheckOutcome.HOLDS
    assert [*read_signing_key_dates(issued, "shop-db").values()] == [
        THEN.date(),
        today_utc(),
    ]


def test_overdue_siem_client_certificate_is_reported_until_replaced(inventory, tmp_path):
    file = tmp_path / "siem.pem"
    file.touch(0o600)
    hosts = Recorded(inventory, tmp_path / "ca")
    inventory.everywhere(audit_siem="relp://siem.test:2514", audit_identity=str(file))

    def age(time):
        authorities, keyring = make_cluster(time)
        spec = certificate_profiles.client("payments", "siem")
        made = keyring.issue_certificate(
            spec, authorities.get_host_cert_issuer(spec.ca_name, time), 2 * YEAR, time
        )
        file.write_bytes(encode_pem_keystore(made))
        here = get_host_context(build_cluster(hosts._declared(), FAKE_KEYS), "@fake/kafka1")
        return judged(ASSET_SOURCES["siem"](here))

    assert "the file that audit_identity names" in rotation(age(THEN))
    assert age(THEN + YEAR).outcome is CheckOutcome.HOLDS


@pytest.mark.parametrize(("uninspected", "lists"), [((), "kafka1"), (["@fake/kafka1"], "kafka2")])
def test_cas_are_listed_in_the_crypto_inventory_of_exactly_one_inspected_host(
    inventory, tmp_path, uninspected, lists
):
    cluster = build_cluster(Recorded(inventory, tmp_path / "ca")._declared(), FAKE_KEYS)
    hosts = build_expected_hosts(cluster, uninspected).items()
    with_cas = [name for name, it in hosts if "CA cluster g1" in repr(it.assets())]
    assert with_cas == [f"@fake/{lists}"]
