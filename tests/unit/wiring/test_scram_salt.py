"""Clusters of one name do not share their salted SCRAM passwords."""

import pyrage
import pytest

from strongbox.pki import trust_anchor
from strongbox.pki.ca_lifecycle import create_initial_cas
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.certificate_profiles import CaName
from strongbox.protocol.scram import derive_credential
from strongbox.roles.kafka.operations import select_credentials_to_send
from strongbox.wiring import get_host_context
from tests.support.inventory.shared_hosts import declare_shared
from tests.support.pki.tls import NOW, FastAge, canary

PASSWORD, SLOT = canary(), ("billing", "SCRAM-SHA-512")
PASSPHRASE = Passphrase(canary() + canary())


@pytest.fixture(autouse=True)
def _fast_age(monkeypatch):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)


def declare(folder):
    folder.mkdir(exist_ok=True)
    (folder / "billing").touch(0o600)
    (folder / "billing").write_text(PASSWORD)
    return declare_shared(
        folder, ("controllers", "brokers"), tls_ca_dir=str(folder / "ca"),
        kafka_listeners={"PARTNERS": {"port": 9095, "auth": "scram"}},
        kafka_users={"billing": {"sha512_file": str(folder / "billing")}},
    )  # fmt: skip


def create_ca(cluster, names=(CaName.CLUSTER, CaName.CLIENTS)):
    create_initial_cas(cluster.ca_folder.parent, cluster.name, PASSPHRASE, NOW, names=names)


def derive(cluster, monkeypatch):
    return select_credentials_to_send(get_host_context(cluster, "node1").broker)[SLOT]


def test_new_clusters_of_one_name_salt_a_password_differently(tmp_path, monkeypatch):
    staging, production = declare(tmp_path / "staging"), declare(tmp_path / "production")
    create_ca(staging)
    create_ca(production)
    assert staging.name == production.name
    assert derive(staging, monkeypatch).password != derive(production, monkeypatch).password


@pytest.mark.parametrize(("length", "is_noted"), [(12, True), (31, True), (32, False)])
def test_password_too_short_for_fips_clients_is_set_with_a_note(
    tmp_path, monkeypatch, caplog, length, is_noted
):
    cluster, password = declare(tmp_path), (PASSWORD * 4)[:length]
    (tmp_path / "billing").write_text(password)
    create_ca(cluster)
    with caplog.at_level("INFO", "pyinfra"):
        assert derive(cluster, monkeypatch).password
    assert ("note: kafka_users: billing: a Java client in FIPS mode" in caplog.text) == is_noted
    assert password not in caplog.text


def test_another_ca_changes_no_salt(tmp_path, monkeypatch):
    cluster = declare(tmp_path)
    create_ca(cluster)
    before = derive(cluster, monkeypatch)
    create_ca(cluster, tuple(CaName))
    assert derive(cluster, monkeypatch) == before


def test_cluster_without_a_salt_does_not_use_the_one_that_follows_from_its_name(
    tmp_path, monkeypatch
):
    cluster = declare(tmp_path)
    create_ca(cluster)
    (trust_anchor.locate_anchor(cluster.ca_folder, None) / "salts/scram.list").unlink()
    assert derive(cluster, monkeypatch) != derive_credential(cluster.name, *SLOT, PASSWORD)
