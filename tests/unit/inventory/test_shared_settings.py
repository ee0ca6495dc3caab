"""Hosts that get their settings from one place share one validated object."""

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import ROLES
from strongbox.inventory.shared_settings import SharedSettings
from strongbox.roles.access.settings import AccessSettings
from strongbox.roles.connectors.settings import ConnectorsSettings
from strongbox.services.java_service import ServiceSettings


def test_settings_are_validated_again_only_for_a_host_with_other_values():
    shared, topics = SharedSettings(), {"access_topics": {"orders": {"partitions": 3}}}
    hosts = [topics | {"kafka_broker_id": 1}, topics | {"kafka_broker_id": 2}]
    hosts.append({"access_topics": {"orders": {"partitions": 4}}})
    first, second, third = (shared.load(AccessSettings, data, "kafka") for data in hosts)
    assert first is second
    assert [first.topics["orders"].partitions, third.topics["orders"].partitions] == [3, 4]


def test_each_host_is_named_in_the_problems_of_shared_settings():
    shared, data = SharedSettings(), {"access_topic": {}, "access_acls": 1}
    for host in ("kafka1", "kafka2"):
        with pytest.raises(SettingsError) as alone:
            AccessSettings.load(data, host)
        with pytest.raises(SettingsError) as caught:
            shared.load(AccessSettings, data, host)
        assert str(caught.value) == str(alone.value)


def test_worker_keeps_the_plugins_that_a_broker_lacks():
    shared, worker = SharedSettings(), {"connect_plugins": {"jdbc": {"archive": "dist/jdbc.zip"}}}
    assert not shared.load(ConnectorsSettings, {}, "kafka1").plugins
    assert [*shared.load(ConnectorsSettings, worker, "worker1").plugins] == ["jdbc"]


@pytest.mark.parametrize("role", [it for it in ROLES if not issubclass(it, ServiceSettings)])
def test_every_setting_of_a_role_tells_hosts_apart(role, monkeypatch):
    monkeypatch.setattr(role, "load", lambda data: data)
    shared, hosts = SharedSettings(), [{}, *({key: 1} for key in role.field_names_by_key())]
    assert [shared.load(role, data, "kafka1") for data in hosts] == hosts
