"""Stores that a dynamic broker setting names must pass the checks that Kafka's own factory has."""

import datetime
import subprocess
from pathlib import Path

import pytest

from strongbox.pki import certificate_profiles as profiles
from strongbox.pki import keystores
from strongbox.pki.keystores import StoreType
from tests.support.execution.speed import JAVA, until
from tests.support.local.access import NAME, libs, ours, stored, write_trust
from tests.support.pki.tls import CLUSTER, make_cluster

__all__ = ["libs", "ours"]
_PEERS, _CLIENTS = "strongbox.RenewedTls$OfPeers", "strongbox.RenewedTls"
_OWN, _FOREIGN = (make_cluster(datetime.datetime.now(datetime.UTC)) for _ in range(2))
_ADDRESS = ("192.0.2.1",)


@pytest.fixture(scope="module")
def ask(ours, tmp_path_factory):
    folder = tmp_path_factory.mktemp("altered")
    with subprocess.Popen(
        [*JAVA, f"-Dstrongbox.revoked={folder}/revoked", "-Dlog4j2.level=OFF", "-cp",
         ours.classpath, Path(__file__).parents[1] / "data/AlteredStores.java"],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=folder,
    ) as process:  # fmt: skip

        def run(action, keys, trust=None):
            print(action, keys.keystore, (trust or keys).truststore, file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        yield run
        process.kill()


@pytest.fixture(params=[*StoreType])
def store(request, tmp_path, monkeypatch):
    monkeypatch.setattr(keystores, "_ROUNDS", 1)  # brokers/ has stores with the real number

    def write(name, cas=_OWN, hostname=NAME, addresses=_ADDRESS):
        spec = profiles.broker_internal(CLUSTER, hostname, addresses)
        return stored(str(tmp_path / name), spec, cas, request.param)

    return write


@pytest.mark.parametrize("action", ["validate", "apply"])
@pytest.mark.parametrize(
    ("factory", "other", "expected"),
    [
        (_PEERS, {}, "accepted"),
        (_PEERS, {"addresses": (*_ADDRESS, "192.0.2.2")}, "accepted"),
        (_PEERS, {"cas": _FOREIGN}, "were refused"),
        (_CLIENTS, {"cas": _FOREIGN}, "accepted"),
        (_CLIENTS, {"hostname": "other.test"}, "another subject"),
        (_CLIENTS, {"addresses": ()}, "lacks a SAN"),
    ],
)
def test_other_stores(ask, store, action, factory, other, expected):
    assert ask(f"start {factory}", store("managed")) == "accepted"
    assert expected in ask(action, store("other", **other))


@pytest.mark.parametrize("store", [StoreType.PEM], indirect=True)  # PKCS#12 stores share a password
def test_peers_must_trust_each_other_if_only_one_store_changes(ask, store):
    managed, foreign = store("managed"), store("foreign", _FOREIGN)
    assert ask(f"start {_PEERS}", managed) == "accepted"
    assert "were refused" in ask("validate", foreign, managed)
    assert "were refused" in ask("validate", managed, foreign)


def test_setting_can_be_removed_after_a_rotation_of_the_managed_stores(ask, store):
    assert ask(f"start {_PEERS}", store("managed")) == "accepted"
    assert ask("apply", store("other")) == "accepted"
    rotated = store("managed", _FOREIGN, addresses=())
    assert [ask("validate", rotated), ask("apply", rotated)] == ["accepted"] * 2


def test_listener_with_external_cas_keeps_the_file_name_that_selects_its_crls(ask, store, tmp_path):
    (tmp_path / "moved").mkdir()
    assert ask(f"start {_CLIENTS}", store("company-outside")) == "accepted"
    assert "has another name" in ask("validate", store("other"))
    assert ask("validate", store("moved/company-outside")) == "accepted"


@pytest.mark.parametrize("factory", [_PEERS, _CLIENTS])
def test_truststore_is_reloaded_while_the_keystore_is_unusable(ask, store, factory):
    now = datetime.datetime.now(datetime.UTC)
    kind = profiles.broker_internal(CLUSTER, NAME).ca_name
    own, foreign = (cas.trusted_certificates(kind, now) for cas, _ in (_OWN, _FOREIGN))
    managed = store("managed")
    write_trust(managed, [*own, *foreign])
    assert ask(f"start {factory}", managed) == "accepted"
    certificate = ask("show", managed).split()[0]

    def wait_until_trusted(cas):
        write_trust(managed, cas)
        expected = {certificate, *(str(ca.serial_number) for ca in cas)}
        until(lambda: {*ask("show", managed).split()} == expected, "the new truststore")

    Path(managed.keystore).write_bytes(b"damaged")
    wait_until_trusted(own)
    wait_until_trusted([*own, *foreign])
    store("managed")
    until(lambda: certificate not in ask("show", managed).split(), "the repaired keystore")
