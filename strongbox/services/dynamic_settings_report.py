"""Reports the dynamic settings of brokers and controllers in a run."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand

from strongbox.engine.commands import Commands
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.run_options import get_run_options


def report_dynamic_settings(describe: Callable[[], Sequence[str]]) -> Commands:
    """Report dynamic settings: as drift in a dry run, and else as next steps.

    None is removed, as it may be what keeps the cluster working in an incident.

    :param describe: returns a line for each one that differs from the declaration.
    """
    is_dry = get_run_options().dry
    lines = describe() if is_dry or state.is_executing else ()
    for line in lines:
        if is_dry:
            logger.info(f"{host.print_prefix}{line}")
        else:
            add_next_step(line)
    if is_dry and lines:
        yield StringCommand(":")
    else:
        host.noop("no dynamic setting is changed")
