"""Connector drift and plaintext secrets, as found through the Connect REST API."""

import pytest

from strongbox.roles.connectors.host import retrying_rest_client
from strongbox.roles.connectors.host.reconcile import (
    diff_connectors,
    find_connector_drift,
    find_plaintext_secrets,
    validate_connector_config,
)
from strongbox.roles.connectors.plan import DesiredConnectors
from tests.support.pki.tls import canary
from tests.support.roles.connectors.evidence import CONFIG, PLACE, Rest

# The desired state as verification builds it, without reading secrets.
WANTED = DesiredConnectors({"shop-db": CONFIG | {"password": f"${{dir:{PLACE}/0:password}}"}})


@pytest.mark.parametrize(
    ("there", "found"),
    [
        ({"shop-db": (CONFIG, "RUNNING")}, []),
        ({}, ["+ connector shop-db: a.Source"]),
        (
            {"shop-db": (CONFIG, "FAILED")},  # its trace may quote a record
            ["shop-db: the connector failed: `strongbox connectors -i INVENTORY` says why"],
        ),
        ({"shop-db": (CONFIG, "PAUSED")}, ["shop-db: is paused or stopped"]),
        ({"shop-db": (CONFIG, "UNASSIGNED")}, ["shop-db: the connector or a task is not running"]),
        (
            {"shop-db": (CONFIG | {"a": "b"}, "RUNNING")},  # a value may be a secret
            ["shop-db: a is not as declared: run `strongbox run connectors`"],
        ),
        (
            {"shop-db": (CONFIG, "RUNNING"), "own": (CONFIG, "RUNNING")},
            ["- connector own: not declared"],
        ),
    ],
)
def test_missing_changed_or_failed_connector_is_reported_as_drift(there, found):
    assert find_connector_drift(Rest(**there), WANTED) == found


def test_unassigned_connector_is_waited_for_and_a_paused_one_is_left_alone():
    found = diff_connectors(
        Rest(**{"shop-db": (CONFIG, "UNASSIGNED")}), DesiredConnectors({"shop-db": CONFIG}), {}
    )
    assert found.changes == ["wait for shop-db: the connector or a task is not running"]
    paused = diff_connectors(
        Rest(**{"shop-db": (CONFIG, "PAUSED")}), DesiredConnectors({"shop-db": CONFIG}), {}
    )
    assert (paused.changes, paused.paused) == ([], ["shop-db"])


def test_rest_client_fails_over_to_another_worker(monkeypatch):
    monkeypatch.setattr(retrying_rest_client, "_PAUSE_S", 0)

    class Half(retrying_rest_client.RetryingRestClient):
        def __init__(self):
            self.connection = retrying_rest_client.WorkerConnection(
                "w1:8083", ["w1:8083", "w2:8083"], "", ""
            )

        def request_once(self, at, *_):
            if at == "w1:8083":
                raise ConnectionRefusedError
            return at

    assert Half()("GET", "/") == "w2:8083"


def test_secret_with_json_escapes_is_masked():
    secret = f'{canary()}"\\ä'
    masked = retrying_rest_client.mask_secrets_in(
        {"why": [f"no login with {secret}"], "kept": 1}, [secret, "kept"]
    )
    assert masked == {"why": ["no login with ********"], "kept": 1}


def test_plaintext_secret_is_found_by_property_name_or_known_value():
    secret = canary()
    rest = Rest(
        right=(CONFIG, "RUNNING"),
        typed=(CONFIG | {"password": "hunter2"}, "RUNNING"),
        hidden=(CONFIG | {"url": f"jdbc://db1?password={secret}"}, "RUNNING"),
    )
    found = find_plaintext_secrets(rest, [secret])
    assert [line.partition(" contains")[0] for line in found] == ["hidden: url", "typed: password"]
    assert secret not in str(found)


def test_undeclared_secret_embedded_in_a_property_value_is_found():
    secret = canary()
    more = {"url": f"jdbc:mysql://db1/a?password={secret}", "basic.auth.user.info": f"a:{secret}"}
    found = find_plaintext_secrets(Rest(own=(CONFIG | more, "RUNNING")), [])
    assert [line.split()[1] for line in found] == sorted(more)
    assert secret not in str(found)


def test_plaintext_secret_after_a_provider_reference_is_found():
    url = f"${{dir:{PLACE}/3:url}};password={canary()}"
    (line,) = find_plaintext_secrets(Rest(own=(CONFIG | {"url": url}, "RUNNING")), [])
    assert line.startswith("own: url contains a plaintext secret")


def test_validation_response_without_a_value_or_definition_is_handled():
    configs = [
        {"definition": {"name": "a", "type": "STRING"}, "value": None},
        {"definition": None, "value": {"name": "b", "errors": ["b is wrong", None]}},
        {"definition": {"name": "password", "type": "PASSWORD"}, "value": None},
    ]
    config = {"connector.class": "a.Source", "password": "x"}
    assert validate_connector_config(lambda *_: {"configs": configs}, "shop-db", config, {}) == [
        "shop-db: b is wrong",
        "shop-db: password is a secret: name its file or command in 'secrets'",
    ]
