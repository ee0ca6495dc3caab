"""Collects each principal's credentials, ACLs, quotas and usage for ``strongbox access``.

The data comes from the local list of issued certificates and from the cluster's servers.
"""

from __future__ import annotations

import datetime
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.engine.call_format import NoResponseError
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import issued_client_certs
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.protocol.any_server_query import BROKER_PRINCIPAL
from strongbox.roles.access import acl_format, revocation_list
from strongbox.roles.access.client_usage_log import filter_application_usage, merge_usage_logs
from strongbox.roles.access.host.reconcile import AccessListing
from strongbox.roles.access.host.usage_log import ANONYMOUS, UsageLog, UsageRecord
from strongbox.roles.access.operations import fetch_usage_log, query_access_listing
from strongbox.roles.access.plan import find_revocation_acls
from strongbox.roles.kafka.facts import make_is_running_kafka_3_probe
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.runtime.cli_host_queries import HostConnections, open_inventory_connections
from strongbox.services.broker_confirmation import rank_brokers
from strongbox.wiring.access import (
    build_broker_connections,
    client_usage_log_paths,
    declared_super_users,
)
from strongbox.wiring.former_hosts import locate_cluster_anchor
from strongbox.wiring.host_context import get_host_context
from strongbox.wiring.prechecks.kafka_4_client_warnings import find_incompatible_clients

_AS_SUPER_USER = "everything, as a super user"
_WHILE_UNENFORCED = "everything, until the old ports close"
_PER_USER = "what each of them may do"


@dataclass(frozen=True)
class AuthMethod:
    """One way in which a principal can authenticate on a listener.

    `renewed` and `until` are set for certificates only: brokers do not report a password's age.
    """

    by: str
    listener: str
    renewed: datetime.datetime | None = None
    until: datetime.datetime | None = None


@dataclass
class PrincipalAccess:
    """The authentication methods, ACLs and quotas of one principal, as ``--json`` prints them.

    `problem` is empty unless the principal is revoked, or has only credentials or only ACLs.
    """

    name: str
    ways_in: list[AuthMethod] = field(default_factory=list)
    rights: list[str] = field(default_factory=list)
    quotas: list[str] = field(default_factory=list)
    problem: str = ""


class _Principals(dict[str, PrincipalAccess]):
    """The principals by name. Looking up a new name adds it."""

    def __missing__(self, name: str) -> PrincipalAccess:
        self[name] = PrincipalAccess(name)
        return self[name]


def list_principals(inventory: str, now: datetime.datetime) -> tuple[str, list[PrincipalAccess]]:
    """Return the cluster's name, and all principals with their access, sorted by name."""
    with open_inventory_connections(inventory) as hosts:
        # One broker with an open plaintext port is enough to admit everybody.
        cluster = hosts.lagging_cluster or hosts.cluster
        _, listing = query_any_broker_for_access(hosts, "no broker listed its ACLs")
    kafka = cluster.kafka
    assert kafka is not None
    if hosts.unread_brokers and not kafka.plaintext_listener_ports:
        print(
            f"strongbox: {', '.join(hosts.unread_brokers)} did not answer, and may still admit "
            "everybody on the takeover's plaintext ports: make every host reachable",
            file=sys.stderr,
        )
    principals = _Principals()
    _add_credentials(principals, cluster, kafka, listing, now)
    _add_acls_and_quotas(principals, listing)
    for name, method in _list_oidc_users(kafka, [*principals]):
        principals[name].ways_in.append(method)

    denied = {acl.principal for acl in find_revocation_acls(listing.acls)}
    revocations = revocation_list.load(cluster.ca_folder, locate_cluster_anchor(cluster))
    unenforced = revocations.find_principals_lacking_deny_acls(listing.acls)
    for name in unenforced:
        principals.setdefault(name, PrincipalAccess(name))
    if kafka.plaintext_listener_ports:  # ACLs are not enforced while these are open
        denied.clear()
    _apply_implicit_access(principals, kafka)
    for principal in principals.values():
        principal.problem = _find_problem(principal, denied=denied, unenforced=unenforced)
    return cluster.name, [principals[name] for name in sorted(principals)]


def _add_credentials(
    principals: _Principals,
    cluster: Cluster,
    kafka: KafkaSettings,
    listing: AccessListing,
    now: datetime.datetime,
) -> None:
    issued = issued_client_certs.load_issued_cert_records(cluster.ca_folder)
    for name, method in _list_auth_methods(kafka, issued, listing.scram_users, now):
        principals[name].ways_in.append(method)
    for name in cluster.connect_principals:
        principals[name].ways_in.append(AuthMethod("certificate on each worker", "CLIENT"))


def _add_acls_and_quotas(principals: _Principals, listing: AccessListing) -> None:
    for name, acl_lines in acl_format.format_acls(listing.acls).items():
        principals[name].rights.extend(acl_lines)
    for entity, values in listing.quotas:
        name, _, client_id = acl_format.format_quota_entity(entity).partition("/")
        prefix = f"{client_id}: " if client_id else ""
        quotas = [f"{prefix}{key}={value:.15g}" for key, value in values.items()]
        principals[name or "*"].quotas.extend(quotas)


def _apply_implicit_access(principals: _Principals, kafka: KafkaSettings) -> None:
    """Replace the listed ACLs of the principals whose access they do not decide."""
    if kafka.plaintext_listener_ports:
        for principal in principals.values():
            if principal.ways_in:
                principal.rights = [_WHILE_UNENFORCED]
    for domain in kafka.all_oidc_email_domains:
        principals[f"*@{domain}"].rights = [_PER_USER]
    for name in kafka.super_user_names:
        principals[name].rights = [_AS_SUPER_USER]


def _find_problem(
    principal: PrincipalAccess, *, denied: Collection[str], unenforced: Collection[str]
) -> str:
    """Return the principal's `PrincipalAccess.problem`.

    :param denied: the principals, as ``User:NAME``, that have the DENY ACLs of a revocation.
    :param unenforced: the names that are revoked in the folder, but lack those ACLs.
    """
    if f"User:{principal.name}" in denied:
        return "revoked"
    if principal.name in unenforced:
        return "revoked, but DENY ACLs are missing"
    if principal.ways_in and not principal.rights:
        return "may do nothing"
    if principal.rights and not principal.ways_in:
        return "no way in on record"
    return ""


@dataclass(frozen=True)
class UsageReport:
    """The Kafka operations that each application has performed, as brokers and controllers recorded
    them.

    :param since: the time from which all servers have recorded usage, in epoch seconds.
    :param unknown: a message for each server that reported no usage.
    :param locked_out: a message for each application that an upgrade to Kafka 4 would lock out.
    """

    applications: dict[str, list[UsageRecord]]
    since: int
    unknown: Sequence[str]
    locked_out: Sequence[str] = ()


def fetch_usage_report(inventory: str, plaintext: bool) -> UsageReport:
    """Fetch the recorded usage from all servers, and group it by application.

    :param plaintext: include only applications whose connections are not encrypted.
    :raises OperatorError: if no server reported any usage.
    """
    with open_inventory_connections(inventory) as hosts:
        files = client_usage_log_paths(hosts.cluster)
        responses = hosts.query_kafka_servers(lambda host, name: fetch_usage_log(host, files[name]))
        super_user_names, settings = declared_super_users(hosts.cluster), hosts.cluster.kafka
        lockout_warnings = [] if plaintext else _find_kafka_4_lockouts(hosts, responses)
    usage_records = [item for item in responses.values() if isinstance(item, UsageLog)]
    unknown = [
        f"{name} reported no usage: {item or 'it does not record usage: run `strongbox run site`'}"
        for name, item in responses.items()
        if not isinstance(item, UsageLog)
    ]
    if not usage_records:
        raise OperatorError("\n".join(unknown))
    applications: dict[str, list[UsageRecord]] = {}
    since, uses = merge_usage_logs(usage_records)
    for item in filter_application_usage(uses, super_user_names):
        is_anonymous = item.who == ANONYMOUS
        if plaintext and is_anonymous:
            applications.setdefault(item.application_name, []).append(item)
        # Where clients need not authenticate, all anonymous ones share one set of ACLs.
        elif not plaintext and (not is_anonymous or (settings and settings.client_auth == "none")):
            applications.setdefault(item.who, []).append(item)
    in_order = {name: applications[name] for name in sorted(applications)}
    return UsageReport(in_order, since, unknown, lockout_warnings)


def _find_kafka_4_lockouts(hosts: HostConnections, responses: Mapping[str, object]) -> list[str]:
    """Return a warning for each application that Kafka 4 would lock out; none if all brokers run
    Kafka 4.
    """
    brokers = get_host_context(hosts.cluster, next(iter(hosts.cluster.brokers))).brokers
    replies = {name: responses[name] for name in brokers}
    logs = {name: reply for name, reply in replies.items() if isinstance(reply, UsageLog)}
    uses = (use for log in logs.values() for use in log.uses)
    warnings = find_incompatible_clients(hosts.cluster, uses)
    if not warnings:
        return []
    runs_kafka_3 = hosts.query_all(
        logs, lambda host: make_is_running_kafka_3_probe(brokers[host.name]).run_on(host)
    )
    return [] if all(item is False for item in runs_kafka_3.values()) else warnings


def query_any_broker_for_access(
    hosts: HostConnections, without: str, ranked: Sequence[str] = ()
) -> tuple[str, AccessListing]:
    """Return the name of the best connected broker that responds, and the ACLs, quotas and SCRAM
    users it reports.

    :param without: the first line of the error that is raised if no broker responds.
    :param ranked: the brokers to try, if they are already ranked.
    """
    by_name = build_broker_connections(hosts.cluster)
    try:
        name, listing = hosts.query_first_available(
            ranked or rank_brokers(hosts.query_all, by_name),
            lambda host: query_access_listing(host, by_name[host.name]),
        )
    except NoResponseError as reasons:
        raise OperatorError(f"{without}:\n{reasons}") from None
    if listing.is_isolated:
        print(
            f"strongbox: {name} reaches only one broker, whose ACLs may be outdated",
            file=sys.stderr,
        )
    return name, listing


def _list_auth_methods(
    kafka: KafkaSettings,
    issued: Sequence[ClientIdentity],
    logins: Sequence[tuple[str, str]],
    now: datetime.datetime,
) -> Iterator[tuple[str, AuthMethod]]:
    """Yield a principal and an authentication method for each known credential, except people's
    OIDC logins.
    """
    yield BROKER_PRINCIPAL, AuthMethod("certificate of each broker", "INTERNAL")
    for listener in (
        *kafka.plaintext_listener_ports,
        *(["CLIENT"] if kafka.client_auth == "none" else []),
    ):
        yield ANONYMOUS, AuthMethod("nothing", listener)
    for identity in issued:
        if identity.has_certificate and not identity.is_expired(now) and not identity.is_prometheus:
            listener_name = "INTERNAL" if identity.operator else identity.listener or "CLIENT"
            if listener_name == "CLIENT" and kafka.client_auth == "none":
                continue
            dates = (
                identity.certificate.not_valid_before_utc,
                identity.certificate.not_valid_after_utc,
            )
            yield identity.principal, AuthMethod("certificate", listener_name, *dates)
    for listener, applications in kafka.external_apps_by_listener.items():
        for name, application in applications.items():
            for subject in application.subject:
                yield name, AuthMethod(f"certificate of {subject}", listener)
            for value in application.value:
                yield name, AuthMethod(f"token of {value}", listener)
    if scram_listeners := " ".join(listener.name for listener in kafka.scram_listeners):
        for name, mechanism in logins:
            yield name, AuthMethod(mechanism, scram_listeners)


def _list_oidc_users(
    kafka: KafkaSettings, names: Sequence[str]
) -> Iterator[tuple[str, AuthMethod]]:
    """Yield the OIDC login of each e-mail address in `names`, and of ``*@DOMAIN`` for all other
    users.
    """
    for listener, domains in kafka.oidc_email_domains_by_listener.items():
        for domain in domains:
            for name in (f"*@{domain}", *(name for name in names if name.endswith(f"@{domain}"))):
                yield name, AuthMethod("login with the company's account", listener)
