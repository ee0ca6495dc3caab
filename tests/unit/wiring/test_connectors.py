"""The configuration, ACLs and plugins that Connect workers get for the declared connectors."""

import datetime
import zipfile

import pytest
from pyrage import x25519

from strongbox.engine.settings import SettingsError
from strongbox.pki import certificate_profiles, issued_client_certs
from strongbox.pki.certificate_profiles import CaName
from strongbox.roles.access import revocation_list
from strongbox.roles.messages import signing_keys
from strongbox.system.archive_spec import checksum_list_path
from strongbox.wiring import get_host_context
from strongbox.wiring.connect_worker_inputs import rest_api_principals
from strongbox.wiring.connectors import (
    build_connector_configs,
    plugin_problems,
    resolve_plugin_archives,
    rest_connection_by_worker,
)
from strongbox.wiring.host_context import build_rotation_hosts
from strongbox.wiring.shared_role_inputs import authentication_problems, principal_clash_problem
from tests.support.pki.ca_directory import anchor_of
from tests.support.pki.tls import YEAR, make_cluster
from tests.support.wiring.connectors import cluster

SOURCE = {"class": "a.Source", "produces": ["shop.*"]}


def test_connector_uses_its_own_keystore():
    found = build_connector_configs(cluster(connectors={"shop-db": SOURCE}), {"shop-db": 2})[
        "shop-db"
    ]
    own = "/srv/strongbox/kafka-connect/tls/connector-shop-db"
    assert found["producer.override.ssl.keystore.location"] == f"{own}.pem"
    assert found["admin.override.ssl.truststore.location"] == f"{own}-trust.pem"


def test_encrypted_connector_must_be_a_declared_writer_or_reader():
    with pytest.raises(SettingsError, match="is not in the 'writers' or 'readers' of"):
        build_connector_configs(cluster(connectors={"shop-db": SOURCE | {"encrypted": True}}), {})


def test_planned_reader_config_equals_the_one_after_the_signing_key_is_recorded(tmp_path):
    topic = {"keys": ["age:a"], "writers": ["shop-db"], "readers": ["copy"]}
    sink = {"class": "a.Sink", "consumes": ["shop.orders"], "encrypted": True}
    declared = cluster(
        connectors={"shop-db": SOURCE | {"encrypted": True}, "copy": sink},
        messages_topics={"shop.orders": topic},
        messages_age_recipients={"a": [str(x25519.Identity.generate().to_public())]},
        messages_age_identity_file="/etc/reader.age",
        tls_ca_dir=str(tmp_path),
    )
    declared.ca_folder.mkdir()
    key = signing_keys.generate_signing_key()
    without, planned = (
        build_connector_configs(declared, {}),
        build_connector_configs(declared, {}, {"shop-db": key}),
    )
    assert not [*declared.ca_folder.iterdir()]
    of = declared.ca_folder / issued_client_certs.FOLDER, "shop-db"
    assert not signing_keys.is_public_key_accepted(*of, key)
    signing_keys.add_accepted_public_key(*of, key)
    assert signing_keys.is_public_key_accepted(*of, key)
    assert not signing_keys.is_public_key_accepted(*of, signing_keys.generate_signing_key())
    assert without != planned == build_connector_configs(declared, {})


def test_mirror_connector_config_has_source_and_target_cluster(tmp_path):
    (tmp_path / "truststore.pem").write_text("trusted")
    properties = "bootstrap.servers=b1:9092\nsecurity.protocol=SSL\n"
    (tmp_path / "client.properties").write_text(properties)
    declared = cluster(connect_mirrors={"other": {"bundle": str(tmp_path), "topics": ["orders"]}})
    found = build_connector_configs(declared, {"mirror-other": 1})["mirror-other"]
    assert found["source.cluster.bootstrap.servers"] == "b1:9092"
    assert found["target.cluster.bootstrap.servers"] == "kafka1:9094"
    assert found["target.cluster.alias"] == "a"
    own = "/srv/strongbox/kafka-connect/tls/connector-mirror-other.pem"
    assert found["target.cluster.ssl.keystore.location"] == own


def test_each_workers_rest_connection_lists_all_workers():
    found = rest_connection_by_worker(cluster())
    assert [*found] == ["connect1", "connect2"]
    assert found["connect2"].at == "connect2:8083"
    assert found["connect2"].workers == ["connect1:8083", "connect2:8083"]


def test_each_plugin_is_installed_in_its_own_folder(tmp_path):
    archive = tmp_path / "plugin.tar.gz"
    with pytest.raises(
        SettingsError, match=r"connect_plugins: debezium: .* does not exist on this"
    ):
        resolve_plugin_archives(cluster(connect_plugins={"debezium": {"archive": str(archive)}}))
    archive.touch()
    settings = {"archive": str(archive), "archive_sha512": "ab" * 64}
    found = resolve_plugin_archives(cluster(connect_plugins={"debezium": settings}))["debezium"]
    assert found.directory == f"/opt/strongbox/plugins/{'ab' * 8}/debezium"
    assert found.install_base_dir == f"/opt/strongbox/plugins/{'ab' * 8}"


def test_plugins_get_checksum_lists_like_other_software(tmp_path):
    archive = tmp_path / "plugin.tar.gz"
    archive.touch()
    settings = {"archive": str(archive), "archive_sha512": "ab" * 64}
    kafka = {"kafka_archive": str(archive), "kafka_archive_sha512": "cd" * 64}
    own = {"zk": {"zookeeper_archive": str(archive), "zookeeper_archive_sha512": "cd" * 64}}
    here = get_host_context(
        cluster(own, connect_plugins={"debezium": settings}, **kafka), "connect1"
    )
    plugin = f"/opt/strongbox/plugins/{'ab' * 8}/debezium"
    assert here.hardening.software == [
        here.service_role_input.software,
        here.redactor.directory,
        plugin,
    ]
    assert checksum_list_path(plugin) in here.host_prerequisites.paths


def test_certificate_rotation_does_not_need_the_plugin_archives():
    declared = cluster(connectors={"a": SOURCE}, connect_plugins={"b": {"archive": "none.tgz"}})
    stores = build_rotation_hosts(declared).hosts["connect1"].stores
    assert "/srv/strongbox/kafka-connect/tls/connector-a" in stores
    assert "none.tgz does not exist on this" in plugin_problems(declared)[0]


def test_cluster_wide_connector_setting_is_combined_with_the_workers_own():
    own = {name: {"connectors": {"a": SOURCE}} for name in ("connect1", "connect2")}
    declared = cluster(own, connectors_offsets="a").connector_settings
    assert (declared.offsets, [*declared.connectors]) == ("a", ["a"])


def test_connectors_that_differ_between_workers_are_refused():
    own = {"connect1": {"connectors": {"a": SOURCE}}, "connect2": {"connectors": {"b": SOURCE}}}
    with pytest.raises(SettingsError, match="differ between workers"):
        cluster(own)


def test_application_cannot_use_the_principal_of_the_connect_workers(tmp_path):
    declared = cluster(tls_ca_dir=str(tmp_path))
    assert principal_clash_problem(declared, "billing") == ""
    assert "is the principal of the Kafka Connect workers" in principal_clash_problem(
        declared, "connect"
    )
    assert authentication_problems(declared) == []
    now = datetime.datetime.now(datetime.UTC)
    authorities, keyring = make_cluster(now)
    issuer = authorities.get_host_cert_issuer(CaName.CLIENTS, now)
    issued = keyring.issue_certificate(
        certificate_profiles.client("a", "connect"), issuer, YEAR, now
    ).certificate
    declared.ca_folder.mkdir()
    issued_client_certs.save_issued_cert_record(
        declared.ca_folder, issued_client_certs.ClientIdentity("connect", False, issued, ())
    )
    assert "forget -i INVENTORY connect" in authentication_problems(declared)[0]


def test_connector_named_like_a_client_is_refused_without_same_as_certificate(tmp_path):
    def of(**more):
        return cluster(connectors={"billing": SOURCE | more}, tls_ca_dir=str(tmp_path))

    assert authentication_problems(of()) == []
    assert "connectors: billing would share its principal" in principal_clash_problem(
        of(), "billing"
    )
    now = datetime.datetime.now(datetime.UTC)
    authorities, keyring = make_cluster(now)
    issuer = authorities.get_host_cert_issuer(CaName.CLIENTS, now)
    issued = keyring.issue_certificate(
        certificate_profiles.client("a", "billing"), issuer, YEAR, now
    ).certificate
    of().ca_folder.mkdir()
    issued_client_certs.save_issued_cert_record(
        of().ca_folder, issued_client_certs.ClientIdentity("billing", False, issued, ())
    )
    assert "connectors: billing would share its principal" in authentication_problems(of())[0]
    assert authentication_problems(of(same_as_certificate=True)) == []


def denied(declared, name):
    acls = declared.access_settings.acls[name].to_kafka_acls(name)
    return {(it.kind, it.name + "*" * (it.pattern == "PREFIXED")) for it in acls if not it.allows}


INTERNAL = {("TOPIC", f"workers-a-{what}") for what in ("configs", "offsets", "status")}


@pytest.mark.parametrize(
    ("acls", "expected"),
    [
        ({"produces": ["*"]}, INTERNAL | {("TOPIC", "workers-a-offsets-*")}),
        ({"consumes": ["w*"]}, INTERNAL | {("TOPIC", "workers-a-offsets-*")}),
        ({"produces": ["workers-a-configs"]}, {("TOPIC", "workers-a-configs")}),
        ({"produces": ["workers-a-offsets-b"]}, {("TOPIC", "workers-a-offsets-*")}),
        ({"groups": ["*"]}, {("GROUP", "workers-a")}),
        ({"transactions": ["connect-*"]}, {("TRANSACTIONAL_ID", "connect-cluster-workers-a")}),
        ({"may": ["Describe, DescribeConfigs topic *", "Describe group *"]}, set()),
        ({"consumes": ["workers-a-status"], "produces": ["workers-a-shifts"]}, set()),
    ],
)
def test_applications_with_broad_acls_are_denied_connects_internal_topics(acls, expected):
    assert denied(cluster(access_acls={"billing": acls}), "billing") == expected


def test_connector_is_denied_the_offset_topics_of_other_connectors():
    declared = cluster(connectors={"all": SOURCE | {"produces": ["*"]}, "b": SOURCE})
    assert denied(declared, "all") == INTERNAL | {("TOPIC", "workers-a-offsets-b")}
    assert denied(declared, "b") == denied(declared, "connect") == set()


def test_rest_api_access_files_list_super_users_operators_viewers_and_revocations(tmp_path):
    declared = cluster(
        tls_ca_dir=str(tmp_path), kafka_super_users=["ann@operators"],
        connect_operators=["bob@operators"], connect_viewers=["monitor@operators"],
    )  # fmt: skip
    revocation_list.update(
        declared.ca_folder, anchor_of(declared.ca_folder), add=["bob@operators", "billing"]
    )
    found = rest_api_principals(declared, declared.nodes["connect1"])
    assert found.access_list_lines == [
        *(f"operator {name}@operators" for name in ("admin", "ann", "bob")),
        "viewer monitor@operators",
    ]
    assert [it.path.rpartition("/")[2] for it in found.render_access_files()] == [
        "revoked-bob@operators",
        "operators",
    ]


def test_workers_keep_their_own_certificates_beside_an_external_ca():
    hosts = build_rotation_hosts(
        cluster(connectors={"a": SOURCE}, tls_client_issuer="external")
    ).hosts
    worker = hosts["connect1"]
    assert not any(map(worker.is_externally_signed, worker.stores))
    clients = [base.rpartition("/")[2] for base, it in worker.stores.items() if it.kafka_client]
    assert clients == ["kafka", "connector-a"]


def test_an_encrypted_connector_needs_no_declared_plugin(tmp_path):
    archive = tmp_path / "own.zip"
    with zipfile.ZipFile(archive, "w") as zipped:
        zipped.writestr("jars/kafka-strongbox-messages-1.jar", "")
    own = {"archive": str(archive), "archive_sha512": "ab" * 64}

    def of(encrypted=True, key="age:a", **more):
        return cluster(
            {"zk": {"zookeeper_archive": str(archive), "zookeeper_archive_sha512": "cd" * 64}},
            kafka_archive=str(archive), kafka_archive_sha512="cd" * 64,
            connectors={"a": SOURCE | {"encrypted": encrypted}},
            messages_topics={"shop.a": {"keys": [key], "writers": ["a"], "readers": ["b"]}},
            messages_age_recipients={"a": [str(x25519.Identity.generate().to_public())]},
            messages_age_identity_file="/etc/reader.age", **more,
        )  # fmt: skip

    here = get_host_context(of(), "connect1")
    (base,) = here.service_role_input.worker.plugins
    assert f"{base}/messages" in here.software_folders
    assert not get_host_context(of(False), "connect1").service_role_input.worker.plugins
    declared = get_host_context(
        of(connect_plugins={"own": own}), "connect1"
    ).service_role_input.worker.plugins
    assert declared == [f"/opt/strongbox/plugins/{'ab' * 8}"]
    kms = "aws-kms:arn:aws:kms:eu-west-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"
    assert "declare a build with the AWS SDK" in plugin_problems(of(key=kms))[0]
    assert plugin_problems(of(key=kms, connect_plugins={"own": own})) == []
