"""The checks of topics, ACLs, quotas, revocations and OIDC applications."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from pyinfra import inventory

from strongbox.compliance.check_types import (
    CheckResult,
    InspectionError,
    define_check,
)
from strongbox.engine.call_format import HostCallError
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.operator_io.text import abbreviate
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.roles.access import revocation_sync
from strongbox.roles.access.app_vs_user_token_check import check_application_token_rules
from strongbox.roles.access.operations import (
    OUTDATED_ACLS_REMEDY,
    fetch_access_diff,
    find_unconfirmed_brokers,
)
from strongbox.roles.access.plan import DesiredAccess
from strongbox.roles.access.revocation_sync import RevocationContext
from strongbox.roles.clients.application_token_rules import Proof


@dataclass(frozen=True)
class CheckInput:
    """A broker.

    :param checks_cluster: it is the one broker that checks what is cluster-wide.
    :param connection: how a program there reaches all brokers.
    :param get_desired: returns the declared access, with the DENY ACLs of the revocation list.
    :param worker_topics: the prefixes of the topics of Connect workers.
    :param token_proofs: the claims that prove an application's token, by OIDC listener.
    """

    name: str
    checks_cluster: bool
    connection: ServerConnection
    get_desired: Callable[[], DesiredAccess]
    get_revocations: Callable[[], RevocationContext]
    worker_topics: tuple[str, ...]
    principal_mapping_path: str
    token_proofs: Mapping[str, Proof]


@define_check(
    "access.declared",
    "Declared topics, ACLs and quotas are in force, and no other ACLs",
    "PCI 7.3.3", "164.312(a)(1)", "AC-3", "AC-6", "CM-6",
    where=lambda it: it.checks_cluster,
)  # fmt: skip
def check_declared_access(it: CheckInput) -> CheckResult:
    desired = it.get_desired()
    diff = fetch_access_diff(it.name, it.connection, desired)
    others = diff.others["topics"] if "topics" in desired.complete else ()
    undeclared = [f"- topic {topic}" for topic in others if not topic.startswith(it.worker_topics)]
    complete = ", ".join(sorted(desired.complete)) or "nothing"
    evidence = f"topics, ACLs and quotas in Kafka; declared as complete: {complete}"
    if findings := [*diff.changes, *diff.refused, *diff.replicas, *undeclared]:
        return CheckResult(findings, evidence)
    return _check_every_broker(it, desired, evidence)


@define_check(
    "access.revoked",
    "Every revoked principal is on the revocation list and is denied everything in Kafka",
    "PCI 7.3.3", "164.312(a)(1)", "AC-3", where=lambda it: it.checks_cluster,
)  # fmt: skip
def check_revocations(it: CheckInput) -> CheckResult:
    context = it.get_revocations()
    drift = revocation_sync.find_revocation_drift(it.name, it.connection, context)
    revoked = sorted(context.load_revocation_list().principals)
    evidence = f"revoked: {abbreviate(revoked) or 'nobody'}"
    if drift or not revoked:
        return CheckResult(drift, evidence)
    return _check_every_broker(it, DesiredAccess(acls=context.required_deny_acls), evidence)


def _check_every_broker(it: CheckInput, desired: DesiredAccess, evidence: str) -> CheckResult:
    """Check that the ACLs and quotas that one broker has reported are in force on all."""
    connection = it.connection
    unconfirmed = find_unconfirmed_brokers(inventory.get_host(it.name), connection, desired)
    if len(unconfirmed.silent) == len(connection.servers):
        raise InspectionError(
            "the brokers' ACLs could not be compared: check that the brokers are running"
        )
    return CheckResult(
        [
            f"{name} enforces other ACLs or quotas: {OUTDATED_ACLS_REMEDY}"
            for name in unconfirmed.outdated
        ],
        evidence,
        [
            f"{name} did not list its ACLs: check that it runs, and that {it.name} reaches it"
            for name in unconfirmed.silent
        ],
    )


@define_check(
    "oidc.applications",
    "On OIDC listeners, only a token that proves to be an application's own gets its principal",
    "164.312(d)", "AC-3", "IA-9", where=lambda it: it.token_proofs,
)  # fmt: skip
def check_oidc_applications(it: CheckInput) -> CheckResult:
    path = it.principal_mapping_path
    try:
        probe = make_probe_query(read_file_lines, path, on_new_host=list[str]())
        listed = get_cached_or_query(probe, it.name)
    except HostCallError as error:
        raise InspectionError(str(error)) from None
    if listed is None:
        raise InspectionError(
            f"{path} could not be read: run `strongbox run site`, which writes this list of OIDC "
            "applications"
        )
    return check_application_token_rules(listed, it.token_proofs)
