"""The pyinfra fact that `roles.kafka.config_precheck` had."""

from __future__ import annotations

from strongbox.compat.retired.inline_calls import InlineCallFact
from strongbox.engine.host_calls import HostCall, host_call
from strongbox.roles.kafka.config_precheck import build_config_check
from strongbox.roles.kafka.host.config_check import find_config_error, summarize_config_error
from strongbox.roles.kafka.layout import BrokerHost


class ConfigCheckFact(InlineCallFact):
    def make_call(self, node: BrokerHost) -> HostCall[str]:
        return host_call(find_config_error, build_config_check(node))

    def read(self, lines: list[str]) -> str:
        return summarize_config_error("\n".join(lines))
