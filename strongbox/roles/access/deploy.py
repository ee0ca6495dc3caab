"""Deploy steps for topics, ACLs and quotas. One broker applies them for the whole cluster."""

from __future__ import annotations

from collections.abc import Mapping

from pyinfra import host

from strongbox.engine.operations import in_run, once, refuse
from strongbox.roles.access.operations import access, allowed, compared
from strongbox.roles.access.plan import Wanted
from strongbox.roles.access.revocation_sync import Revocations, revocations_restored


def declare(wanted: Wanted, questions: Mapping[str, str]) -> None:
    """Apply the declared topics, ACLs and quotas through the first broker in the run. Call on every
    host.

    :param questions: by broker name, the connection details with which it reaches all brokers.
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
    """Create the ACLs that a service needs before it starts. Call on every host, once the brokers
    serve.

    :param of: the name of the service, for messages.
    :param questions: as for `declare`.
    :raises OperationError: if ACLs are missing and --limit excludes every broker.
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
