"""Crash brokers to test that no data leaks (labs and staging only).

Sends canary messages, makes one broker at a time run out of memory and crash, and searches every
host for the canaries. It ends with a verification and has no dry run. Start it with `strongbox
prove`. See `strongbox help verify`.

Example:
    strongbox prove -i inventories/staging.py --confirm staging
"""

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.operations import once_per_run
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.system.archive_spec import ArchiveNeed
from strongbox.wiring.cluster_origin import confirm_origin
from strongbox.workflows.verify import deploy
from strongbox.workflows.verify.verification_inputs import (
    build_crash_test_brokers,
    build_expected_hosts,
    crash_test_problems,
)

NEEDS = DeployNeeds(
    archive=ArchiveNeed.DIGEST,
    all_hosts="it crashes brokers, and searches every host for leaks",
    find_problems=crash_test_problems,
    sets_exit_code=True,
    no_dry_run="crashes brokers",
)


def prove() -> None:
    cluster = begin_deploy()
    declared = once_per_run(
        "declared evidence", lambda: build_expected_hosts(cluster, (), confirm_origin(cluster, ()))
    )
    deploy.crash_test_and_verify(
        cluster.name, declared, build_crash_test_brokers(cluster), cluster.evidence_dir
    )
