"""Run all checks on the hosts and over the network, and write a compliance report.

Changes nothing on the hosts except the results that it leaves for Prometheus. The exit code is 0 if
all enabled checks pass, 2 if there are findings, and 1 if something could not be checked. With
`--json`, the report goes to standard output. See `strongbox help verify`.

Example:
    pyinfra INVENTORY deploys/verify.py
"""

from pyinfra import host

from strongbox.engine.fact_cache import expect
from strongbox.engine.operations import in_run, once
from strongbox.engine.session import begin_looking
from strongbox.roles.evidence import deploy
from strongbox.runtime.session import cluster
from strongbox.wiring.evidence import evidence
from strongbox.wiring.hosts import site


def verify() -> None:
    unreachable = begin_looking()
    current_cluster = cluster(unreachable.keys())
    expect(*site(current_cluster, host.name).questions)
    skipped = {*unreachable, *(name for name in current_cluster.nodes if not in_run(name))}
    declared = once("declared evidence", lambda: evidence(current_cluster, skipped))
    deploy.verify(current_cluster.name, declared, unreachable, current_cluster.evidence_dir)
