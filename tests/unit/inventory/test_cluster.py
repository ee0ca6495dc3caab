"""Settings that are valid alone are refused if they do not fit the rest of the cluster."""

import pytest

from strongbox.engine.settings import SettingsError
from tests.support.wiring.clusters import declare_cluster

_OLD_CLUSTER = {"brokers": {7: "old1:9092"}, "listeners": {"PLAINTEXT": 9092}}
_KRAFT = ("4.4.0", ("controllers", "brokers"))
_ZOOKEEPER = ("3.9.2", ("zookeepers", "brokers"))


def _join(controllers, listener):
    joins = _OLD_CLUSTER | {"controllers": controllers, "controllers_listener": "OLD"}
    return {"kafka_joins": joins, "controller_listener": listener, "controller_port": 9190}


@pytest.mark.parametrize(
    ("topology", "settings", "problem"),
    [
        (_KRAFT, _join("9@old1:9191", "OLD"), "must both differ from those of the old"),
        (_KRAFT, _join("9@old1:9190", "NEW"), "must both differ from those of the old"),
        (
            _ZOOKEEPER,
            {"kafka_joins": _OLD_CLUSTER | {"zookeeper": "old1:2181", "protocol": "3.9"}},
            "remove the group 'zookeepers'",
        ),
        (_KRAFT, {"move_off": ["controllers1"]}, "move_off: there is no broker 'controllers1'"),
        (
            _KRAFT,
            {
                "tls_client_issuer": "external",
                "kafka_listeners": {"APPS": {"port": 9097, "auth": "certificate+scram"}},
            },
            "APPS cannot require both a certificate and a password",
        ),
    ],
)
def test_setting_that_does_not_fit_the_cluster_is_refused(tmp_path, topology, settings, problem):
    with pytest.raises(SettingsError, match=problem):
        declare_cluster(tmp_path, *topology, {"volumes_unencrypted": True} | settings)


def test_new_controllers_with_another_listener_and_port_may_join(tmp_path):
    settings = {"volumes_unencrypted": True} | _join("9@old1:9191", "NEW")
    assert declare_cluster(tmp_path, *_KRAFT, settings).joins
