"""Apply the declared topics, ACLs and quotas.

Prints additions (+) and removals (-). Undeclared ACLs and quotas are kept unless access_complete
lists their kind. A topic is deleted only if access_delete_topics names it. See `strongbox help
rights`.

Examples:
    pyinfra INVENTORY deploys/access.py --dry
    pyinfra INVENTORY deploys/access.py --data access_delete_topics=bills
"""

from strongbox.engine.operations import once
from strongbox.roles.access.deploy import declare, restore_revocations
from strongbox.runtime.session import begin
from strongbox.wiring.access import questions, revocations, wanted


def access() -> None:
    cluster = begin()
    revoked = once("revocations", lambda: revocations(cluster))
    restore_revocations(revoked, questions(cluster), in_kafka=False)
    declare(once("declared access", lambda: wanted(cluster)), questions(cluster))
