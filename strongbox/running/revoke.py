"""Revokes a principal, or lifts its revocation, through whichever broker answers first."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass

# Patches the standard library for gevent, so it comes before what opens connections.
import pyinfra_cli  # noqa: F401

from strongbox.declared.cluster import Cluster
from strongbox.roles.access import revocations
from strongbox.roles.access.commands import command, hand_over
from strongbox.roles.access.host.super_users import SuperUsers
from strongbox.roles.access.plan import Wanted, denials
from strongbox.roles.access.revocations import RevocationListError
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.frames import Acl
from strongbox.roles.common.operations import run_hidden
from strongbox.roles.connect import operators
from strongbox.roles.kafka.applications import Application
from strongbox.roles.kafka.users import User
from strongbox.roles.tls import identities
from strongbox.running.access import from_any
from strongbox.running.hosts import Hosts, Unanswered, opened
from strongbox.site.access import questions, super_user_probes
from strongbox.site.access import revocations as declared_revocations
from strongbox.site.parts import outside, users_of

ROTATE = "pyinfra INVENTORY deploys/rotate_certs.py --data rotate=ca"


class RevokeError(OperatorError):
    """Why nothing was revoked, and what to do; a line for each."""


@dataclass(frozen=True)
class Revoked:
    """``before`` are the rights that were there; ``changed`` is whether it had to be denied;
    ``user`` is what is declared of one who logs in with a password, ``outside`` of one with a
    certificate of an authority outside; ``declared`` is whether its rights are; ``listeners`` are
    those that it has a bundle for; ``person`` is whether it is one, with a company's account.
    ``unchecked`` are the servers that could not be asked whether it is a super user, and
    ``workers`` are the Connect workers that refuse it."""

    principal: str
    before: Collection[Acl]
    changed: bool
    user: User | None = None
    outside: Sequence[Application] = ()
    declared: bool = False
    listeners: Sequence[str] = ()
    person: bool = False
    unchecked: Sequence[str] = ()
    workers: Sequence[str] = ()


def revoke(inventory: str, name: str, operator: bool, dry: bool) -> Revoked:
    """Denies everything to whoever has a certificate of that name, on open connections too."""
    with opened(inventory) as hosts:
        people = _domains(hosts.cluster)
        principal = _principal(hosts.cluster, name, operator)
        operator, name = principal.endswith("@operators"), principal.removesuffix("@operators")
        person = principal.partition("@")[2] in people
        check(hosts.cluster, name, principal)
        folder = hosts.cluster.authority_folder
        user = users_of(hosts.cluster).get(principal)
        companies = {
            listener: names[principal]
            for listener, names in outside(hosts.cluster).items()
            if principal in names
        }
        if principal.lower() in people:
            raise RevokeError(
                f"{principal} is the login bundle of all users in that domain: revoke one user by "
                f"e-mail address instead, such as anna@{principal.lower()}"
            )
        declared = hosts.cluster.shared.access.rights
        known = hosts.cluster.kafka.entrances if hosts.cluster.kafka else ()
        listeners = [
            item.listener
            for item in identities.load(folder)
            if item.principal == principal and item.listener
        ] or [item.name for item in known if item.name in companies or (user and item.login)]
        broker, found = from_any(hosts, "no broker answered, so nothing was revoked")
        before = {Acl(*item) for item in found["rights"]}
        if not (
            user
            or companies
            or person
            or _is_listed(hosts.cluster, principal)
            or any(acl.principal == f"User:{principal}" for acl in before)
        ):
            identities.named(identities.load(folder), principal)
        denied = denials(f"User:{principal}")
        due = not denied <= before
        if due and not dry:
            _change(hosts, broker, Wanted(acls=frozenset(denied)))
        workers = [*hosts.cluster.workers] if operator else []
        still_open = _block_on_workers(hosts, workers, principal, dry)
        # After the ACLs: a folder that cannot be written must not delay them.
        if not dry:
            try:
                revocations.update(folder, add=[principal])
            except RevocationListError as error:
                raise RevokeError(f"{principal} has its DENY ACLs, but {error}") from None
        unchecked = _check_servers(hosts, principal, dry)
        if still_open:
            said = f"{principal} {'would be' if dry else 'is'} denied in Kafka, but not in Connect:"
            raise RevokeError("\n".join([said, *still_open]))
    if not dry:
        # No authority's replacement shall wait for it.
        try:
            identities.forget(folder, name, operator)
        except OSError as error:
            unless = " unless it is a super user" if unchecked else ""
            raise RevokeError(
                f"{principal} is already locked out by DENY ACLs{unless}, but CA rotations still "
                f"wait for it, as {error.filename} could not be removed: {error.strerror}; make "
                "its directory writable, then run the same command again"
            ) from None
    return Revoked(
        principal,
        before,
        due,
        user,
        [*companies.values()],
        principal in declared,
        listeners,
        person,
        unchecked,
        workers,
    )


def lift(inventory: str, name: str, operator: bool, dry: bool) -> tuple[str, bool]:
    """Delete a principal's DENY ACLs and its entry in the revocation list.

    :return: the principal, and whether it was revoked.
    """
    with opened(inventory) as hosts:
        principal = _principal(hosts.cluster, name, operator)
        folder, denied = hosts.cluster.authority_folder, denials(f"User:{principal}")
        lifted = denied - declared_revocations(hosts.cluster).declared
        if not lifted:
            raise RevokeError(
                f"the revocation cannot be lifted while access_acls denies {principal} everything: "
                "remove its may_not entries first"
            )
        listed = principal in revocations.load(folder).principals
        broker, found = from_any(hosts, "no broker answered, so nothing was lifted")
        due = listed or denied <= {Acl(*item) for item in found["rights"]}
        if due and not dry:
            # Listed until the last ACL is gone, so that the same command finishes a killed one.
            revocations.update(folder, add=[principal])
        on_workers = _lift_on_workers(hosts, principal, dry)
        if due and not dry:
            _change(hosts, broker, Wanted(lifted=frozenset(lifted)))
            revocations.update(folder, remove=[principal])
    return principal, due or on_workers


def _block_on_workers(hosts: Hosts, names: Sequence[str], principal: str, dry: bool) -> list[str]:
    """Have the workers refuse an operator. Return a line for each that may still accept it."""
    block = operators.revoke_command(principal, dry)
    answers = hosts.ask_all(names, lambda host: run_hidden(host, block))
    return [
        f"{name}: {answer}: stop that worker, or run this again once its host is reachable"
        if isinstance(answer, Unanswered)
        else f"{name}: the worker is starting, or was installed by an earlier release, which "
        "accepts every operator: run `pyinfra INVENTORY deploys/site.py`, then this again"
        for name, answer in answers.items()
        if isinstance(answer, Unanswered) or operators.OUTDATED in answer
    ]


def _lift_on_workers(hosts: Hosts, principal: str, dry: bool) -> bool:
    """Return whether any worker had the operator's revocation.

    :raises RevokeError: if one cannot be reached.
    """
    names = hosts.cluster.workers if principal.endswith(operators.SUFFIX) else ()
    lifts = operators.lift_command(principal, dry)
    answers = hosts.ask_all(names, lambda host: run_hidden(host, lifts))
    for name, answer in answers.items():
        if isinstance(answer, Unanswered):
            raise RevokeError(
                f"{name}: {answer}: {principal} stays revoked; run this again once every Connect "
                "worker is reachable"
            )
    return any(answers.values())


def _domains(cluster: Cluster) -> Collection[str]:
    return cluster.kafka.domains if cluster.kafka else ()


def _principal(cluster: Cluster, name: str, operator: bool) -> str:
    """Return the principal that brokers know *name* by, without ``User:``."""
    # An operator is listed so everywhere.
    operator, name = operator or name.endswith("@operators"), name.removesuffix("@operators")
    principal = identities.principal(name, operator)
    is_person = principal.lower().partition("@")[2] in _domains(cluster)
    return principal.lower() if is_person else principal


def _is_listed(cluster: Cluster, principal: str) -> bool:
    """Whether it is on the revocation list. An unreadable list must not stop a revocation."""
    with suppress(RevocationListError):
        return principal in revocations.load(cluster.authority_folder).principals
    return False


def _change(hosts: Hosts, broker: str, wanted: Wanted) -> None:
    change = command(questions(hosts.cluster)[broker], "change")
    try:
        hosts.ask(broker, lambda host: run_hidden(host, change, wanted.sent()))
    except Unanswered as reason:
        # The program's own advice is for a deploy, and would not finish this command.
        cause = str(reason).partition("; run deploys/access.py")[0]
        raise RevokeError(
            f"{broker}: the DENY ACLs could not be changed: {cause}; check that this host is "
            "reachable and the brokers are running, then run this command again"
        ) from None


def _check_servers(hosts: Hosts, principal: str, dry: bool) -> list[str]:
    """Ask the brokers and controllers whether they run with the principal as a super user.

    :return: those that did not answer, if the principal could be one: only operators can.
    :raises RevokeError: if it is one, or may be one on a server that is due for a restart.
    """
    probes = super_user_probes(hosts.cluster)
    answers = hosts.ask_all(probes, lambda host: probes[host.name].of(host, _ignore_errors=True))
    known = {name: item for name, item in answers.items() if isinstance(item, SuperUsers)}
    is_operator = principal.endswith("@operators")
    if passes := [name for name, item in known.items() if f"User:{principal}" in item.principals]:
        problem = f"is still a super user on {', '.join(passes)}"
    elif is_operator and (outdated := [name for name, item in known.items() if item.outdated]):
        problem = f"may still be a super user on {', '.join(outdated)} (restart pending)"
    else:
        return [name for name in probes if name not in known] if is_operator else []
    acls = "DENY ACLs would have no effect" if dry else "the DENY ACLs now in place have no effect"
    raise RevokeError(
        f"{principal} {problem}. For a super user, {acls}: run "
        "`pyinfra INVENTORY deploys/site.py`, then this command again"
    )


def check(cluster: Cluster, name: str, principal: str) -> None:
    """:raises RevokeError: for those whom no rule of Kafka's can stop."""
    brokers = [node.kafka for node in cluster.brokers.values() if node.kafka]
    is_super = any(f"User:{principal}" in item.super_user_principals for item in brokers)
    if is_super or principal.endswith("@metrics"):
        who = "a super user" if is_super else "not a Kafka principal"
        raise RevokeError(
            f"{principal} is {who}, so ACLs cannot block it. Rotate the CA of its "
            f"certificate:\n{ROTATE} --data rotate_ca=cluster --data rotate_cut_off={principal}"
        )
    if any(settings.plain for settings in brokers):
        raise RevokeError(
            "ACLs block nobody until the old cluster's ports are closed (kafka_joins). Rotate the "
            f"CA of the principal's certificate:\n{ROTATE} --data "
            f"rotate_ca={'cluster' if '@' in principal else 'clients'} --data "
            f"rotate_cut_off={principal}"
        )
    if any(principal in (node.name, node.common.hostname) for node in cluster.nodes.values()):
        raise RevokeError(
            f"{name} is a host, so ACLs cannot block it. Rotate the CAs of its "
            f"certificates:\n{ROTATE}\nWhen that cannot wait for clients: strongbox help "
            "revocation"
        )
    if principal == name and not any(
        item.certificate or item.login or item.provider
        for settings in brokers
        for item in settings.entrances
    ):
        raise RevokeError(
            "applications present no certificate (kafka_client_auth is none), so a leaked key "
            "grants nothing, and denying a principal blocks nobody: to authenticate applications, "
            "set kafka_client_auth = 'required'"
        )


def advice(revoked: Revoked) -> list[str]:
    """What is left to do for the owner of the name."""
    if revoked.person:
        steps = [
            f"disable the account of {revoked.principal} at the identity provider, if not done yet"
        ]
        if revoked.declared:
            steps += [
                f"remove {revoked.principal} from access_acls",
                "pyinfra INVENTORY deploys/access.py",
            ]
        return steps
    new = "NEW_NAME" + revoked.principal.removeprefix(revoked.principal.partition("@")[0])
    operator = " --operator" if "@" in new else ""
    steps = []
    ways_in: list[Application | User] = [*revoked.outside]
    if revoked.user:
        ways_in.append(revoked.user)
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
            "pyinfra INVENTORY deploys/site.py",
            *(
                f"strongbox client -i INVENTORY NEW_NAME --listener {listener}"
                for listener in revoked.listeners
            ),
        ]
    if not ways_in or any(item.same_as_certificate for item in ways_in):
        folder = " --out FOLDER" if ways_in else ""
        steps.append(f"strongbox client -i INVENTORY NEW_NAME{operator}{folder}")
    if revoked.declared:
        steps += [
            f"declare {new} in access_acls in place of {revoked.principal}",
            "pyinfra INVENTORY deploys/access.py",
        ]
    else:
        rules = hand_over(revoked.before, revoked.principal, new)
        steps += [f"sudo kafka-cli acls {shlex.join(arguments)}" for arguments in rules]
    return steps
