"""Has Kafka parse a running broker's new configuration, before any file is replaced."""

from __future__ import annotations

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.roles.kafka.files import render_server_properties
from strongbox.roles.kafka.host.config_check import ConfigCheck, find_config_error
from strongbox.roles.kafka.layout import USER, BrokerHost
from strongbox.services.broker_controller_common import PROVIDER


def build_config_check(node: BrokerHost) -> ConfigCheck:
    java = (
        node.common.java, "-XX:+UseG1GC", "-Xmx64m", "-XX:-UseBASE64Intrinsics",
        *node.settings.jvm_options, "-XX:-UsePerfData", "-XX:-CreateCoredumpOnCrash",
        f"-Dorg.apache.kafka.automatic.config.providers={PROVIDER}",
    )  # fmt: skip
    return ConfigCheck(java, node.software, node.layout.tmp, USER, render_server_properties(node))


def make_config_check_probe(node: BrokerHost) -> HostQuery[str]:
    """Return the probe for the error with which Kafka rejects the declared configuration."""
    return make_probe_query(find_config_error, build_config_check(node), blank="")
