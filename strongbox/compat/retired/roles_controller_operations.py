"""The shell command with which earlier releases tested a controller's readiness."""

from __future__ import annotations

from strongbox.roles.controller.files import ControllerHost
from strongbox.services.jvm_option_validation import port_listening_command


def ready_command(node: ControllerHost) -> str:
    """Return a root shell command that succeeds once the controller is a caught-up voter."""
    listening = port_listening_command(node.settings.port)
    return f"{listening} && {node.quorum.admin_command('in')} 2>/dev/null"
