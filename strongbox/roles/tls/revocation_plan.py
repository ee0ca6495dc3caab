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
from strongbox.operator_io.problem import Problem
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.pki import external_crls, revoked_certificates, revoked_clients, revoked_hosts
from strongbox.pki.certificate_profiles import BACKDATED, CLOCK_SKEW
from strongbox.pki.external_ca import read_external_client_cas
from strongbox.pki.host.revocation_entry import RevocationEntry, parse_revocation_entry
from strongbox.roles.tls.host.revocation_file import (
    FILE,
    RESTORE_DEPLOYS,
    UNITS,
    CrlSummary,
    HostRevocations,
    extend_host_revocations,
    index_crl_lines,
)
from strongbox.services.restart_order import ONE_AT_A_TIME

# Keeps a host from filling the folder's list.
_MAX_MIB_WITH_HOSTS = 4


@dataclass(frozen=True)
class RevocationScope:
    """Where a cluster's revocations come from, and which hosts enforce them.

    :param anchor: the trust anchor, which has the entries of clients, hosts and connectors.
    :param hosts: those with a broker, a controller or a Connect worker.
    :param sources: the hosts whose entries are copied to the others. Workers are not among them, as
        they are no super users.
    :param crls: the ``issuers`` and ``crl`` of each listener with ``issuers``, unless its ``crl``
        is explicitly empty. Only brokers get CRLs.
    :param worker_subject: that of the certificates with which workers use Kafka, if there are any.
    :param complete_crl_urls: that setting, by listener.
    :param connector_subjects: those of the declared connectors.
    """

    cluster: str
    folder: Path
    anchor: Path
    hosts: Sequence[str]
    sources: Collection[str]
    brokers: Collection[str]
    crls: Mapping[str, tuple[str, Sequence[str]]] = field(default_factory=dict)
    worker_subject: str = ""
    complete_crl_urls: Mapping[str, Collection[str]] = field(default_factory=dict)
    connector_subjects: Collection[str] = ()

    def is_of_host(self, entry: RevocationEntry) -> bool:
        """Whether an entry names a subject of hosts' keystores, so that no host may supply it."""
        subject = entry.subject.rstrip()  # as the folder's list is read
        own = rf"CN=[^,]+,OU=({'|'.join(revoked_hosts.UNITS)}),O={re.escape(self.cluster)}"
        is_shared = subject == self.worker_subject or subject in self.connector_subjects
        return is_shared or bool(re.fullmatch(own, subject))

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
    :param frozen: the listeners whose CRL files are refused or outdated. Hosts keep their CRLs.
    :param locked_out: the keys of the CRLs of revoked CAs. Without its CRL, a CA has no access.
    :param problems: a line for each refused input.
    :param stale: a line for each enforced CRL that is past its next update, or lacks its delta,
        for hosts that have revoked a host which the trust anchor has not, and for an unfinished
        restore.
    :param ignored: a line for each CRL that no listener needs.
    :param anchored: the entries for hosts and connectors, which the clients' list must not get.
    :param removed: the subjects of the hosts and connectors that, according to a host, were removed
        and revoked, which the trust anchor does not know.
    :param unanchored: the line of ``stale`` that reports such entries.
    :param on_hosts: the entries that any host has, whether or not they are copied.
    """

    scope: RevocationScope
    now: datetime.datetime
    entries: set[RevocationEntry] = field(default_factory=set)
    unlisted: set[RevocationEntry] = field(default_factory=set)
    crls: dict[str, tuple[CrlSummary, str]] = field(default_factory=dict)
    frozen: set[str] = field(default_factory=set)
    locked_out: set[str] = field(default_factory=set)
    problems: list[str] = field(default_factory=list)
    stale: list[str] = field(default_factory=list)
    ignored: list[str] = field(default_factory=list)
    anchored: set[RevocationEntry] = field(default_factory=set)
    removed: set[str] = field(default_factory=set)
    unanchored: str = ""
    on_hosts: set[str] = field(default_factory=set)

    def plan_host(
        self, name: str, seen: HostRevocations
    ) -> tuple[list[str], HostCall[HostRevocations]]:
        """Return how a host's list differs, and the call that corrects it."""
        missing = sorted({*map(str, self.entries)}.difference(seen.entries))
        desired = self.crls if name in self.scope.brokers else {}
        present = _list_credible_crls(seen, self.now)
        crls = {
            key: line
            for key, (crl, line) in desired.items()
            if key not in present or not (crl == present[key] or crl.is_older_than(present[key]))
        }
        postdated = sorted(crls.keys() & seen.crls.keys() - present.keys())
        differences = ["has a damaged list of revoked certificates"] if seen.is_damaged else []
        if missing:
            differences.append(f"lacks {count_with_noun(len(missing), 'certificate revocation')}")
        differences += [f"lacks the current CRL of {key.split()[0]}" for key in crls]
        # A listener that is left without any CRL would accept all clients.
        checking = {key.split()[0] for key in {*seen.crls, *crls} - self.locked_out}
        revoked = sorted(
            key for key in self.locked_out & seen.crls.keys() if key.split()[0] in checking
        )
        differences += [f"accepts a revoked CA on {key.split()[0]}" for key in revoked]
        call = host_call(extend_host_revocations, missing, [*crls.values()], postdated + revoked)
        return [*dict.fromkeys(differences)], call.within(120)

    def can_rewrite(self, name: str, seen: HostRevocations) -> bool:
        """False if a damaged list may have lost a CRL that this plan cannot restore. The running
        broker still enforces it.
        """
        return not (seen.is_damaged and self.frozen and name in self.scope.brokers)

    def list_undeclared_crls(self, seen: HostRevocations) -> list[str]:
        return sorted(
            key for key in seen.crls.keys() - self.crls if key.split()[0] not in self.frozen
        )


def plan_revocations(
    scope: RevocationScope, seen: Mapping[str, HostRevocations], now: datetime.datetime
) -> RevocationPlan:
    """Return the plan. A refused input is among its problems, and does not affect the others.

    :param seen: the lists of the hosts that could be read.
    """
    plan = RevocationPlan(scope, now)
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
    _add_anchored_entries(plan)
    _add_client_entries(plan)
    for name in sorted(seen.keys() & scope.sources):
        _add_host_entries(plan, name, seen[name])
    _report_unanchored_entries(plan, seen)
    _report_unfinished_restore(plan, seen)
    plan.on_hosts = {line for listed in seen.values() for line in listed.entries}
    enforced = {
        broker: _list_credible_crls(seen[broker], now)
        for broker in sorted(seen.keys() & scope.brokers)
    }
    for listener in scope.crls:
        of_listener = {
            name: {key: crl for key, crl in crls.items() if key.split()[0] == listener}
            for name, crls in enforced.items()
        }
        try:
            _add_crls(plan, listener, of_listener)
        except OperatorError as error:
            plan.frozen.add(listener)
            plan.problems.append(str(error))
            if behind := _find_brokers_behind(of_listener):
                plan.problems.append(
                    f"{', '.join(behind)} may accept revoked certificates on {listener}, as other "
                    "brokers have a newer CRL: deploy the current CRL"
                )
    return plan


def withhold_unenforced_crls(plan: RevocationPlan, seen: Mapping[str, HostRevocations]) -> None:
    """Take out the CRLs of which most brokers have no edition, for a folder that is out of date.

    That of a CA which has left ``issuers`` would admit its clients again, through its root.
    """
    brokers = [seen[broker] for broker in seen.keys() & plan.scope.brokers]
    for key in sorted(plan.crls):
        if 2 * sum(key in broker.crls or broker.is_damaged for broker in brokers) < len(brokers):
            del plan.crls[key]
            plan.problems.append(
                f"a CRL of {key.split()[0]} is new to the brokers, and is not deployed from a "
                "folder that may be out of date: run `git pull`, or `strongbox run site`"
            )


def _add_anchored_entries(plan: RevocationPlan) -> None:
    anchor, latest = plan.scope.anchor, (plan.now + BACKDATED).timestamp()
    for name, entries in revoked_hosts.load_revoked_hosts(anchor).items():
        valid = [entry for entry in entries if entry and entry.before <= latest]
        plan.anchored.update(valid)
        if len(valid) < len(entries):
            plan.problems.append(
                f"{anchor / revoked_hosts.KIND}: the list of {name} is unreadable, or has a line "
                "that is invalid or dated in the future: check this machine's clock, or restore "
                "the file from Git"
            )
    plan.entries |= plan.anchored


def _add_client_entries(plan: RevocationPlan) -> None:
    """Add the clients' entries that the trust anchor has."""
    anchor, name = plan.scope.anchor, revoked_clients.CERTIFICATES
    try:
        parsed = {
            *map(parse_revocation_entry, revoked_clients.read_anchored_revocations(anchor, name))
        }
    except OperatorError as error:
        plan.problems.append(str(error))
        return
    valid = {entry for entry in parsed if entry and plan.scope.allows(entry, plan.now)}
    if valid != parsed:
        plan.problems.append(
            f"{revoked_certificates.locate_revoked_certificates(anchor)} has a line that is "
            "invalid, names one of the cluster's servers, or is dated in the future: remove it"
        )
    plan.entries |= valid


def _report_unanchored_entries(
    plan: RevocationPlan, observed: Mapping[str, HostRevocations]
) -> None:
    """Report hosts' entries that are not copied, unless a later revocation has replaced them."""
    cutoffs = {
        entry.subject: entry.before
        for entry in sorted(plan.anchored, key=lambda entry: entry.before)
    }
    names, subjects = [], set[str]()
    for name in sorted(observed.keys() & plan.scope.hosts):
        parsed = {*filter(None, map(parse_revocation_entry, observed[name].entries))}
        if unknown := {
            entry
            for entry in parsed - plan.entries
            if plan.scope.is_of_host(entry)
            and not 0 < entry.before <= cutoffs.get(entry.subject, 0)
        }:
            names.append(name)
            subjects |= {entry.subject for entry in unknown}
            plan.removed |= {
                entry.subject for entry in unknown if entry.kept == (revoked_hosts.NO_SERIAL,)
            }
    if names:
        removed_hosts = revoked_hosts.select_whole_hosts(plan.scope.cluster, plan.removed)
        what = f"the removed host {min(removed_hosts)}" if removed_hosts else min(subjects)
        plan.unanchored = (
            f"{what} is revoked on {abbreviate(names)}, but not in this folder, so other "
            "hosts do not get that: run `git pull`, or repeat the `strongbox revoke` command. If "
            f"nobody revoked it, find out who added it, and remove it from {FILE} there"
        )
        plan.stale.append(plan.unanchored)


def _report_unfinished_restore(plan: RevocationPlan, seen: Mapping[str, HostRevocations]) -> None:
    names = sorted(name for name, listed in seen.items() if listed.restore_awaits)
    awaited = {deploy for name in names for deploy in seen[name].restore_awaits}
    commands = [f"`strongbox run {deploy}`" for deploy in RESTORE_DEPLOYS if deploy in awaited]
    if commands:
        plan.stale.append(
            f"the restore of {abbreviate(names)} is unfinished, so applications are denied: run "
            f"{', then '.join(commands)}"
        )


def _add_host_entries(plan: RevocationPlan, name: str, observed: HostRevocations) -> None:
    parsed = {*filter(None, map(parse_revocation_entry, observed.entries))}
    new = {entry for entry in parsed - plan.entries if plan.scope.allows(entry, plan.now)}
    new = {entry for entry in new if not plan.scope.is_of_host(entry)}
    if (
        new
        and sum(len(str(entry).encode()) for entry in plan.entries | new)
        > _MAX_MIB_WITH_HOSTS << 20
    ):
        plan.problems.append(
            f"{name} has {len(new):,} revocations that this folder lacks, and the list would pass "
            f"{_MAX_MIB_WITH_HOSTS} MiB: run `git pull`, or find out who added them, and remove "
            f"them from {FILE} there"
        )
        return
    plan.unlisted |= new
    plan.entries |= new


def _list_credible_crls(observed: HostRevocations, now: datetime.datetime) -> dict[str, CrlSummary]:
    """Leave out a host's CRLs that are dated in the future, and would outrank every real one."""
    latest = (now + CLOCK_SKEW).timestamp()
    return {key: crl for key, crl in observed.crls.items() if crl.this_update <= latest}


def _add_crls(
    plan: RevocationPlan, listener: str, enforced: Mapping[str, Mapping[str, CrlSummary]]
) -> None:
    """Add a listener's verified CRLs. One that a broker has outdated still goes to the others.

    :param enforced: the listener's CRLs on each broker.
    """
    issuers, files = plan.scope.crls[listener]
    if not files:
        if any(enforced.values()):
            raise external_crls.CrlError(
                f"kafka_listeners: {listener} has no 'crl', but the brokers enforce one: run `git "
                "pull`, or set 'crl' to [] to accept its revoked certificates again"
            )
        return
    cas = read_external_client_cas(issuers)
    complete_urls = plan.scope.complete_crl_urls.get(listener, ())
    verified = external_crls.verify_listener_crls(listener, files, cas, plan.now, complete_urls)
    crls = index_crl_lines(verified.lines)
    plan.crls |= crls
    plan.stale += verified.lacking_deltas
    plan.ignored += verified.ignored
    plan.problems += verified.revocations
    plan.locked_out |= verified.locked_out
    for ca in cas:
        key = external_crls.format_crl_key(listener, ca)
        for name, present in enforced.items():
            if key in crls.keys() & present and crls[key][0].is_older_than(present[key]):
                # The newer CRL may have revoked a CA, which its own CRL would admit again.
                for unenforced in crls.keys() - set[str]().union(*enforced.values()):
                    del plan.crls[unenforced]
                raise external_crls.CrlError(
                    f"{', '.join(files)}: the CRL of {ca.subject.rfc4514_string()} is older than "
                    f"the one that {name} enforces: download the current CRL, and its delta if the "
                    "CA publishes one"
                )
    due = datetime.datetime.fromtimestamp(
        min(crl.next_update for crl, _ in crls.values()), datetime.UTC
    )
    if due < plan.now:
        plan.stale.append(
            f"a CRL of {listener} is stale since {due:%Y-%m-%d %H:%M} UTC, and stays enforced: "
            f"download {', '.join(files)} again, then run `strongbox run rotate-certs`"
        )


def _find_brokers_behind(enforced: Mapping[str, Mapping[str, CrlSummary]]) -> list[str]:
    every = {item for crls in enforced.values() for item in crls.items()}
    return [
        name
        for name, own in enforced.items()
        if any(key not in own or own[key].is_older_than(other) for key, other in every)
    ]


def describe_unenforced_revocations(
    seen: HostRevocations, units: Collection[str] = UNITS
) -> list[str]:
    """Return a line, with its fix, for each running service that may not enforce a host's list."""
    lines: list[str] = []
    for unit in units:
        if unit in seen.lagging:
            summary = f"{unit} has not loaded the current list of revoked certificates"
            advice = f"see its log, and restart it if this remains, {ONE_AT_A_TIME}"
            lines.append(Problem(f"{summary}: {advice}", summary=summary))
    if seen.entries or seen.crls:
        lines += [
            Problem(
                f"{unit} is starting, or runs the classes of an earlier release, which accept "
                "revoked certificates: run `strongbox run site`",
                names_its_fix=True,
            )
            for unit in units
            if unit in seen.silent
        ]
    return lines
