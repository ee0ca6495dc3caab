"""Finds what a host has missed while it was down, and that only deploys/site.py makes up for."""

from __future__ import annotations

from contextlib import suppress

from pyinfra import state
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.operation import operation

from strongbox.custody.protocol import CustodyError
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import get_cached_or_query, register_prefetch_queries
from strongbox.engine.file_plan import ManagedFile
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.path_queries import get_path_states, make_paths_probe
from strongbox.engine.run_options import is_folder_outdated
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.tls.facts import make_keystores_probe, parse_host_keystore_report
from strongbox.roles.tls.keystore_planning import plan_host_keystore_actions
from strongbox.wiring.host_context import HostContext

# Raised for what a folder lacks, such as a secret. That must not fail a run whose services serve.
UNAVAILABLE = (OperatorError, CustodyError, PyinfraError, OSError)


def prefetch_missed_work(here: HostContext) -> None:
    """Have the files' states read together with the services', so that they cost no call."""
    with suppress(*UNAVAILABLE):
        register_prefetch_queries(
            make_paths_probe([item.path for item in list_expected_files(here)]),
            make_keystores_probe(here.certificates),
            *(
                service.service.lifecycle.make_probe(service.service_role_input)
                for service in here.active_services
            ),
        )


@operation()
def advise_on_missed_work(here: HostContext) -> Commands:
    """Have the run end with the next step if this host is behind. Its volumes must be open."""
    if state.is_executing and (problem := _describe_missed_work(here)):
        if is_folder_outdated():
            add_next_step(
                "to see what hosts have missed: run `git pull`, then strongbox status -i INVENTORY"
            )
        else:
            add_next_step(f"{problem}: strongbox run site")
    yield from ()


def _describe_missed_work(context: HostContext) -> str:
    """Return the same words for all hosts, as one run of site.py is enough for them."""
    unknown = "bring up to date the hosts that could not be compared with the declaration"
    if not all(item.service_role_input.is_software_known for item in context.services):
        return unknown
    try:
        if _has_outdated_keystores(context):
            return "replace the keystores that are out of date"
        if context.cluster.omits_settings:  # the expected files are not the declared ones
            return ""
        if _has_outdated_files(context) or any(map(_needs_restart, context.active_services)):
            return "apply the declared changes that hosts do not have yet"
    except UNAVAILABLE:
        return unknown
    return ""


def _has_outdated_keystores(context: HostContext) -> bool:
    certificates = context.certificates
    report = require_fact(get_cached_or_query(make_keystores_probe(certificates)), "the keystores")
    plan = plan_host_keystore_actions(certificates, parse_host_keystore_report(report))
    return any(item.writes_truststore for item in plan.decisions.values())


def list_expected_files(here: HostContext) -> list[ManagedFile]:
    """Return the host's files, without those of a controller that waits for a migration."""
    unwritten = {
        file.path
        for service in here.services
        if service.is_idle
        for file in service.service_role.files
    }
    files = (item for item in here.managed_files_and_dirs if isinstance(item, ManagedFile))
    return [item for item in files if item.path not in unwritten]


def _has_outdated_files(context: HostContext) -> bool:
    files = list_expected_files(context)
    found = get_path_states([item.path for item in files])
    return any(item.path not in found or found[item.path].sha256 != item.sha256 for item in files)


def _needs_restart(service: HostContext) -> bool:
    lifecycle = service.service.lifecycle
    return lifecycle.needs_restart(service.observe_service(), service.service_role_input)
