"""Files and settings of a Kafka Connect worker."""

import os
from dataclasses import replace

import pytest

from strongbox.engine.host_calls import host_call
from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.pki.keystores import StoreType
from strongbox.roles.connect.files import (
    expected_start_digests,
    render_worker_files,
)
from strongbox.roles.connect.host.operator_revocations import (
    RevocationFile,
    are_operators_blocked,
    lift_operator_revocation,
    revoke_operator,
)
from strongbox.roles.connect.rest_access import (
    RestAccessList,
    describe_revocation_file,
)
from strongbox.roles.connect.restart_safety import find_worker_restart_refusal
from tests.support.hosts.call_replies import call_locally
from tests.support.hosts.host_files import properties, written
from tests.support.roles.connect.files import WORKER, host


def configured(of):
    return properties(written(render_worker_files(of), "worker.properties").content)


def test_worker_exposes_its_address_secrets_folder_and_keystore_paths():
    assert WORKER.server == "connect1.test:8083"
    assert WORKER.secrets == "/srv/strongbox/kafka-connect/secrets"
    assert (
        WORKER.keystore_base_path("connector-shop")
        == "/srv/strongbox/kafka-connect/tls/connector-shop"
    )


def test_worker_group_and_internal_topics_are_named_after_the_cluster():
    assert WORKER.group == "workers-payments"
    assert {WORKER.configs, WORKER.offsets, WORKER.status} == {
        f"workers-payments-{what}" for what in ("configs", "offsets", "status")
    }


@pytest.mark.parametrize("kind", StoreType)
def test_every_connection_is_mutual_tls(kind):
    found = configured(host(kind))
    rest = {key: value for key, value in found.items() if key.startswith("listeners.https.ssl.")}
    assert found["listeners"] == "https://:8083"
    assert rest["listeners.https.ssl.client.auth"] == "required"
    assert rest["listeners.https.ssl.enabled.protocols"] == "TLSv1.3"
    assert rest["listeners.https.ssl.keystore.type"] == "PKCS12"
    for of in ("", "producer.", "consumer.", "admin."):
        assert found[f"{of}security.protocol"] == "SSL"
        assert found[f"{of}ssl.engine.factory.class"] == "strongbox.RenewedTls"
        assert found[f"{of}ssl.keystore.location"] == host(kind).kafka.keystore
        assert found[f"{of}ssl.endpoint.identification.algorithm"] == "https"
    assert found["admin.listeners"] == ""


def test_config_provider_paths_exclude_the_workers_keystore():
    of = host()
    allowed = configured(of)["config.providers.dir.param.allowed.paths"].split(",")
    assert of.worker.secrets in allowed
    assert not [path for path in allowed if of.rest.keystore.startswith(path)]


def test_error_filter_follows_the_interceptors_of_connect_config():
    found = configured(host(connect_config={"producer.interceptor.classes": "a.B"}))
    assert found["interceptor.classes"] == "strongbox.ErrorFilter"
    assert found["producer.interceptor.classes"] == "a.B,strongbox.ErrorFilter"


def test_connect_config_overrides_the_defaults():
    found = configured(
        host(connect_config={"value.converter": "a.B", "offset.flush.interval.ms": 5})
    )
    assert (found["value.converter"], found["offset.flush.interval.ms"]) == ("a.B", "5")


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("listeners", "manages access to the REST API"),
        ("listeners.https.ssl.client.auth", "manages access to the REST API"),
        ("rest.extension.classes", "manages access to the REST API"),
        ("consumer.ssl.keystore.location", "the workers' TLS and authentication"),
        ("producer.sasl.jaas.config", "the workers' TLS and authentication"),
        ("config.providers.env.class", "which files connectors can read"),
        ("strongbox.operators", "the properties of its own classes"),
        ("plugin.path", "installs plugins"),
        ("group.id", "the workers' ACLs depend on it"),
        ("config.storage.topic", "the workers' ACLs depend on it"),
        ("connector.client.config.override.policy", "authenticate as another connector"),
        ("metric.reporters", "metrics_port"),
        ("my.password", "secrets are not allowed"),
        ("No Name", "not a valid worker property"),
    ],
)
def test_overriding_a_managed_worker_setting_is_refused(setting, message):
    with pytest.raises(SettingsError, match=message):
        host(connect_config={setting: "x"})


@pytest.mark.parametrize("value", ["a\nb", " a", "${env:SECRET}"])
def test_values_with_newlines_leading_spaces_or_provider_references_are_refused(value):
    with pytest.raises(SettingsError, match=r"offset\.flush\.interval\.ms"):
        host(connect_config={"offset.flush.interval.ms": value})


def test_a_worker_restarts_only_while_all_others_are_healthy():
    assert find_worker_restart_refusal("connect1", {}) is None
    message = str(
        find_worker_restart_refusal("connect1", {"connect2.test:8083": "Worker is starting up."})
    )
    assert message.startswith(
        "connect1: not restarted, as another worker, which would take over its tasks, is not "
        "healthy"
    )
    assert "connect2.test:8083: Worker is starting up." in message


def declared(**of):
    common = {"common_cluster": "payments", "kafka_archive": "kafka.tgz"}
    hosts = {
        "c1": ("controllers", {"controller_id": 1001}),
        **{f"kafka{id_}": ("brokers", {"kafka_broker_id": id_}) for id_ in (1, 2, 3)},
        "connect1": ("connect", {}),
        "connect2": ("connect", {}),
    }
    volumes = {"volumes_unencrypted": True}
    return {
        name: RawInventoryHost(
            {group},
            {**common, **volumes, "common_hostname": f"{name}.test", **own}
            | of.get(name, {})
            | of.get("all", {}),
        )
        for name, (group, own) in hosts.items()
        if group not in of.get("without", ())
    }


def test_workers_get_acls_for_their_internal_topics_and_group():
    rights = build_cluster(declared()).access_settings.acls["connect"].to_kafka_acls("connect")
    assert ("TOPIC", "workers-payments-", "PREFIXED", "User:connect", "*", "WRITE", True) in {
        tuple(acl) for acl in rights
    }
    assert {acl.name for acl in rights if acl.kind == "GROUP"} == {"workers-payments"}


@pytest.mark.parametrize(
    ("of", "message"),
    [
        ({"connect1": {"connect_port": 9000}}, "connect_port differs between"),
        ({"all": {"kafka_client_auth": "none"}}, "set kafka_client_auth = 'required'"),
        ({"all": {"metrics_port": 8083}}, "metrics_port is 8083, the same as connect_port"),
        ({"all": {"connect_operators": ["billing"]}}, "is not NAME@operators"),
        ({"connect1": {"connect_viewers": ["a@operators"]}}, "connect_viewers differs between"),
        ({"without": ["brokers"]}, "workers need brokers"),
    ],
)
def test_inconsistent_worker_inventory_is_refused(of, message):
    with pytest.raises(SettingsError, match=message):
        build_cluster(declared(**of))


def test_inventory_named_connect_is_not_mistaken_for_the_worker_group():
    """pyinfra puts all hosts into a group named after the inventory."""
    hosts = declared(without=["connect"])
    named = {
        name: RawInventoryHost({*item.groups, "connect"}, item.data) for name, item in hosts.items()
    }
    assert [*build_cluster(named).brokers] == [*build_cluster(hosts).brokers]


def test_workers_are_allowed_with_an_external_client_ca():
    assert build_cluster(declared(all={"tls_client_issuer": "external"})).connect_workers


def test_unit_passes_the_keystore_password_without_load_credential():
    """SELinux would deny systemd access to the volume."""
    of = host()
    unit = written(render_worker_files(of), "kafka-connect.service").content.decode()
    assert "\nLoadCredential" not in unit
    folder = configured(of)["config.providers.dir.param.allowed.paths"].split(",")[1]
    assert f"cat {of.rest.password} >{folder}/rest" in unit


def test_declared_token_endpoints_are_not_overridden():
    """Of two values for a system property, Java takes the last."""
    name = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="
    for options in ([], [f"{name}https://login.example.com/token"]):
        unit = written(
            render_worker_files(host(connect_jvm_options=options)), "kafka-connect.service"
        )
        given = [word for word in unit.content.decode().split() if word.startswith(name)]
        assert given[-1:] == (options or [name])


def test_changing_the_rest_api_operators_needs_no_worker_restart():
    of = replace(host(), operators=RestAccessList(["a@operators"], revoked=["b@operators"]))
    assert expected_start_digests(of) == expected_start_digests(host())
    assert (
        written(render_worker_files(of), "operators").path == configured(of)["strongbox.operators"]
    )


@pytest.mark.skipif(os.geteuid() != 0, reason="files on hosts belong to root")
def test_operator_revocation_is_written_to_the_worker_or_reported_as_ineffective(tmp_path):
    real = describe_revocation_file("b@operators")
    revoked, marker = (tmp_path / path.lstrip("/") for path in (real.path, real.marker))
    config = revoked.parent

    def run(function, dry=False):
        file = RevocationFile(str(revoked), "root", str(marker))
        return call_locally(host_call(function, file, dry), umask=0o077)

    def is_blocked():
        files = [RevocationFile(str(revoked), "root", str(marker))]
        return call_locally(host_call(are_operators_blocked, files)) == [True]

    assert run(revoke_operator) and is_blocked(), "no worker is installed"
    config.mkdir(parents=True)
    (config / "worker.properties").write_text("group.id=a\n")
    assert not run(revoke_operator, dry=True)
    assert not revoked.exists()
    (config / "worker.properties").write_bytes(
        written(render_worker_files(host()), "worker.properties").content
    )
    assert (run(revoke_operator), revoked.stat().st_mode & 0o777) == (True, 0o640), "it is stopped"
    assert (
        revoked.read_bytes()
        == RestAccessList(revoked=["b@operators"]).render_access_files()[0].content
    )
    marker.parent.mkdir(parents=True)
    assert not run(revoke_operator), "it has not restarted yet"
    assert not is_blocked()
    marker.touch()
    assert run(revoke_operator) and is_blocked()
    assert run(lift_operator_revocation, dry=True) and revoked.exists()
    assert run(lift_operator_revocation) and not revoked.exists()
    assert not run(lift_operator_revocation) and not is_blocked()


@pytest.mark.parametrize("name", ["receive", "consumer.receive", "producer.send"])
def test_the_kernel_sizes_socket_buffers_unless_connect_config_does(name):
    key = f"{name}.buffer.bytes"
    assert configured(host())[key] == "-1"
    assert configured(host(connect_config={key: 65536}))[key] == "65536"
