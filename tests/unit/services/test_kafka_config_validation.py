"""Valid Java and Kafka options are accepted. Invalid ones are all reported, with reasons."""

import io
import tarfile
import zipfile

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.roles.connectors.host.unpack_plugin import unpack_plugin
from strongbox.roles.connectors.implied_access import implied_acls
from strongbox.roles.kafka.oidc_settings import OidcProvider
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.services.host.config_check import find_memory_shortage
from strongbox.services.jvm_option_validation import parse_heap_mib, quote_for_systemd
from strongbox.services.start_trial import build_start_trial
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring.shared_role_inputs import archive_problems
from tests.support.roles.connectors.settings import SHOP, declared, load
from tests.support.services.service_files import SERVICES
from tests.support.wiring.clusters import declare_cluster


def broker(**settings):
    return KafkaSettings.load(
        {"kafka_archive": "dist/kafka_2.13-4.4.0.tgz", "kafka_broker_id": 1, **settings}
    )


def cluster(folder, **settings):
    groups = ("controllers", "brokers", "connect")
    return declare_cluster(folder, "4.4.0", groups, {"volumes_unencrypted": True, **settings})


def trial(name, options):
    service = SERVICES[name]
    node = service.host(**{f"{service.settings}_jvm_options": options})
    return build_start_trial(node, service.render(node))


def write_tar(path, members, mode="w:gz"):
    with tarfile.open(path, mode) as tar:
        for name, content in members.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))


@pytest.mark.parametrize("heap", ["48g", "48G", "49152M", "50331648k", "51539607552"])
def test_heap_size_accepts_javas_notations(heap):
    assert parse_heap_mib(broker(kafka_heap=heap, kafka_jvm_options="-Xms1g -Xmx48g").heap) == 49152


@pytest.mark.parametrize("name", SERVICES)
def test_jvm_options_with_special_characters_reach_java_unchanged(name):
    options = [
        "-server", "-verbose:gc", "--add-opens=java.base/java.nio=ALL-UNNAMED", "-Dx=%n", "-Dy=a b",
        "-Dz=a\\", "-Dhttp.nonProxyHosts=localhost|*.example", "-Dclass=a.B$C",
        "-Djava.security.egd=file:/dev/./urandom",
    ]  # fmt: skip
    assert {*options} <= {*trial(name, options).java}


def test_systemd_expands_nothing_in_an_option():
    assert quote_for_systemd("-Dx=%n $a\\") == '"-Dx=%%n $$a\\\\"'


@pytest.mark.parametrize(
    "options", ['--add-opens a/b=C \\\n -Dx="1 2"', ["--add-opens", "a/b=C", "-Dx=1 2"]]
)
def test_jvm_options_are_accepted_in_shell_syntax(options):
    assert broker(kafka_jvm_options=options).jvm_options == ("--add-opens=a/b=C", "-Dx=1 2")


@pytest.mark.parametrize("name", SERVICES)
def test_declared_garbage_collector_replaces_g1(name):
    assert "-XX:+UseG1GC" not in trial(name, ["-XX:+UseZGC"]).java
    # If the options turn G1 off themselves, the default flag stays, so existing units do not
    # change.
    assert "-XX:+UseG1GC" in trial(name, ["-XX:-UseG1GC", "-XX:+UseZGC"]).java


@pytest.mark.parametrize("name", SERVICES)
def test_start_trial_uses_the_real_heap_size_and_writes_no_service_file(name):
    check = trial(name, ["-XX:ArchiveClassesAtExit=/srv/classes.jsa"])
    assert f"-Xmx{SERVICES[name].heap}" in check.java
    assert not [it for it in check.java if "/logs" in it or ".properties" in it or ".jsa" in it]


def test_heap_larger_than_the_hosts_memory_is_reported(tmp_path):
    (tmp_path / "meminfo").write_text("MemTotal:  4194304 kB\nSwapTotal:  0 kB\n")
    assert find_memory_shortage(4096, str(tmp_path)) == ""
    assert "more than the host's memory, 4096 MiB" in find_memory_shortage(6144, str(tmp_path))


def test_kafka_config_may_repeat_values_that_strongbox_enforces():
    repeated = {
        "auto.create.topics.enable": False, "unclean.leader.election.enable": "FALSE",
        "min.insync.replicas": 3, "offsets.topic.replication.factor": 4, "node.id": 1,
        "ssl.client.auth": "required", "ssl.enabled.protocols": "TLSv1.2, TLSv1.3",
    }  # fmt: skip
    tuning = {
        "controller.quorum.fetch.timeout.ms": "4000",
        "listener.name.client.max.connections": "9",
    }
    settings = broker(
        kafka_config=repeated | tuning,
        kafka_default_replication_factor=4,
        kafka_min_insync_replicas=3,
    )
    assert settings.config == tuning


def test_all_invalid_kafka_config_and_jvm_options_are_reported_at_once_with_reasons():
    config = {
        "auto.create.topics.enable": True, "min.insync.replicas": 1, "port": 9092, "acks": "all",
        "replica.lag.max.messages": 4000, "confluent.balancer.enable": True, "num.io.threads": 0,
        "num.network.threads": 8, "zookeeper.session.timeout.ms": 18000,
    }  # fmt: skip
    options = "-Xmx6g -XX:+UseParNewGC -javaagent:/a.jar=key -Xloggc:/a -XX:+UseZGC -XX:+UseG1GC"
    with pytest.raises(SettingsError) as refused:
        broker(kafka_config=config, kafka_jvm_options=options)
    reasons = [
        "set kafka_heap = '6g'", "no longer have it", "-javaagent is refused: an agent", "gc.log",
        "different garbage collectors", "a misspelt topic", "set kafka_min_insync_replicas",
        "Kafka 3 removed it", "producers or consumers", "only old releases", "Confluent Platform",
        "must be at least 1", "was removed in Kafka 4",
    ]  # fmt: skip
    for line, reason in zip(str(refused.value).splitlines(), reasons, strict=True):
        assert line.startswith(("kafka_jvm_options: ", "kafka_config: "))
        assert reason in line


def test_connection_limit_for_an_unknown_listener_is_refused():
    with pytest.raises(SettingsError, match="names no listener: use one of client, internal"):
        broker(kafka_config={"listener.name.external.max.connections": 9})


def test_connect_config_may_repeat_values_that_strongbox_enforces(tmp_path):
    config = {"offset.storage.replication.factor": 3, "producer.security.protocol": "SSL"}
    assert cluster(tmp_path, connect_config=config).nodes["connect1"].connect.extra_properties == {}
    with pytest.raises(SettingsError, match="follows kafka_default_replication_factor, which is 3"):
        cluster(tmp_path, connect_config={"offset.storage.replication.factor": 1})


def test_class_named_in_kafka_config_must_be_in_the_kafka_archive(tmp_path):
    found = cluster(
        tmp_path, metrics_port=None, kafka_config={"metric.reporters": "a.Here, a.Absent"}
    )
    with zipfile.ZipFile(jar := io.BytesIO(), "w") as zipped:
        zipped.writestr("a/Here.class", "")
    write_tar(tmp_path / "kafka-4.4.0.tgz", {"k/libs/kafka_2.13-4.4.0.jar": jar.getvalue()})
    (problem,) = archive_problems(found, ArchiveNeed.FILE)
    assert "metric.reporters: " in problem
    assert "has no class a.Absent" in problem


@pytest.mark.parametrize("member", ["k-src/build.gradle", "confluent/share/java/kafka/a.jar"])
def test_kafka_archive_without_a_libs_folder_is_refused(tmp_path, member):
    found = cluster(tmp_path)
    write_tar(tmp_path / "kafka-4.4.0.tgz", {member: b""})
    (problem,) = archive_problems(found, ArchiveNeed.FILE)
    assert "has no libs/ in its top folder" in problem


def test_connector_config_in_connect_or_strimzi_format_is_accepted():
    config = {
        "name": "a", "connector.class": SHOP["class"], "tasks.max": 1, "batch.size": 9,
        "errors.log.include.messages": False,
    }  # fmt: skip
    item = {"class": SHOP["class"], "produces": ["a"], "config": config}
    assert load(connectors={"a": item}).connectors["a"].settings == {"batch.size": "9"}


def test_sink_connector_gets_read_acls_for_the_topics_it_subscribes_to():
    sink = declared(consumes=["orders*"], settings={"topics": "orders-eu, returns"})
    assert implied_acls(sink) == ["Read, Describe topic returns"]


def test_connector_secret_file_may_be_a_large_ca_bundle(tmp_path):
    (file := tmp_path / "roots.pem").touch(0o600)
    file.write_text("line\n" * 40_000)
    item = declared(secrets={"database.sslrootcert": {"file": str(file), "as_file": True}})
    assert item.read_secrets("a")["database.sslrootcert"].reveal() == file.read_text()


def test_a_plugin_may_be_an_uncompressed_tar_file(tmp_path):
    write_tar(tmp_path / "a.tar", {"sink/a.jar": b"jar"}, "w")
    unpack_plugin(str(tmp_path / "a.tar"), str(tmp_path))
    assert (tmp_path / "a.jar").read_bytes() == b"jar"


def test_oidc_provider_urls_may_be_percent_encoded():
    url = "https://login.example.com/realms/Example%20Bank"
    given = {"issuer": url, "keys": f"{url}/keys", "tokens": f"{url}/token", "audience": "kafka"}
    assert OidcProvider.model_validate(given | {"claim": "client_id"}).issuer == url
