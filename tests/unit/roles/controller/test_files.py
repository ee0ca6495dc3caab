"""Configuration of KRaft controllers, and the quorum settings of brokers."""

import re
from dataclasses import replace

import pytest

from strongbox.engine.call_format import HostCallError
from strongbox.engine.file_plan import ManagedFile
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.pki import certificate_profiles
from strongbox.pki.keystores import StoreType
from strongbox.roles.controller.settings import problems
from strongbox.roles.kafka.files import render_broker_files, render_server_properties
from strongbox.roles.kafka.supported_releases import KAFKA_4
from strongbox.services.broker_controller_common import QuorumAccess, ZookeeperAccess
from strongbox.services.java_service import UnitGuard
from strongbox.wiring.controller_inputs import _inherited_broker_settings
from tests.support.hosts.call_replies import call_locally
from tests.support.hosts.host_files import properties as parsed
from tests.support.roles.controller.files import (
    SERVERS,
    host,
    in_kraft,
    of_both,
    settings,
    text,
)
from tests.support.roles.kafka.files import host as broker
from tests.support.roles.kafka.files import shown


def test_controller_has_a_single_listener_that_requires_mutual_tls_1_3():
    config = parsed(text(host(), "controller.properties"))
    assert config["listeners"] == "CONTROLLER://:9096"
    assert config["listener.security.protocol.map"] == "CONTROLLER:SSL"
    prefix = "listener.name.controller.ssl."
    assert config[f"{prefix}client.auth"] == "required"
    assert config[f"{prefix}enabled.protocols"] == config[f"{prefix}protocol"] == "TLSv1.3"
    assert config[f"{prefix}endpoint.identification.algorithm"] == "https"
    assert config["allow.everyone.if.no.acl.found"] == "false"


def test_certificates_map_to_principals_by_ou_and_only_within_the_cluster():
    config = parsed(text(host(), "controller.properties"))
    rules = config["listener.name.controller.ssl.principal.mapping.rules"].split(",RULE:")

    def who(spec):
        name = spec.subject.rfc4514_string()
        for rule in rules:
            pattern, principal, _ = rule.removeprefix("RULE:").split("/")
            if found := re.fullmatch(pattern, name):
                return principal.replace("$1", found[1] if found.groups() else "")
        return ""

    assert (
        who(certificate_profiles.controller("payments", "c1.example.test")) == "controller@cluster"
    )
    assert (
        who(certificate_profiles.broker_internal("payments", "kafka1.example.test"))
        == "broker@cluster"
    )
    assert who(certificate_profiles.operator("payments", "admin")) == "admin@operators"
    assert who(certificate_profiles.client("payments", "billing")) == ""
    assert who(certificate_profiles.controller("other", "c1.example.test")) == ""


@pytest.mark.parametrize("kind", StoreType)
def test_brokers_and_controllers_share_quorum_super_user_and_authorizer_settings(kind):
    own, other = (
        parsed(text(host(kind), "controller.properties")),
        parsed(render_server_properties(in_kraft(kind))),
    )
    for key in ("controller.quorum.bootstrap.servers", "super.users", "authorizer.class.name"):
        assert own[key] == other[key]
    assert own["controller.quorum.bootstrap.servers"] == ",".join(SERVERS)
    assert own["super.users"].startswith("User:controller@cluster;User:broker@cluster;")
    assert (other["process.roles"], other["node.id"]) == ("broker", "1")
    # A broker with this listener would not start.
    assert "CONTROLLER" not in other["listeners"]
    assert "CONTROLLER:SSL" in other["listener.security.protocol.map"].split(",")
    # The code that loads the stores finds their passwords itself.
    assert not [key for key in (*own, *other) if key.endswith("password") or "providers" in key]


def test_kraft_broker_files_do_not_mention_zookeeper():
    broker = replace(in_kraft(), release=KAFKA_4)
    files = [item for item in render_broker_files(broker) if isinstance(item, ManagedFile)]
    # kafka-cli knows the options of both releases, and refuses ZooKeeper's tools by name.
    known = re.compile(rb"--zookeeper|zookeeper-shell\|.*\n.*needs ZooKeeper")
    assert [it.path for it in files if b"zookeeper" in known.sub(b"", it.content).lower()] == []


@pytest.mark.parametrize("kind", StoreType)
def test_migrating_broker_gets_the_controller_quorum_settings(kind):
    before = broker(of_both(kind))
    quorum = QuorumAccess(SERVERS, before.stores.internal, 1)
    config, former = (
        parsed(render_server_properties(item)) for item in (replace(before, quorum=quorum), before)
    )
    assert config["zookeeper.metadata.migration.enable"] == "true"
    assert config["controller.quorum.bootstrap.servers"] == ",".join(SERVERS)
    assert "User:controller@cluster" in config["super.users"].split(";")
    # Controllers send it requests on the inter-broker port.
    rules = "listener.name.internal.ssl.principal.mapping.rules"
    assert "OU=controllers" in config[rules] and "OU=controllers" not in former[rules]
    # With these it would already be in KRaft mode.
    assert config.keys().isdisjoint({"process.roles", "node.id"})
    changed = {"super.users", "listener.security.protocol.map", rules}
    assert {key: config[key] for key in former.keys() - changed} == {
        key: former[key] for key in former.keys() - changed
    }


@pytest.mark.parametrize("kind", StoreType)
def test_controller_keeps_zookeeper_settings_until_the_last_migration_step(kind):
    client = shown(of_both(kind))
    last = replace(host(kind), quorum=replace(host(kind).quorum, votes=False))
    before = replace(last, ensemble=ZookeeperAccess(["zk2:2182", "zk1:2182"], "/kafka", client))
    config = parsed(text(before, "controller.properties"))
    assert config["zookeeper.connect"] == "zk1:2182,zk2:2182/kafka"
    assert config["zookeeper.metadata.migration.enable"] == "true"
    assert config["inter.broker.listener.name"] == "INTERNAL"
    assert config["listeners"] == "CONTROLLER://:9096"
    # Kafka 3.9 has no such setting.
    assert "controller.quorum.auto.join.enable" not in config
    unit = text(before, "kafka-controller.service").decode()
    assert ("ssl.keyStore.passwordPath" in unit) == (kind is StoreType.PKCS12)
    assert "zookeeper" not in text(last, "controller.properties").decode()


def test_only_the_first_controller_is_formatted_as_standalone():
    quorum, ensemble = host().quorum, ZookeeperAccess(["zk1:2281"], "/kafka", None)

    def arguments(*more):
        storage, id_source = quorum.format_storage_call(host(), host().properties, *more).arguments
        return storage.options[2:], id_source

    assert arguments(True) == (["--standalone"], None)
    assert arguments(True, ensemble) == (["--standalone"], ensemble.client)
    assert (
        arguments() == arguments(False, ensemble) == (["--no-initial-controllers"], quorum.client)
    )


def test_controllers_get_only_the_broker_settings_that_they_enforce():
    theirs = {
        "delete.topic.enable": "false",
        "create.topic.policy.class.name": "a.Policy",
        "alter.config.policy.class.name": "a.Policy",
        "broker.session.timeout.ms": "18000",
        "auto.leader.rebalance.enable": "false",
        "leader.imbalance.check.interval.seconds": "60",
        "num.partitions": "6",
        "group.consumer.min.session.timeout.ms": "10000",
        "log.retention.hours": "72",
        "log.cleaner.max.compaction.lag.ms": "1000",
    }
    own = {
        "num.io.threads": "9",
        "log.cleaner.threads": "2",
        "log.retention.check.interval.ms": "9",
    }
    shared = {"common_cluster": "a", "volumes_unencrypted": True, "kafka_archive": "a"}
    shared["kafka_config"] = theirs | own
    cluster = build_cluster(
        {
            "c1": RawInventoryHost(
                ["controllers"], {"controller_id": 1001, "common_hostname": "c1", **shared}
            ),
            **{
                f"kafka{id_}": RawInventoryHost(
                    ["brokers"],
                    shared | {"kafka_broker_id": id_, "common_hostname": f"kafka{id_}"},
                )
                for id_ in (1, 2, 3)
            },
        }
    )
    properties = parsed(
        text(replace(host(), **_inherited_broker_settings(cluster)), "controller.properties")
    )
    assert theirs.items() <= properties.items()
    assert not own.keys() & properties.keys()


def test_no_folder_is_formatted_while_its_volume_is_missing(tmp_path):
    of = replace(host(), guard=UnitGuard(("/", str(tmp_path))))
    with pytest.raises(HostCallError, match=r"or `strongbox run site` when it is new$"):
        call_locally(of.quorum.format_storage_call(of, of.properties))


def test_even_count_duplicate_ids_or_differing_ports_of_controllers_are_refused():
    def of(*ids, **more):
        return {f"c{at}": settings(controller_id=id_, **more) for at, id_ in enumerate(ids)}

    assert problems(of(1, 2, 3)) == problems(of(1)) == []
    (even,) = problems(of(1, 2))
    assert even.startswith("there is an even number of controllers (2)")
    assert even.endswith("cannot shrink below three")
    assert problems(of(1, 2, 2)) == ["controller_id: c1 and c2 both have 2"]
    moved = (
        of(1, 2, 3)
        | {"c9": settings(controller_id=9, controller_port=1)}
        | {"c8": settings(controller_id=8)}
    )
    assert problems(moved)[0].startswith("controller_port differs between c0 and c9")
