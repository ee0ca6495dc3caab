"""Revokes a principal, or lifts its revocation, through one broker, and has all confirm that."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.engine.call_format import NoResponseError
from strongbox.engine.host_calls import RefusedHostError, host_call
from strongbox.engine.settings import OPERATOR_SUFFIX
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.skipped_hosts import format_return_step
from strongbox.operator_io.printing import print_advice
from strongbox.pki import issued_client_certs
from strongbox.pki.client_keys import ClientKeys
from strongbox.pki.trust_anchor import TrustError
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access import revocation_list
from strongbox.roles.access.acl_declarations import build_acl_entries
from strongbox.roles.access.host.super_users import SuperUsers
from strongbox.roles.access.operations import (
    find_unconfirmed_brokers,
    make_access_change_call,
    make_access_confirmation_call,
)
from strongbox.roles.access.plan import DesiredAccess, revocation_acls
from strongbox.roles.access.revocation_list import RevocationListError
from strongbox.roles.connect import rest_access
from strongbox.roles.connect.host.operator_revocations import (
    lift_operator_revocation,
    revoke_operator,
)
from strongbox.roles.kafka.principal_mapping import ExternalApplication
from strongbox.roles.kafka.scram_user_settings import ScramUser
from strongbox.roles.messages.offboarding import describe_access_after_revocation
from strongbox.runtime.cli_host_queries import HostConnections, open_inventory_connections
from strongbox.services.broker_confirmation import (
    describe_unconfirmed_brokers,
    query_unconfirmed_brokers,
    rank_brokers,
)
from strongbox.services.host.own_broker import (
    PROPAGATION_S,
    BrokerReport,
    BrokerState,
    select_current_reports,
)
from strongbox.wiring.access import (
    build_broker_connections,
    list_kafka_servers,
    load_cluster_revocations,
    super_user_probes,
)
from strongbox.wiring.former_hosts import locate_cluster_anchor
from strongbox.wiring.message_encryption_config import record_recipients
from strongbox.wiring.shared_role_inputs import declared_scram_users, external_auth_apps_by_listener
from strongbox.workflows.access_listing import query_any_broker_for_access
from strongbox.workflows.revoke.host_certificates import ROTATE, RevokeError

_MAX_BROKERS_TRIED = 3  # each takes a minute to fail while there is no controller


@dataclass(frozen=True)
class RevocationResult:
    """The outcome of revoking a principal, with the facts needed to advise on replacing its
    credentials.

    :param before: the cluster's ACLs before the revocation.
    :param changed: whether DENY ACLs had to be added.
    :param user: its declaration as a SCRAM user, if it is one.
    :param outside: its declarations as an application with an external certificate or token.
    :param declared: whether ``access_acls`` declares its ACLs.
    :param listeners: the listeners for which it has a bundle.
    :param person: whether it is a person who logs in through OIDC.
    :param unchecked: the servers that could not be asked whether it is a super user.
    :param workers: the Connect workers that now reject it.
    :param silent_brokers: ``host:port`` of the skipped brokers, which were not asked for ACLs.
    :param still_held: lines on its access to message keys, which no ACL withdraws.
    """

    principal: str
    before: Collection[Acl]
    changed: bool
    user: ScramUser | None = None
    outside: Sequence[ExternalApplication] = ()
    declared: bool = False
    listeners: Sequence[str] = ()
    person: bool = False
    unchecked: Sequence[str] = ()
    workers: Sequence[str] = ()
    silent_brokers: Sequence[str] = ()
    still_held: Sequence[str] = ()


def revoke_principal(
    inventory: str, name: str, operator: bool, dry: bool, skip_hosts: Collection[str] = ()
) -> RevocationResult:
    """Deny a principal every operation with DENY ACLs, which also apply to open connections.

    The principal is added to the revocation list, and an operator is blocked on the Connect workers
    too.

    :param skip_hosts: hosts that need not confirm, besides those in the setting of that name.
    """
    with open_inventory_connections(inventory, is_essential=True) as hosts:
        skipped = resolve_skipped_hosts(hosts.cluster, skip_hosts)
        found = _look_up_principal(hosts.cluster, name, operator)
        brokers = _rank_brokers(hosts, skipped)
        broker, listing = query_any_broker_for_access(
            hosts, "no broker answered, so nothing was revoked", brokers
        )
        needs_acls = not revocation_acls(f"User:{found.principal}") <= listing.acls
        found = replace(found, before=listing.acls, changed=needs_acls)
        _require_known_principal(hosts.cluster, found)
        result = _enforce_revocation(hosts, found, brokers[brokers.index(broker) :], dry, skipped)
    if not dry:
        _delete_client_records(hosts.cluster, result)
        record_recipients(hosts.cluster)  # an earlier release has issued its bundle without that
    cluster, settings = hosts.cluster.name, hosts.cluster.message_encryption_settings
    held = describe_access_after_revocation(cluster, settings, result.principal, result.before)
    return replace(result, still_held=held)


def _look_up_principal(cluster: Cluster, name: str, operator: bool) -> RevocationResult:
    """Return what the folder says of a principal, or refuse one that cannot be revoked."""
    oidc_domains = _get_oidc_domains(cluster)
    principal = _resolve_principal(cluster, name, operator)
    check_revocable(cluster, principal.removesuffix(OPERATOR_SUFFIX), principal)
    user = declared_scram_users(cluster).get(principal)
    external_applications = {
        listener: names[principal]
        for listener, names in external_auth_apps_by_listener(cluster).items()
        if principal in names
    }
    if principal.lower() in oidc_domains:
        raise RevokeError(
            f"{principal} is the login bundle of all users in that domain: revoke one user by "
            f"e-mail address instead, such as anna@{principal.lower()}"
        )
    listeners = [
        item.listener
        for item in issued_client_certs.load_issued_cert_records(cluster.ca_folder)
        if item.principal == principal and item.listener
    ]
    if not listeners and cluster.kafka:
        listeners = [
            item.name
            for item in cluster.kafka.client_listeners
            if item.name in external_applications or (user and item.login)
        ]
    return RevocationResult(
        principal=principal,
        before=(),
        changed=False,
        user=user,
        outside=[*external_applications.values()],
        declared=principal in cluster.any_host.access.acls,
        listeners=listeners,
        person=principal.partition("@")[2] in oidc_domains,
    )


def _require_known_principal(cluster: Cluster, found: RevocationResult) -> None:
    """Refuse a name that neither the folder nor an ACL has, as it is probably misspelt."""
    if found.user or found.outside or found.person:
        return
    if _is_on_revocation_list(cluster, found.principal):
        return
    if not any(acl.principal == f"User:{found.principal}" for acl in found.before):
        records = issued_client_certs.load_issued_cert_records(cluster.ca_folder)
        issued_client_certs.get_client_by_principal(records, found.principal)


def _enforce_revocation(
    hosts: HostConnections,
    found: RevocationResult,
    brokers: Sequence[str],
    dry: bool,
    skipped: frozenset[str],
) -> RevocationResult:
    """Block the principal in Kafka and Connect, and raise an error unless all hosts confirm.

    :param brokers: those through which to try the change, beginning with one that answers.
    """
    cluster, principal, broker = hosts.cluster, found.principal, brokers[0]
    desired = DesiredAccess(acls=frozenset(revocation_acls(f"User:{principal}")))
    workers = [*cluster.connect_workers] if principal.endswith(OPERATOR_SUFFIX) else []
    try:
        if found.changed and not dry:
            broker = _apply_acl_change(hosts, brokers, desired)
    except RevokeError as error:  # the REST API can be closed all the same
        _, still_open = _block_on_connect_workers(hosts, workers, principal, dry, skipped)
        raise RevokeError("\n".join([str(error), *still_open])) from None
    workers, still_open = _block_on_connect_workers(hosts, workers, principal, dry, skipped)
    unconfirmed: list[str] = []
    try:
        if not dry:  # after the ACLs, so that an unwritable folder cannot delay them
            _add_to_revocation_list(cluster, principal)
            _suspend_renewals(cluster, principal)
            # Also without a change, as a rerun must not hide a broker that still lags.
            unconfirmed = _confirm_acls(hosts, broker, "the DENY ACLs", desired, skipped)
        unchecked = _check_acls_apply(hosts, principal, dry)
    except RevokeError as error:
        raise RevokeError("\n".join([str(error), *unconfirmed, *still_open])) from None
    if not (dry or unconfirmed):
        unconfirmed = _describe_unchecked_servers(cluster, unchecked, skipped)
    _refuse_incomplete_revocation(principal, unconfirmed, still_open, dry)
    connections = {} if dry else build_broker_connections(cluster)
    silent = [connection.servers[0] for name, connection in connections.items() if name in skipped]
    return replace(found, unchecked=[*unchecked], workers=workers, silent_brokers=silent)


def _refuse_incomplete_revocation(
    principal: str, unconfirmed: Sequence[str], still_open: Sequence[str], dry: bool
) -> None:
    """Raise an error with the given lines on Kafka's servers and Connect's workers, if any."""
    if unconfirmed:
        heading = (
            f"{principal} has its DENY ACLs and is on the revocation list (commit ca/ and "
            "ca-trust/), but may still have access:"
        )
        raise RevokeError("\n".join([heading, *unconfirmed, *still_open]))
    if still_open:
        heading = f"{principal} {'would be' if dry else 'is'} denied in Kafka, but not in Connect:"
        raise RevokeError("\n".join([heading, *still_open]))


def _delete_client_records(cluster: Cluster, revoked: RevocationResult) -> None:
    """Forget the revoked client, as CA rotations must not wait for it."""
    principal = revoked.principal
    try:
        records = TrustedRecords.locate(cluster.ca_folder, cluster.any_host.tls.trust_dir)
        records.delete(principal.removesuffix(OPERATOR_SUFFIX), principal.endswith(OPERATOR_SUFFIX))
    except OSError as error:
        caveat = " unless it is a super user" if revoked.unchecked else ""
        raise RevokeError(
            f"{principal} is already locked out by DENY ACLs{caveat}, but CA rotations still "
            f"wait for it, as {error.filename} could not be removed: {error.strerror}; make "
            "its directory writable, then run the same command again"
        ) from None


def lift_revocation(
    inventory: str, name: str, operator: bool, dry: bool, skip_hosts: Collection[str] = ()
) -> tuple[str, bool]:
    """Delete a principal's DENY ACLs and its entry in the revocation list.

    :param skip_hosts: as for `revoke_principal`.
    :return: the principal, and whether it was revoked.
    """
    with open_inventory_connections(inventory) as hosts:
        skipped = resolve_skipped_hosts(hosts.cluster, skip_hosts, is_lift=True)
        principal = _resolve_principal(hosts.cluster, name, operator)
        folder, denied = hosts.cluster.ca_folder, revocation_acls(f"User:{principal}")
        lifted = denied - load_cluster_revocations(hosts.cluster).declared
        if not lifted:
            raise RevokeError(
                f"the revocation cannot be lifted while access_acls denies {principal} everything: "
                "remove its may_not entries first"
            )
        anchor = locate_cluster_anchor(hosts.cluster)
        listed = principal in revocation_list.load(folder, anchor).principals
        brokers = _rank_brokers(hosts, skipped)
        broker, listing = query_any_broker_for_access(
            hosts, "no broker answered, so nothing was lifted", brokers
        )
        is_revoked = listed or denied <= listing.acls
        if is_revoked and not dry:
            # Keep it listed until the last ACL is gone, so that a rerun finishes a killed command.
            revocation_list.update(folder, anchor, add=[principal])
        on_workers = _unblock_on_connect_workers(hosts, principal, dry, skipped)
        if dry:
            return principal, is_revoked or on_workers
        # Even if it is not revoked, a broker that an earlier command skipped may still deny it.
        desired = DesiredAccess(lifted=frozenset(lifted if is_revoked else lifted - listing.acls))
        if is_revoked:
            broker = _apply_acl_change(hosts, brokers[brokers.index(broker) :], desired)
        if lines := _confirm_acls(hosts, broker, "the removal of the DENY ACLs", desired, skipped):
            consequence = (
                ", so it stays on the revocation list, and the next deploy revokes it again"
            )
            heading = f"{principal} may still be denied{consequence if is_revoked else ''}:"
            raise RevokeError("\n".join([heading, *lines]))
        if is_revoked:
            revocation_list.update(folder, anchor, remove=[principal])
    return principal, is_revoked or on_workers


def resolve_skipped_hosts(
    cluster: Cluster, named: Collection[str], is_lift: bool = False
) -> frozenset[str]:
    """Return the hosts that need not confirm, and warn of them.

    They still get the change where possible, so that a forgotten setting leaves no worker open.
    """
    skipped = frozenset(named).union(cluster.excluded_hosts_by_setting["skip_hosts"])
    if unknown := sorted(skipped - cluster.nodes.keys()):
        raise RevokeError(
            f"--skip-hosts: the inventory has no host {', '.join(unknown)}: choose from "
            f"{', '.join(cluster.nodes)}. Nothing was changed"
        )
    if cluster.brokers and skipped >= cluster.brokers.keys():
        raise RevokeError(
            "no broker would be left to confirm: take one out of --skip-hosts or skip_hosts. "
            "Nothing was changed"
        )
    if skipped:
        if is_lift:  # no deploy lifts a revocation
            advice = "run this again without skipping when all hosts are back"
        elif skipped.isdisjoint(cluster.connect_workers):
            advice = format_return_step(skipped)
        else:
            advice = (
                "a Connect worker that starts by itself may accept a revoked operator, so "
                f"{format_return_step(skipped)}"
            )
        names = ", ".join(sorted(skipped))
        print_advice(f"strongbox: skipped, and so not confirmed: {names}; {advice}", err=True)
    return skipped


def _format_skip_option(*names: str) -> str:
    return f"--skip-hosts {','.join(sorted({*names}))}"


def _rank_brokers(hosts: HostConnections, skipped: Collection[str]) -> list[str]:
    """Return the brokers in the order in which to try a change, the skipped ones last."""
    connections = build_broker_connections(hosts.cluster)
    present = {name: item for name, item in connections.items() if name not in skipped}
    return [
        *rank_brokers(hosts.query_all, present),
        *(name for name in connections if name in skipped),
    ]


def _block_on_connect_workers(
    hosts: HostConnections,
    names: Sequence[str],
    principal: str,
    dry: bool,
    skipped: Collection[str],
) -> tuple[list[str], list[str]]:
    """Deny an operator's principal access to the Connect workers' REST API.

    :return: the workers that reject it, and a message for each other that is not skipped.
    """
    block = host_call(revoke_operator, rest_access.describe_revocation_file(principal), dry)
    answers = hosts.query_all(names, block.labelled(principal).run_on)
    return [name for name, answer in answers.items() if answer is True], [
        f"{name}: {answer}: stop that worker and add {_format_skip_option(*skipped, name)}, or run "
        "this again once its host is reachable"
        if isinstance(answer, NoResponseError)
        else f"{name}: the worker is starting, or was installed by an earlier release, which "
        "accepts every operator: run `strongbox run site`, then this again"
        for name, answer in answers.items()
        if answer is not True and name not in skipped
    ]


def _unblock_on_connect_workers(
    hosts: HostConnections, principal: str, dry: bool, skipped: Collection[str]
) -> bool:
    """Restore an operator's access to all Connect workers' REST API, and return whether any had
    denied it.

    :raises RevokeError: if a worker is unreachable and not skipped.
    """
    names = hosts.cluster.connect_workers if principal.endswith(OPERATOR_SUFFIX) else ()
    file = rest_access.describe_revocation_file(principal)
    # A dry run comes first, so that a worker that is down leaves all of them unchanged.
    passes = (True,) if dry else (True, False)
    for is_dry in passes:
        lift = host_call(lift_operator_revocation, file, is_dry)
        answers = hosts.query_all(names, lift.labelled(principal).run_on)
        for name, answer in answers.items():
            if isinstance(answer, NoResponseError) and name not in skipped:
                outcome = (
                    "stays revoked" if is_dry else "is denied in Kafka, but not on all workers"
                )
                raise RevokeError(
                    f"{name}: {answer}: {principal} {outcome}; run this again once every Connect "
                    f"worker is reachable, or add {_format_skip_option(*skipped, name)}"
                )
    return any(answer is True for answer in answers.values())


def _get_oidc_domains(cluster: Cluster) -> Collection[str]:
    return cluster.kafka.all_oidc_email_domains if cluster.kafka else ()


def _resolve_principal(cluster: Cluster, name: str, operator: bool) -> str:
    """Return the Kafka principal for the client `name`, without the ``User:`` prefix."""
    # Accept NAME@operators too, as all listings show operators that way.
    operator, name = operator or name.endswith(OPERATOR_SUFFIX), name.removesuffix(OPERATOR_SUFFIX)
    principal = issued_client_certs.format_client_principal(name, operator)
    is_person = principal.lower().partition("@")[2] in _get_oidc_domains(cluster)
    return principal.lower() if is_person else principal


def _is_on_revocation_list(cluster: Cluster, principal: str) -> bool:
    """Return whether `principal` is on the revocation list.

    An unreadable list counts as empty, as it must not stop a revocation.
    """
    with suppress(RevocationListError):
        listed = revocation_list.load(cluster.ca_folder, locate_cluster_anchor(cluster))
        return principal in listed.principals
    return False


def _add_to_revocation_list(cluster: Cluster, principal: str) -> None:
    try:
        revocation_list.update(cluster.ca_folder, locate_cluster_anchor(cluster), [principal])
    except RevocationListError as error:
        raise RevokeError(f"{principal} has its DENY ACLs, but {error}") from None


def _suspend_renewals(cluster: Cluster, principal: str) -> None:
    """Record the revocation where a writer of the CA directory cannot delete it."""
    settings = cluster.any_host.tls
    records = TrustedRecords.locate(cluster.ca_folder, settings.trust_dir)
    try:
        records.suspend(records.list_bundles_of(principal, settings.client_delivery))
        ClientKeys(records.folder, records.anchor).revoke_by_name(principal)
    except TrustError as error:
        raise RevokeError(f"{principal} has its DENY ACLs, but {error}") from None


def _apply_acl_change(
    hosts: HostConnections, brokers: Sequence[str], desired: DesiredAccess
) -> str:
    """Change the ACLs through the first of *brokers* that can, and return its name.

    A broker that is cut off from the controllers or ZooKeeper answers, but never sees the change.
    """
    connections = build_broker_connections(hosts.cluster)
    try:
        return hosts.query_first_available(
            brokers[:_MAX_BROKERS_TRIED],
            lambda host: make_access_change_call(connections[host.name], desired).run_on(host),
        )[0]
    except NoResponseError as reasons:
        # The call's own advice is for a deploy, and would not finish this command.
        causes = re.sub("; run `strongbox run access`.*", "", str(reasons))
        raise RevokeError(
            "the DENY ACLs could not be changed: check that these hosts are reachable and that "
            f"the brokers and the controllers or ZooKeeper run, then run this again:\n{causes}"
        ) from None


def _confirm_acls(
    hosts: HostConnections,
    broker: str,
    change: str,
    desired: DesiredAccess,
    skipped: Collection[str],
) -> list[str]:
    """Wait until the brokers enforce the ACLs, and return a line for each that may not.

    :param broker: its host asks the brokers whose own hosts cannot be reached.
    """
    connections = build_broker_connections(hosts.cluster)
    replies = query_unconfirmed_brokers(
        hosts.query_all,
        [name for name in connections if name not in skipped],
        lambda name: make_access_confirmation_call(connections[name], desired, PROPAGATION_S),
    )
    if unreached := {
        connections[name].servers[0]: name
        for name, reply in replies.items()
        if isinstance(reply, NoResponseError)
    }:
        relayed = connections[broker].to(*unreached)
        with suppress(NoResponseError):
            found = hosts.query(
                broker, lambda host: find_unconfirmed_brokers(host, relayed, desired)
            )
            for server, name in unreached.items():
                if server in found.outdated:
                    replies[name] = BrokerReport(BrokerState.OUTDATED)
                elif server not in found.silent:
                    del replies[name]
    lagging = [name for name in replies if name not in select_current_reports(replies)]
    return describe_unconfirmed_brokers(change, replies, _format_skip_option(*skipped, *lagging))


def _describe_unchecked_servers(
    cluster: Cluster, unchecked: Mapping[str, object], skipped: Collection[str]
) -> list[str]:
    """Return a line for each host that has not reported its super users, and is not skipped."""
    servers = list_kafka_servers(cluster)
    replies = {servers[name].name: reply for name, reply in unchecked.items()}
    names = sorted(replies.keys() - skipped)
    return [
        f"{name} did not report its super users, which bypass ACLs: "
        f"{_advise_on_missing_reply(replies[name])}, then run again. If it is down, add "
        f"{_format_skip_option(*skipped, *names)}"
        for name in names
    ]


def _advise_on_missing_reply(reply: object) -> str:
    return str(reply) if isinstance(reply, RefusedHostError) else "make it reachable"


def _check_takeover_enforces_acls(
    cluster: Cluster, principal: str, servers: Collection[str], responses: Mapping[str, SuperUsers]
) -> None:
    """Raise `RevokeError` unless a takeover is known to have made every server enforce ACLs.

    `check_revocable` passes once one broker has closed its plaintext ports, so that no single host
    can prevent a revocation.
    """
    exempting = {name for name, item in responses.items() if item.exempts_all}
    current = {name for name, item in responses.items() if not item.outdated}
    unconfirmed = [
        name for name in servers if name in exempting or (cluster.joins and name not in current)
    ]
    if not unconfirmed:
        return
    if exempting:
        remedy = "finish the takeover with `strongbox run adopt`"
    elif len(responses) < len(servers):
        remedy = "make every host reachable"
    else:
        remedy = "apply the pending restart with `strongbox run site`"
    raise RevokeError(
        f"{principal} may keep its access through {', '.join(unconfirmed)}, where the "
        f"takeover is not known to have switched ACLs on: {remedy}, then run this command again"
    )


def _check_acls_apply(hosts: HostConnections, principal: str, dry: bool) -> dict[str, object]:
    """Raise an error if a running broker or controller exempts `principal` from ACLs.

    :return: the error of each server that did not respond; empty unless the principal is an
        operator, as only operators can be super users.
    :raises RevokeError: if it is a super user, or may still be one on a server that awaits a
        restart; likewise if a takeover has not made every server enforce ACLs.
    """
    probes = super_user_probes(hosts.cluster)
    answers = hosts.query_kafka_servers(
        lambda host, name: probes[name].run_on(host, _ignore_errors=True)
    )
    responses = {name: item for name, item in answers.items() if isinstance(item, SuperUsers)}
    _check_takeover_enforces_acls(hosts.cluster, principal, probes, responses)
    is_operator = principal.endswith(OPERATOR_SUFFIX)
    if super_user_on := [
        name for name, item in responses.items() if f"User:{principal}" in item.principals
    ]:
        problem = f"is still a super user on {', '.join(super_user_on)}"
    elif is_operator and (outdated := [name for name, item in responses.items() if item.outdated]):
        problem = f"may still be a super user on {', '.join(outdated)} (restart pending)"
    else:
        return {name: answers.get(name) for name in probes if is_operator and name not in responses}
    acls = "DENY ACLs would have no effect" if dry else "the DENY ACLs now in place have no effect"
    raise RevokeError(
        f"{principal} {problem}. For a super user, {acls}: run `strongbox run site`, then this "
        "command again"
    )


def check_revocable(cluster: Cluster, name: str, principal: str) -> None:
    """Raise `RevokeError` if ACLs cannot block the principal, such as a super user or a host."""
    brokers = [node.kafka for node in cluster.brokers.values() if node.kafka]
    is_super = any(f"User:{principal}" in item.super_user_principals for item in brokers)
    if is_super and principal.endswith(OPERATOR_SUFFIX):
        raise RevokeError(
            f"{principal} is a super user, so ACLs cannot block it. Replace its certificate:\n"
            f"strongbox clients renew -i INVENTORY --operator {name}\n"
            f"strongbox revoke -i INVENTORY {principal} --superseded\n"
            f"Or rotate its CA: {ROTATE} --rotate-ca cluster --rotate-cut-off {principal}"
        )
    if is_super or principal.endswith("@metrics"):
        description = "a super user" if is_super else "not a Kafka principal"
        raise RevokeError(
            f"{principal} is {description}, so ACLs cannot block it. Rotate the CA of its "
            "certificate:\n"
            f"{ROTATE} --rotate-ca cluster --rotate-cut-off {principal}"
        )
    if any(settings.plaintext_listener_ports for settings in brokers):
        raise RevokeError(
            "ACLs block nobody until the old cluster's ports are closed (kafka_joins). Rotate the "
            "CA of the principal's certificate:\n"
            f"{ROTATE} --rotate-ca {'cluster' if '@' in principal else 'clients'} "
            f"--rotate-cut-off {principal}"
        )
    if any(principal in (node.name, node.common.hostname) for node in cluster.nodes.values()):
        raise RevokeError(
            f"{name} is a host, so ACLs cannot block it. Remove or replace it, and revoke its "
            f"certificates with --host. After a compromise, also rotate the CAs:\n{ROTATE}\nFor "
            "all steps: strongbox help revocation"
        )
    if principal == name and not any(
        item.certificate or item.login or item.provider
        for settings in brokers
        for item in settings.client_listeners
    ):
        raise RevokeError(
            "applications present no certificate (kafka_client_auth is none), so a leaked key "
            "grants nothing, and denying a principal blocks nobody: to authenticate applications, "
            "set kafka_client_auth = 'required'"
        )


def list_credential_reissue_steps(revoked: RevocationResult) -> list[str]:
    """Return the steps that give the owner of a revoked principal new credentials, or disable a
    person's account.
    """
    if revoked.person:
        steps = [
            f"disable the account of {revoked.principal} at the identity provider, if not done yet"
        ]
        if revoked.declared:
            steps += [
                f"remove {revoked.principal} from access_acls",
                "strongbox run access",
            ]
        return steps
    new_principal = "NEW_NAME" + revoked.principal.removeprefix(revoked.principal.partition("@")[0])
    operator = " --operator" if "@" in new_principal else ""
    steps = []
    credentials: list[ExternalApplication | ScramUser] = [*revoked.outside]
    if revoked.user:
        credentials.append(revoked.user)
        steps.append(
            f"declare NEW_NAME in kafka_users in place of {revoked.principal}, with a new password"
        )
    if any(item.value for item in revoked.outside):
        steps.append(
            "get a new client secret from the identity provider, and declare its tokens' claim "
            f"value as NEW_NAME in kafka_listeners in place of {revoked.principal}"
        )
    if any(item.subject for item in revoked.outside):
        steps.append(
            "have a certificate with another subject signed, and declare that as NEW_NAME in "
            f"kafka_listeners in place of {revoked.principal}"
        )
    if steps:
        steps += [
            "strongbox run site",
            *(
                f"strongbox clients issue -i INVENTORY NEW_NAME --listener {listener}"
                for listener in revoked.listeners
            ),
        ]
    if not credentials or any(item.same_as_certificate for item in credentials):
        folder = " --out FOLDER" if credentials else ""
        steps.append(f"strongbox clients issue -i INVENTORY NEW_NAME{operator}{folder}")
    if revoked.declared:
        steps += [
            f"declare {new_principal} in access_acls in place of {revoked.principal}",
            "strongbox run access",
        ]
    else:
        allowed = [acl for acl in revoked.before if acl.allows]
        if entry := build_acl_entries(allowed, {}).get(revoked.principal):
            steps += [
                f"add to access_acls: {new_principal!a}: {entry!a}",
                "strongbox run access",
            ]
    return steps
