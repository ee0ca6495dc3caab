"""The checks of a service's accounts, access to keys, disk space and background tasks."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from strongbox.compliance.check_types import (
    CheckResult,
    PassEvidence,
    define_check,
)
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query
from strongbox.roles.common.background_tasks import evaluate_tasks, make_tasks_probe
from strongbox.roles.common.key_isolation import ForbiddenKeys, check_key_isolation
from strongbox.roles.common.service_accounts import check_accounts, read_accounts
from strongbox.services.lifecycle import ServiceLifecycle


@dataclass(frozen=True)
class CheckInput:
    """:param hosts: the input of *lifecycle* for each host of the service, by name.
    :param list_accounts: returns the accounts of all roles of the host.
    """

    name: str
    unit: str
    lifecycle: ServiceLifecycle[Any, Any]
    hosts: Mapping[str, Any]
    list_accounts: Callable[[], Sequence[str]]
    list_forbidden_keys: Callable[[], ForbiddenKeys]


@define_check(
    "volumes.space", "Every volume with the service's data is less than 85% full", "SC-5(2)"
)
def check_disk_space(it: CheckInput) -> CheckResult:
    full = it.lifecycle.list_nearly_full_volumes(it.name, it.hosts)
    status = it.lifecycle.observe_host_state(it.name, it.hosts)
    if status.running or status.has_data:
        return CheckResult(full, PassEvidence(1, "the file systems of its data directories"))
    # A missing folder, as on a locked volume, is never full, but must not make the check pass.
    nothing = PassEvidence(0, "the service is stopped and its data directory is empty or missing")
    return CheckResult(full, nothing)


@define_check(
    "service.login",
    "Each service account has no login shell, is not root, and has a primary group of its own",
    "PCI 7.2.5",
    "AC-6",
)
def check_service_accounts(it: CheckInput) -> CheckResult:
    return check_accounts(read_accounts(it.name, it.list_accounts()), it.unit)


@define_check(
    "service.isolation",
    "No service, exporter or audit forwarder can read the keys of another service on its host",
    "PCI 7.2.5",
    "AC-3",
    "AC-6",
    "SC-39",
)
def check_keys_isolated(it: CheckInput) -> CheckResult:
    return check_key_isolation(it.name, it.list_forbidden_keys())


@define_check(
    "service.tasks",
    "No disk has failed or hangs, and background tasks, such as the reload of revocations, keep "
    "succeeding",
    "CM-6",
)
def check_background_tasks(it: CheckInput) -> CheckResult:
    found = get_cached_or_query(make_tasks_probe(), it.name)
    return evaluate_tasks(require_fact(found, "the state of the background tasks"))
