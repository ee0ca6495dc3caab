"""pyinfra operation that compiles, tests and installs the log redactor on a host."""

from __future__ import annotations

import base64

from pyinfra import host
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.file_plan import PathKind
from strongbox.engine.operations import Commands, get_path_states, report_change
from strongbox.roles.redaction.redactor_sources import Redactor


@operation()
def ensure_redactor_installed(redactor: Redactor, java: str, libs: str) -> Commands:
    """Compile the log redactor on the host, test its rules and install it. If a step fails, nothing
    is installed.

    + libs: the directory with the services' jars, including log4j's
    """
    target = redactor.directory
    # The directory appears by one rename after all tests have passed, so if it exists, it is
    # correct.
    if get_path_states([target])[target].kind is PathKind.DIRECTORY:
        host.noop(f"{target} is installed")
        return
    report_change(f"install {len(redactor.rules)} redaction rules into {target}")
    yield StringCommand(
        redactor.build_install_command(java, libs),
        _stdin=base64.b64encode(redactor.build_source_archive()).decode(),
    )
