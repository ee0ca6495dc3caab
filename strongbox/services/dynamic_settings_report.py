"""Reports the dynamic settings of brokers and controllers in a run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from pyinfra import host, logger, state
from pyinfra.api.command import StringCommand

from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import Commands, once_per_run
from strongbox.engine.run_options import get_run_options


class DynamicFindings(NamedTuple):
    """A line for each dynamic setting of a node.

    :param drift: those that always count as drift.
    :param undeclared: those that count only with ``kafka_config_complete``.
    """

    drift: Sequence[str]
    undeclared: Sequence[str]


def report_dynamic_settings(describe: Callable[[], DynamicFindings], is_complete: bool) -> Commands:
    """Report dynamic settings: as drift or warnings in a dry run, and else as next steps.

    None is removed, as it may be what keeps the cluster working in an incident.
    """
    is_dry = get_run_options().dry
    drift, undeclared = describe() if is_dry or state.is_executing else ((), ())
    if is_complete:
        drift, undeclared = [*drift, *undeclared], []
    if is_dry:
        for line in drift:
            logger.info(f"{host.print_prefix}{line}")
        for line in undeclared:  # every broker has the cluster-wide defaults
            once_per_run(line, partial(logger.warning, line))
    else:
        for line in (*drift, *undeclared):
            add_next_step(line)
    if is_dry and drift:
        yield StringCommand(":")
    else:
        host.noop("no dynamic setting is changed")
