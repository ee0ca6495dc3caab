"""SCRAM users and their logins, on real brokers."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from lab.load import read_properties
from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.operator_io.secret_source import Secret
from strongbox.roles.kafka.host import scram_users
from strongbox.roles.kafka.shell_commands import build_scram_target, derive_scram_credentials
from strongbox.services.host.own_broker import BrokerReport, BrokerState
from tests.machine.conftest import free_ports
from tests.support.execution.speed import HANGS_S, until
from tests.support.hosts.call_replies import call_locally
from tests.support.local.access import NAME
from tests.support.local.brokers.cluster import Running
from tests.support.local.brokers.probes import gets_in
from tests.support.pki.tls import CLUSTER, canary


def test_scram_passwords_are_set_only_where_they_differ(broker: Running) -> None:
    old, new = canary(), canary()
    slots = {"SCRAM-SHA-512": old}
    broker.users("set")  # removes those of other tests
    assert broker.users("look", billing=slots) == {
        "due": [["billing", "SCRAM-SHA-512"]],
        "gone": [],
    }
    assert broker.users("set", billing=slots) == {"due": [], "gone": []}
    assert broker.users("look", billing=slots) == {"due": [], "gone": []}
    # Rotate the password: add the new one under the other mechanism, then drop the old one.
    both = slots | {"SCRAM-SHA-256": new}
    assert broker.users("set", billing=both) == {"due": [], "gone": []}
    only = {"SCRAM-SHA-256": new}
    assert broker.users("look", billing=only) == {"due": [], "gone": [["billing", "SCRAM-SHA-512"]]}
    changed = {"SCRAM-SHA-256": canary()}
    assert broker.users("look", billing=changed)["due"] == [["billing", "SCRAM-SHA-256"]]
    assert broker.users("set", billing=changed) == {"due": [], "gone": []}
    # The last user leaves the declaration, with or without the listeners.
    assert broker.users("look") == {"due": [], "gone": [["billing", "SCRAM-SHA-256"]]}
    assert broker.declaring(listeners={}).users("set") == {"due": [], "gone": []}
    assert broker.users("look", billing=changed)["due"] == [["billing", "SCRAM-SHA-256"]]


def test_only_scram_user_can_be_replaced_by_another(broker: Running) -> None:
    """With Kafka's own ScramDelta, the names' hashes decide in which direction this fails."""
    slots = {"SCRAM-SHA-512": canary()}
    for name in ("shop", "guest", "shop"):
        assert broker.users("set", **{name: slots}) == {"due": [], "gone": []}


def test_broker_confirms_only_a_scram_password_that_it_accepts(broker: Running) -> None:
    def confirm(target: scram_users.ScramTarget, password: str) -> BrokerReport:
        wanted = derive_scram_credentials(CLUSTER, {"asked": {"SCRAM-SHA-512": Secret(password)}})
        number = broker.node.settings.broker_id
        return call_locally(host_call(scram_users.confirm_credentials, target, wanted, number, 0))

    target, password = build_scram_target(broker.node), canary()
    broker.users("set", asked={"SCRAM-SHA-512": password})
    assert confirm(target, password).state is BrokerState.CURRENT
    assert confirm(target, canary()).state is BrokerState.OUTDATED
    (port,) = free_ports(1)
    moved = replace(target, listener=target.listener.to(f"{NAME}:{port}"))
    assert "it has a SCRAM listener, but not yet at" in confirm(moved, password).reason


def test_scram_login_of_an_unknown_user_is_not_accepted(broker: Running) -> None:
    """This is also the state just after a user is created, until the broker learns of it."""
    listener = build_scram_target(broker.node).listener
    assert not scram_users.is_login_accepted(listener, ("nobody", "SCRAM-SHA-512"), canary())


def test_scram_credential_with_a_random_salt_is_set_again_and_login_keeps_working(
    broker: Running,
) -> None:
    """Earlier releases chose a random salt. Clients can log in before and after."""
    slot, password = ("salted", "SCRAM-SHA-512"), canary()
    target = build_scram_target(broker.node)
    with_other_salt = derive_scram_credentials("other", {slot[0]: {slot[1]: Secret(password)}})
    call_locally(host_call(scram_users.set_credentials, target, with_other_salt))
    until(lambda: scram_users.is_login_accepted(target.listener, slot, password), "the login")
    assert broker.users("look", salted={slot[1]: password})["due"] == [[*slot]]
    assert broker.users("set", salted={slot[1]: password}) == {"due": [], "gone": []}
    assert scram_users.is_login_accepted(target.listener, slot, password)


def test_adoption_keeps_declared_scram_users_and_removes_the_others(broker: Running) -> None:
    slots = {"SCRAM-SHA-512": canary()}
    broker.users("set", kept=slots, stranger=slots)
    target = replace(build_scram_target(broker.node), untouched=("kept",))
    with pytest.raises(HostCallError, match="the approved plan lacks 'remove the password of"):
        call_locally(host_call(scram_users.set_credentials, target, {}, []))
    call_locally(host_call(scram_users.set_credentials, target, {}))
    assert broker.users("look", kept=slots, stranger=slots)["due"] == [["stranger", *slots]]


def test_scram_passwords_can_be_checked_on_a_listener_that_also_requires_mtls(
    broker: Running,
) -> None:
    slots = {"SCRAM-SHA-512": canary()}
    broker.users("set", both=slots)
    only = broker.declaring(listeners={"STRICT": broker.node.settings.listeners["STRICT"]})
    assert only.users("look", both=slots) == {"due": [], "gone": []}


def test_removed_scram_user_is_refused_on_its_open_connection(
    broker: Running, tmp_path: Path
) -> None:
    password = canary()
    broker.users("set", former={"SCRAM-SHA-512": password})
    folder = broker.bundle(tmp_path, "former", "PARTNERS", "SCRAM-SHA-512", password)
    client = AdminClient({**read_properties(folder / "librdkafka.properties")})
    client.list_topics(timeout=HANGS_S)
    broker.users("set")
    with pytest.raises(KafkaException):
        until(lambda: not client.list_topics(timeout=5), "the end of the connection")


def test_scram_user_named_like_a_super_user_is_refused(broker: Running, tmp_path: Path) -> None:
    """Anyone who may alter SCRAM users could create such a user."""
    password = canary()
    good = read_properties(
        broker.bundle(tmp_path, "admin", "PARTNERS", "SCRAM-SHA-512", password)
        / "librdkafka.properties"
    )
    slot = {"SCRAM-SHA-512": password}
    broker.users("set", **{"admin@operators": slot, "admin": slot})
    assert gets_in(good)
    assert not gets_in(good | {"sasl.username": "admin@operators"})
    assert "its name could be that of somebody else" in broker.log.read_text()


def test_scram_passwords_are_in_no_file_of_the_cluster(broker: Running) -> None:
    broker.users("set", billing={"SCRAM-SHA-512": canary()})

    def holding(word: str) -> list[str]:
        # -s ignores files that vanish, as Kafka may still be deleting a topic.
        search = ["grep", "-rlsF", word, str(broker.log.parent)]
        return subprocess.run(search, capture_output=True, text=True).stdout.splitlines()

    assert holding("billing"), "the user is"
    assert holding("canary") == []
