"""Deploy step that installs the log redactor on a host.

It runs after the software is installed, whose log4j it extends, and before the services. The same
step compiles strongbox's other classes for the service, such as the SSL engine factory and the
authorizer.
"""

from __future__ import annotations

from strongbox.roles.redaction.operations import ensure_redactor_installed
from strongbox.roles.redaction.redactor_sources import Redactor


def install_log_redactor(redactor: Redactor, java: str, libs: str) -> None:
    ensure_redactor_installed(name="Logs: redactor", redactor=redactor, java=java, libs=libs)
