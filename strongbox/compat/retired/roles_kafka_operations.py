"""What was removed from `roles.kafka.operations`."""

from __future__ import annotations

from strongbox.compat.retired.roles_kafka_shell_commands import (
    listeners_ready_command,
    partition_state_command,
)
from strongbox.roles.kafka.layout import BrokerHost


def build_in_sync_check_command(node: BrokerHost) -> str:
    listening = listeners_ready_command(node)
    return f"{{ {listening}; }} && {partition_state_command(node, 'in')} 2>/dev/null"
