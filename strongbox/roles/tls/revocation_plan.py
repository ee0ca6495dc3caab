"""Combines the revoked certificates of the folder and the hosts with the declared CRLs, and finds
what each host lacks. Changes nothing.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.host_calls import HostCall, host_call
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import count_with_noun
from strongbox.roles.tls.host.revocation_file import (
    UNITS,
    CrlSummary,
    HostRevocations,
    RevocationEntry,
    extend_host_revocations,
    index_crl_lines,
    parse_revocation_entry,
)
from strongbox.roles.tls.pki import external_crls, revoked_certificates
from strongbox.roles.tls.pki.certificate_profiles import BACKDATED
from strongbox.roles.tls.pki.external_ca import read_external_client_cas


@dataclass(frozen=True)
class RevocationScope:
    """Where a cluster's revocations come from, and which hosts enforce them.

    :param hosts: those with a broker, a controller or a Connect worker.
    :param sources: the hosts whose entries are copied to the others. Workers are not among them, as
        they are no super users.
    :param crls: the ``issuers`` and ``crl`` of each listener with ``issuers``, unless its ``crl``
        is explicitly empty. Only brokers get CRLs.
    :param worker_subject: that of the certificates with which workers use Kafka, if there are any.
    """

    cluster: str
    folder: Path
    hosts: Sequence[str]
    sources: Collection[str]
    brokers: Collection[str]
    crls: Mapping[str, tuple[str, Sequence[str]]] = field(default_factory=dict)
    worker_subject: str = ""

    def allows(self, entry: RevocationEntry, now: datetime.datetime) -> bool:
        """Whether an entry spares the cluster's servers, and certificates yet to be issued."""
        server = rf"CN=[^,]+,OU=(brokers|controllers|workers),O={re.escape(self.cluster)}"
        is_needed = entry.subject == self.worker_subject or re.fullmatch(server, entry.subject)
        return not is_needed and entry.before <= (now + BACKDATED).timestamp()


@dataclass
class RevocationPlan:
    """What all hosts must enforce.

    :param unlisted: the entries that the folder lacks.
    :param crls: the usable CRLs, as `index_crl_lines` returns them.
    :param frozen: the listeners whose CRL files are refused, and whose CRLs stay as they are.
    :param problems: a line for each refused input.
    :param stale: a line for each enforced CRL that is past its next update.
    """

    scope: RevocationScope
    entries: set[RevocationEntry] = field(default_factory=set)
    unlisted: set[RevocationEntry] = field(default_factory=set)
    crls: dict[str, tuple[CrlSummary, str]] = field(default_factory=dict)
    frozen: set[str] = field(default_factory=set)
    problems: list[str] = field(default_factory=list)
    stale: list[str] = field(default_factory=list)

    def plan_host(
        self, name: str, seen: HostRevocations
    ) -> tuple[list[str], HostCall[HostRevocations]]:
        """Return how a host's list differs, and the call that corrects it."""
        missing = sorted({*map(str, self.entries)}.difference(seen.entries))
        wanted = self.crls if name in self.scope.brokers else {}
        crls = {key: line for key, (it, line) in wanted.items() if seen.crls.get(key) != it}
        differences = ["has a damaged list of revoked certificates"] if seen.is_damaged else []
        if missing:
            differences.append(f"lacks {count_with_noun(len(missing), 'certificate revocation')}")
        differences += [f"lacks the current CRL of {key.split()[0]}" for key in crls]
        call = host_call(extend_host_revocations, missing, [*crls.values()], [])
        return [*dict.fromkeys(differences)], call.within(120)

    def list_undeclared_crls(self, seen: HostRevocations) -> list[str]:
        return sorted(it for it in seen.crls.keys() - self.crls if it.split()[0] not in self.frozen)


def plan_revocations(
    scope: RevocationScope, seen: Mapping[str, HostRevocations], now: datetime.datetime
) -> RevocationPlan:
    """Return the plan. A refused input is among its problems, and does not affect the others.

    :param seen: the lists of the hosts that could be read.
    """
    plan = RevocationPlan(scope)
    try:
        for number, entry in revoked_certificates.load_revoked_certificates(scope.folder).items():
            if entry and scope.allows(entry, now):
                plan.entries.add(entry)
            elif not plan.problems:
                plan.problems.append(
                    f"{scope.folder / revoked_certificates.FILE}: line {number} is invalid, names "
                    "one of the cluster's servers, or is dated in the future: remove it"
                )
    except OperatorError as error:
        plan.problems.append(str(error))
    lines = {line for name in seen.keys() & scope.sources for line in seen[name].entries}
    on_hosts = {it for it in map(parse_revocation_entry, lines) if it and scope.allows(it, now)}
    plan.unlisted = on_hosts - plan.entries
    plan.entries |= on_hosts
    brokers = {name: it for name, it in seen.items() if name in scope.brokers}
    for listener, (_, files) in scope.crls.items():
        try:
            crls = _load_crls(scope, listener, brokers, now)
        except OperatorError as error:
            plan.frozen.add(listener)
            plan.problems.append(str(error))
            continue
        plan.crls |= crls
        if overdue := [
            it.next_update for it, _ in crls.values() if it.next_update < now.timestamp()
        ]:
            due = datetime.datetime.fromtimestamp(min(overdue), datetime.UTC)
            plan.stale.append(
                f"a CRL of {listener} is stale since {due:%Y-%m-%d %H:%M} UTC, and stays enforced: "
                f"download {', '.join(files)} again, then run pyinfra INVENTORY "
                "deploys/rotate_certs.py"
            )
    return plan


def _load_crls(
    scope: RevocationScope,
    listener: str,
    brokers: Mapping[str, HostRevocations],
    now: datetime.datetime,
) -> dict[str, tuple[CrlSummary, str]]:
    issuers, files = scope.crls[listener]
    if not files:
        if any(key.split()[0] == listener for seen in brokers.values() for key in seen.crls):
            raise external_crls.CrlError(
                f"kafka_listeners: {listener} has no 'crl', but the brokers enforce one: run `git "
                "pull`, or set 'crl' to [] to accept its revoked certificates again"
            )
        return {}
    cas = read_external_client_cas(issuers)
    crls = index_crl_lines(external_crls.convert_listener_crls(listener, files, cas, now))
    for ca in cas:
        key = external_crls.format_crl_key(listener, ca)
        for name, seen in brokers.items():
            if key in crls.keys() & seen.crls and crls[key][0].is_older_than(seen.crls[key]):
                raise external_crls.CrlError(
                    f"{', '.join(files)}: the CRL of {ca.subject.rfc4514_string()} is older than "
                    f"the one that {name} enforces: download the current CRL"
                )
    return crls


def describe_unenforced_revocations(
    seen: HostRevocations, units: Collection[str] = UNITS
) -> list[str]:
    """Return a line, with its fix, for each running service that may not enforce a host's list."""
    lines = [
        f"{unit} has not loaded the current list of revoked certificates: see its log, and "
        "restart or stop it"
        for unit in units
        if unit in seen.lagging
    ]
    if seen.entries or seen.crls:
        lines += [
            f"{unit} is starting, or runs the classes of an earlier release, which accept revoked "
            "certificates: run pyinfra INVENTORY deploys/site.py"
            for unit in units
            if unit in seen.silent
        ]
    return lines
