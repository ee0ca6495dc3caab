"""Responses of a KRaft quorum, for several test files."""

from strongbox.protocol.kafka_api import ConfigEntry
from tests.support.protocol.kafka_api import CONTROLLERS, VERSIONS, settings_answer

APIS, CONFIGS, ALTER, QUORUM, CLUSTER, FORGET = 18, 32, 44, 55, 60, 94
KEPT = {
    CONFIGS: settings_answer([ConfigEntry("min.insync.replicas", "2", 3)]), APIS: VERSIONS,
    CLUSTER: CONTROLLERS,
}  # fmt: skip
