"""pyinfra operation that compiles, tests and installs the log redactor on a host."""

from __future__ import annotations

import base64

from pyinfra import host, state
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, require_fact
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.engine.file_plan import PathKind
from strongbox.engine.path_queries import get_path_states
from strongbox.roles.redaction.host.class_digests import probe_class_digests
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
    if state.is_executing:  # the jars are installed by now
        refuse_hidden_changes(redactor, libs)
    yield StringCommand(
        redactor.build_install_command(java, libs),
        _stdin=base64.b64encode(redactor.build_source_archive()).decode(),
    )


def refuse_hidden_changes(redactor: Redactor, libs: str) -> None:
    """Raise OperationError if a replaced class would hide a change in the host's jars."""
    if not redactor.originals:
        return
    probe = make_probe_query(
        probe_class_digests, libs, redactor.originals, on_new_host=dict[str, str]()
    )
    digests = require_fact(get_cached_or_query(probe), f"the classes in {libs}")
    if problem := redactor.describe_hidden_changes(digests):
        raise host_error(problem)
