"""What a deploy declares about itself, as ``NEEDS``, for the checks before pyinfra connects."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from strongbox.operator_io.suggested_commands import (
    format_run_command,
)
from strongbox.system.archive_spec import ArchiveNeed


@dataclass(frozen=True, kw_only=True)
class DeployNeeds:
    """The ``find_`` functions take the declared cluster.

    :param name: set from the deploy's module; empty for an operator's own deploy.
    :param archive: what it needs of Kafka's archive and plugins, which a fresh clone lacks.
    :param all_hosts: why it cannot skip a host, if so.
    :param kafka: it needs a broker and a majority of the quorum.
    :param worker: it needs a Connect worker, if any is declared.
    :param configures_services: it may install or configure a service.
    :param repeat_after_skip: ``site`` does not make up for it on a host that it skipped.
    :param find_target: returns the one host that it works on, as a setting names it.
    :param find_problems: returns the reasons to refuse the inventory, one line each.
    :param sets_exit_code: it ends with its own exit code, which pyinfra would turn into 0 or 1.
    :param reports_down_hosts: it continues without unreachable hosts, and skips none.
    :param removes_brokers: it accepts ``move_off``, also for brokers that are unreachable.
    :param no_dry_run: what it does that has no dry run, if so.
    :param no_limit: it refuses ``--limit`` and ``--exclude``.
    :param is_essential: returns, for a host's data, whether the cluster needs this run to stay up.
        Such a run goes on despite problems that do not make it harmful.
    :param has_own_steps: set if the operator's file may do more than call it.
    """

    name: str = ""
    archive: ArchiveNeed = ArchiveNeed.NOTHING
    all_hosts: str = ""
    kafka: bool = False
    worker: bool = False
    configures_services: bool = False
    repeat_after_skip: bool = False
    find_target: Callable[[Any], str | None] = lambda _: None
    find_problems: Callable[[Any], list[str]] = lambda _: []
    sets_exit_code: bool = False
    reports_down_hosts: bool = False
    removes_brokers: bool = False
    no_dry_run: str = ""
    no_limit: bool = False
    is_essential: Callable[[Mapping[str, Any]], bool] = lambda _: False
    has_own_steps: bool = False

    @property
    def command(self) -> str:
        return format_run_command(self.name)


#: The needs of ``site``, which are also assumed of an operator's own deploy.
SITE_NEEDS = DeployNeeds(archive=ArchiveNeed.FILE, kafka=True, configures_services=True)
