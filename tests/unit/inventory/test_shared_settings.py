"""Hosts that get their settings from one place share one validated object."""

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.inventory.shared_settings import SharedSettings
from strongbox.roles.access.settings import AccessSettings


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
