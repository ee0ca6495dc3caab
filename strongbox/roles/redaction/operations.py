"""pyinfra operation that compiles, tests and installs the log redactor on a host."""

from __future__ import annotations

import base64

from pyinfra import host
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.operations import Commands, changing, observed
from strongbox.engine.plan import Kind
from strongbox.roles.redaction.files import Redactor


@operation()
def installed_redactor(redactor: Redactor, java: str, libs: str) -> Commands:
    """Compile the log redactor on the host, test its rules and install it. If a step fails, nothing
    is installed.

    + libs: the directory with the services' jars, including log4j's
    """
    target = redactor.directory
    # The directory appears by one rename after all tests have passed, so if it exists, it is
    # correct.
    if observed([target])[target].kind is Kind.DIRECTORY:
        host.noop(f"{target} is installed")
        return
    changing(f"install {len(redactor.rules)} redaction rules into {target}")
    yield StringCommand(
        redactor.install_command(java, libs), _stdin=base64.b64encode(redactor.archive()).decode()
    )
