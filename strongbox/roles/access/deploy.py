"""Topics, rights and quotas: one broker looks after all of them."""

from __future__ import annotations

from collections.abc import Mapping

from pyinfra import host

from strongbox.roles.access.enforcement import Revocations, revocations_restored
from strongbox.roles.access.operations import access, allowed, compared
from strongbox.roles.access.plan import Wanted
from strongbox.roles.common.operations import in_run, once, refuse


def declare(wanted: Wanted, questions: Mapping[str, str]) -> None:
    """Called by every host.

    :param questions: what each broker's program needs to know to ask all of them, by name.
    """
    name = next(filter(in_run, questions), None)
    if name is None:
        raise refuse(
            "--limit excludes every broker, but topics, ACLs and quotas are managed through one: "
            "add one to --limit"
        )
    if host.name == name:
        access(name="Kafka: topics, ACLs and quotas", question=questions[name], wanted=wanted)


def allow(of: str, wanted: Wanted, questions: Mapping[str, str]) -> None:
    """Called by every host, once brokers serve.

    :param of: who needs these rights before they start.
    :param questions: as for `declare`.
    :raises OperationError: when some are missing, and no broker is in the run that could give them.
    """
    name = next(filter(in_run, questions), "")
    if host.name == name:
        allowed(name=f"Kafka: ACLs of {of}", question=questions[name], wanted=wanted)
    first = next(iter(questions))
    if not name and once(
        f"missing rights of {of}", lambda: compared(first, questions[first], wanted).changes
    ):
        raise refuse(
            f"--limit excludes every broker, but one must create the ACLs of {of}: add one to "
            "--limit"
        )


def restore_revocations(
    of: Revocations, questions: Mapping[str, str], in_kafka: bool = True
) -> None:
    """Restore the revocation list and its DENY ACLs from each other. Call on every host, once the
    brokers serve. A run without brokers does nothing.

    :param questions: as for `declare`.
    :param in_kafka: False if `declare` follows, which adds the ACLs.
    """
    if host.name == next(filter(in_run, questions), ""):
        revocations_restored(
            name="Kafka: revocations", question=questions[host.name], of=of, in_kafka=in_kafka
        )
