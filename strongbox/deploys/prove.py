"""Crash brokers to test that no data leaks (labs and staging only).

Sends canary messages, makes one broker at a time run out of memory and crash, and searches every
host for the canaries. It ends with a verification and has no dry run. Start it with `strongbox
prove`. See `strongbox help verify`.

Example:
    strongbox prove INVENTORY --confirm CLUSTER
"""

from strongbox.engine.operations import once
from strongbox.roles.evidence import deploy
from strongbox.runtime.session import begin
from strongbox.wiring.evidence import crashing, evidence


def prove() -> None:
    cluster = begin()
    declared = once("declared evidence", lambda: evidence(cluster))
    deploy.prove(cluster.name, declared, crashing(cluster), cluster.evidence_dir)
