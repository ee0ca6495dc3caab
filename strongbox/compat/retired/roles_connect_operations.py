"""The shell command with which earlier releases tested a Connect worker's health."""

from __future__ import annotations

from strongbox.compat.retired.inline_results import inline_test_command
from strongbox.engine.host_calls import host_call
from strongbox.roles.connect.files import ConnectHost
from strongbox.roles.connect.host.worker_probes import get_worker_health_error
from strongbox.services.jvm_option_validation import port_listening_command


def ready_command(node: ConnectHost) -> str:
    call = host_call(get_worker_health_error, node.server, [*node.rest_credential_paths])
    is_healthy = inline_test_command(call.within(30), "")
    return f"{port_listening_command(node.worker.port)} && {{ {is_healthy}; }} 2>/dev/null"
