"""Run all checks on the hosts and over the network, and write a compliance report.

Changes nothing on the hosts except the results that it leaves for Prometheus. The exit code is 0 if
all enabled checks pass, 2 if there are findings, and 1 if something could not be checked. With
`--json`, the report goes to standard output. See `strongbox help verify`.

Example:
    strongbox run verify
"""

from contextlib import suppress

from pyinfra import host

from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.fact_cache import add_to_next_prefetch
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_session import begin_read_only_run
from strongbox.roles.common.background_tasks import make_tasks_probe
from strongbox.roles.common.key_isolation import make_key_access_probe
from strongbox.roles.hardening.sudo_recordings import make_recordings_probe
from strongbox.runtime.deploy_startup import get_cluster_in_current_phase
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring.access import prefetch_revocation_state
from strongbox.wiring.cluster_origin import confirm_origin
from strongbox.wiring.host_context import get_host_context
from strongbox.wiring.locked_hosts import find_locked_hosts
from strongbox.wiring.prechecks.stale_folder import warn_of_stale_folder
from strongbox.workflows.verify import deploy
from strongbox.workflows.verify.cluster_members import list_member_probes
from strongbox.workflows.verify.role_checks import list_forbidden_keys, make_audit_logs_probe
from strongbox.workflows.verify.topic_access import list_topic_probes
from strongbox.workflows.verify.verification_inputs import build_expected_hosts

NEEDS = DeployNeeds(archive=ArchiveNeed.DIGEST, sets_exit_code=True, reports_down_hosts=True)


def verify() -> None:
    unreachable = begin_read_only_run()
    current_cluster = get_cluster_in_current_phase(unreachable.keys())
    context = get_host_context(current_cluster, host.name)
    add_to_next_prefetch(
        make_key_access_probe(list_forbidden_keys(context)),
        make_recordings_probe(),
        make_tasks_probe(),
    )
    prefetch_revocation_state(current_cluster)
    warn_of_stale_folder(current_cluster, unreachable)
    locked = find_locked_hosts(context, unreachable)
    context.cluster_context.unavailable = {*unreachable, *locked}
    skipped = {
        *context.cluster_context.unavailable,
        *(name for name in current_cluster.nodes if not is_host_in_limit(name)),
    }
    declared = once_per_run(
        "declared evidence",
        lambda: build_expected_hosts(
            current_cluster, skipped, confirm_origin(current_cluster, skipped)
        ),
    )
    if host.name in declared.keys() - skipped:
        add_to_next_prefetch(*list_member_probes(context), *list_topic_probes(context))
        with suppress(Exception):  # as from a damaged report: the audit checks then report it
            add_to_next_prefetch(make_audit_logs_probe(context))
    deploy.verify_cluster(
        current_cluster.name, declared, unreachable, current_cluster.evidence_dir, locked
    )
