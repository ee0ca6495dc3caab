"""Loading new keystores without a restart, on real brokers."""

from __future__ import annotations

import datetime
import shutil
import ssl
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from cryptography import x509

from lab.load import read_properties
from strongbox.pki import certificate_profiles
from strongbox.pki.keystores import (
    StoreType,
    build_store_paths,
    encode_pkcs12_keystore,
    encode_pkcs12_truststore,
    parse_pem_certificates,
)
from strongbox.workflows.verify.host import collect_state
from tests.support.execution.speed import HANGS_S, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import NAME, Java, Ours, stored
from tests.support.local.brokers.cluster import Running
from tests.support.local.brokers.probes import untrusted_keystore, wait_for_loaded_stores
from tests.support.pki.tls import CLUSTER, YEAR, canary, make_cluster


@pytest.mark.parametrize("name", ["PARTNERS", "STRICT"])
def test_listener_loads_a_new_certificate_without_restart(broker: Running, name: str) -> None:
    spec = certificate_profiles.broker_client_listener(CLUSTER, NAME, logs_in=name == "STRICT")
    base = broker.node.stores.added[name].keystore.removesuffix(".pem")
    new = parse_pem_certificates(
        Path(stored(base, spec, broker.authorities).keystore).read_bytes()
    )[0]
    assert not broker.uses_stores()
    assert shown(broker.node.settings.listeners[name].port) == new


def shown(port: int) -> x509.Certificate:
    return parse_pem_certificates(ssl.get_server_certificate((NAME, port)).encode())[0]


@takes_long
def test_validate_only_config_change_does_not_reload_a_keystore(
    broker: Running, tmp_path: Path
) -> None:
    """Kafka 3.9 loads the keystore to validate a request, even from an unauthorized client."""
    assert not broker.uses_stores()
    kept, state = Path(broker.node.stores.client.keystore), broker.run / "stores"
    other, before = kept.with_suffix(".other"), state.read_text()
    other.write_bytes(kept.read_bytes())
    port, number = broker.node.settings.client_port, str(broker.node.settings.broker_id)

    def refused(name: str, listener: str, how: AlterConfigOpType, validate_only: bool) -> bool:
        folder = broker.bundle(tmp_path / number, name, listener)
        change = ConfigResource(ConfigResource.Type.BROKER, number)
        setting = "listener.name.client.ssl.keystore.location"
        change.add_incremental_config(ConfigEntry(setting, str(other), incremental_operation=how))
        client = AdminClient(read_properties(folder / "librdkafka.properties"))
        (result,) = client.incremental_alter_configs([change], validate_only=validate_only).values()
        shutil.rmtree(folder.parent)
        return result.exception(HANGS_S) is not None

    assert refused("shop", "CLIENT", AlterConfigOpType.SET, False)
    assert not refused("admin", "INTERNAL", AlterConfigOpType.SET, True)
    spec = certificate_profiles.broker_client_listener(CLUSTER, NAME)
    stored(str(kept.with_suffix("")), spec, broker.authorities)
    until(lambda: state.read_text() != before, "a look at the stores")
    new = parse_pem_certificates(kept.read_bytes())[0]
    assert shown(port) == new
    # A change that is really applied does switch the keystore.
    assert not refused("admin", "INTERNAL", AlterConfigOpType.SET, False)
    until(lambda: shown(port) == parse_pem_certificates(other.read_bytes())[0], "the other store")
    assert not refused("admin", "INTERNAL", AlterConfigOpType.DELETE, False)
    assert not broker.uses_stores()
    assert shown(port) == new


_MARK = b"-----BEGIN CERT"


@pytest.mark.parametrize(
    ("damage", "why"),
    [
        pytest.param(
            lambda new, _: new[:-200], "No matching CERTIFICATE entries", marks=takes_long
        ),
        (lambda new, old: old[: old.find(_MARK)] + new[new.find(_MARK) :], "the key is not"),
        pytest.param(lambda _new, _old: untrusted_keystore(), "trust anchors", marks=takes_long),
    ],
    ids=["half", "another key", "not trusted"],
)
def test_invalid_keystore_is_not_loaded_and_the_reason_is_reported(
    broker: Running, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, damage: Any, why: str
) -> None:
    keystore, spec = (
        Path(broker.node.stores.internal.keystore),
        certificate_profiles.broker_internal(CLUSTER, NAME),
    )
    before, port = keystore.read_bytes(), broker.node.settings.internal_port
    new = Path(stored(str(tmp_path / "new"), spec, broker.authorities).keystore).read_bytes()
    keystore.write_bytes(damage(new, before))
    stores_in_use, still = broker.uses_stores(), shown(port)
    monkeypatch.setattr(
        collect_state, "read_runtime_file", lambda *_: (broker.run / "stores").read_text()
    )
    (verified,) = collect_state.explain_unloaded_keystores(
        "kafka", list(broker.node.keystore_and_truststore_files)
    )
    keystore.write_bytes(new)
    assert f"kafka does not use the certificates on disk: {keystore}" in stores_in_use
    assert why in stores_in_use and why in verified
    assert still == parse_pem_certificates(before)[0]
    assert not broker.uses_stores()
    assert shown(port) == parse_pem_certificates(new)[0]


# Loads the stores that a properties file names, as a listener does, and keeps running.
_LISTENER = """\
class Listener {
    public static void main(String[] files) throws Exception {
        var declared = new java.util.Properties();
        declared.load(java.nio.file.Files.newBufferedReader(java.nio.file.Path.of(files[0])));
        var configs = new java.util.HashMap<String, Object>();
        declared.forEach((name, value) -> configs.put((String) name, value));
        var known = new org.apache.kafka.common.config.ConfigDef().withClientSslSupport();
        configs.putAll(known.parse(declared));
        var tls = new strongbox.RenewedTls.OfPeers();
        tls.configure(configs);
        Thread.sleep(Long.MAX_VALUE);
        tls.close();
    }
}
"""


@takes_long
def test_new_keystore_is_loaded_once_its_certificate_becomes_valid(
    ours: Ours, tmp_path: Path
) -> None:
    """This happens on a host whose clock is behind. The stores' password changes as well."""
    now, spec = (
        datetime.datetime.now(datetime.UTC),
        certificate_profiles.broker_internal(CLUSTER, NAME),
    )
    authorities, keyring = make_cluster(now)
    issuer = authorities.get_host_cert_issuer(spec.ca_name, now)
    store = build_store_paths(str(tmp_path / "internal"), StoreType.PKCS12)

    def write(issued: datetime.datetime) -> str:
        password, made = canary(), keyring.issue_certificate(spec, issuer, YEAR, issued)
        Path(store.password).write_text(password)
        Path(store.keystore).write_bytes(encode_pkcs12_keystore(made, password))
        Path(store.truststore).write_bytes(encode_pkcs12_truststore([issuer.certificate], password))
        return password

    password = write(now)
    lines = [f"ssl.key.password={password}"]
    for kind, path in (("keystore", store.keystore), ("truststore", store.truststore)):
        lines += [f"ssl.{kind}.location={path}", f"ssl.{kind}.type=PKCS12",
                  f"ssl.{kind}.password={password}"]  # fmt: skip
    program, declared = tmp_path / "Listener.java", tmp_path / "listener.properties"
    program.write_text(_LISTENER)
    declared.write_text("\n".join(lines))
    with Java(tmp_path, ours) as java:
        java.start(str(program), str(declared))
        wait_for_loaded_stores(tmp_path)
        soon = datetime.timedelta(seconds=2)
        write(datetime.datetime.now(datetime.UTC) + certificate_profiles.CLOCK_SKEW + soon)
        wait_for_loaded_stores(tmp_path)
