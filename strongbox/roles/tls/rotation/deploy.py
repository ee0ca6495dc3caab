"""The steps of a certificate or CA rotation. Every host calls each, in the order of
`deploys/rotate_certs.py`.

While the run is planned, its changes are forecast without changing a host. Each step then decides
again from the hosts' current state. CA generations are created and advanced on the operator's
machine.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from functools import partial

from pyinfra import host, logger

from strongbox.engine.operations import barrier, once
from strongbox.roles.tls import trust_anchors
from strongbox.roles.tls.csr import all_are_signed
from strongbox.roles.tls.deploy import open_keys, refuse_answers, refuse_strangers
from strongbox.roles.tls.facts import look, served
from strongbox.roles.tls.manifest_signing import sign_ca_directory, sign_retirements
from strongbox.roles.tls.operations import key_and_trust_stores, loose
from strongbox.roles.tls.pki import manifest
from strongbox.roles.tls.pki.authority import Authorities, Stage
from strongbox.roles.tls.pki.profiles import AuthorityName
from strongbox.roles.tls.plan import Decision
from strongbox.roles.tls.rotation import operations, plan_table
from strongbox.roles.tls.rotation.operations import on_this_machine
from strongbox.roles.tls.rotation.participants import Fleet, forwards_to_siem, load, successions
from strongbox.roles.tls.rotation.plan import Place, Step, foresee
from strongbox.roles.tls.rotation.settings import Rotate
from strongbox.roles.tls.store_state import CertificateError, Reading, decided, now, reading


@dataclass(frozen=True)
class Outlook:
    """The forecast changes of a rotation run.

    ``announces`` are the CAs that get a new generation. For each step, ``changes`` has the hosts on
    which it changes anything, and ``writes`` those on which it writes stores that the service uses.
    """

    announces: frozenset[AuthorityName]
    changes: Mapping[Step, Set[str]]
    writes: Mapping[Step, Set[str]]

    def changed_by(self, step: Step) -> Callable[[str], bool]:
        """Return a predicate on host names: whether *step* writes stores that the host's service
        uses.
        """
        return self.writes[step].__contains__


def outlook(fleet: Fleet) -> Outlook:
    """Read all hosts' stores and return the rotation's plan, printing its changes and obstacles
    once per run.
    """
    # All hosts read their own stores in parallel; then one of them combines the results.
    reading(fleet.hosts[host.name])
    plan = once("rotation", lambda: _outlook(fleet))
    if fleet.former(host.name):
        raise CertificateError(
            f"{host.name}: Kafka was started by an older strongbox release or with other "
            "settings, and would need a restart for new certificates: run deploys/site.py first, "
            "which does a rolling restart. Nothing was changed on any host"
        )
    return plan


def _outlook(fleet: Fleet) -> Outlook:
    """Check the rotation's preconditions, forecast and print its steps, and open the CA keys that
    it needs.
    """
    authorities, issued = load(fleet)
    observed = {name: reading(item).seen.stores for name, item in fleet.hosts.items()}
    for name, item in fleet.hosts.items():
        refuse_strangers(item, observed[name])
        if not any(it.keystore for base, it in observed[name].items() if base not in item.pem):
            missing = f"no {item.settings.store_type} stores"
        elif missing := ", ".join(base for base in item.pem if not observed[name][base].keystore):
            missing = f"no {missing} yet"
        if missing:
            raise CertificateError(
                f"{name}: has {missing}: run deploys/site.py first, which creates the keystores. "
                "Nothing was changed on any host"
            )
    _refuse_cut_off(fleet)
    decisions: dict[Place, Decision] = {}
    for name, item in fleet.hosts.items():
        host_decisions = decided(item, reading(item).seen, fleet.renew_before()).decisions
        refuse_answers(item, host_decisions)
        decisions |= {(name, base): decision for base, decision in host_decisions.items()}
    renew = {place for place, decision in decisions.items() if decision.issue}
    trust_updates = {
        place
        for place, decision in decisions.items()
        if decision.shut_out or (decision.trust_differs and decision.wanted.trusts_outside)
    }
    announces = frozenset(_to_replace(fleet, authorities))
    confirmed = fleet.settings.siem_trusts
    _refuse_unknown_generation(confirmed, authorities)
    ca_states = successions(authorities, fleet.hosts, observed, issued, now(), confirmed)
    forecasts = {
        name: foresee(item, renew, name in announces, trust_updates)
        for name, item in ca_states.items()
    }
    plan_table.show(decisions, authorities, announces, forecasts, fleet.settings.left_alone)
    issuing = {
        name
        for name, item in forecasts.items()
        if item.steps[Step.ISSUE] and not fleet.first.settings.signed_outside(name)
    }
    lost = _lost(fleet, authorities)
    open_keys(fleet.first, announces | issuing, lost=lost)
    changes, writes = {}, {}
    for step in Step:
        places = {place for item in forecasts.values() for place in item.steps[step]}
        changes[step] = {name for name, _ in places}
        writes[step] = {name for name, base in places if base not in fleet.hosts[name].pem}
    # Also count files with a wrong owner or mode, and CSRs for an external CA.
    changes[Step.TRUST] |= {
        name for name, item in fleet.hosts.items() if loose(reading(item).seen, item.owner)
    }
    changes[Step.ISSUE] |= {name for (name, _), it in decisions.items() if it.request}
    return Outlook(announces, changes, writes)


def _lost(fleet: Fleet, authorities: Authorities) -> set[str]:
    """Return the IDs of the generations whose keys this run, or an earlier one, declared lost."""
    known_ids = [item.id for item in authorities.all() if item.name in fleet.settings.authority]
    if unknown := [item for item in fleet.settings.lost_keys if item not in known_ids]:
        raise CertificateError(
            f"rotate_lost_keys: {unknown[0]} is not among the CAs that this run rotates: choose "
            f"from {', '.join(known_ids)}. Nothing was changed on any host"
        )
    manifests = [manifest.read(authorities, name, now()) for name in authorities.generations]
    return {
        *fleet.settings.lost_keys,
        *(item.id for ca_manifest in manifests for item in ca_manifest.lost),
    }


def _issuable(fleet: Fleet, found: Reading) -> Reading:
    """Return the plan without the certificates that a lost CA key would have to sign; its successor
    issues them later.
    """
    authorities = load(fleet)[0]
    lost = _lost(fleet, authorities)

    def postpone_if_lost(item: Decision) -> Decision:
        issuer = authorities.newest(item.wanted.spec.authority, Stage.ISSUING)
        return (
            replace(item, issue=False) if issuer.id in lost and not item.wanted.external else item
        )

    return replace(
        found,
        decisions={base: postpone_if_lost(decision) for base, decision in found.decisions.items()},
    )


def _refuse_unknown_generation(confirmed: str, authorities: Authorities) -> None:
    """Raise CertificateError if ``rotate_siem_trusts`` names a CA generation that does
    not exist.
    """
    ids = [f"cluster-g{ca.generation}" for ca in authorities.generations[AuthorityName.CLUSTER]]
    if confirmed and confirmed not in ids:
        raise CertificateError(
            f"rotate_siem_trusts: the CA {confirmed} does not exist; the newest is {ids[-1]}: "
            "run without this setting to see which CA file the SIEM must trust. "
            "Nothing was changed on any host"
        )


def _refuse_cut_off(fleet: Fleet) -> None:
    """Raise CertificateError if a skipped host's service is running: the other hosts might stop
    trusting it.
    """
    for name, item in fleet.absent.items():
        if any(port.leaf for port in served(item, asker=host.name).values()):
            raise CertificateError(
                f"{name}: is skipped (rotate_without), but its service is running and might be "
                "cut off when the other hosts change CAs: stop the service, or make the host "
                "reachable over SSH. Nothing was changed on any host"
            )


def _to_replace(fleet: Fleet, authorities: Authorities) -> Sequence[AuthorityName]:
    """Return the CAs that get a new generation in this run.

    A CA whose rotation is in progress or recent is left out with a warning, unless its key is lost.
    """
    if fleet.settings.rotate is not Rotate.CA:
        return []
    names = [name for name in fleet.settings.authority if name in authorities.generations]
    if not names:
        raise CertificateError(
            f"{fleet.settings.as_written('rotate_ca')}: {fleet.first.cluster} has no CA named "
            f"{' or '.join(fleet.settings.authority)}: choose from "
            f"{', '.join(authorities.generations)}"
        )
    recent_since = now() - fleet.settings.fresh
    due = []
    for name in names:
        successor, newest = authorities.successor(name), authorities.generations[name][-1]
        if successor and successor.certificate not in authorities.trusted(name, now()):
            raise CertificateError(
                f"{successor.path}, the new CA of an unfinished rotation, has expired: remove it "
                f"and {successor.key_path.name}, then run again to create another. Nothing was "
                "changed on any host"
            )
        issuing = authorities.newest(name, Stage.ISSUING)
        if {issuing.id, newest.id} & {*fleet.settings.lost_keys}:
            due.append(name)
            continue
        if authorities.replacing(name):
            reason = "this run continues the rotation to it; run again afterwards"
        elif authorities.replaced_since(name, recent_since):
            reason = "it is more recent than rotate_again_after_minutes; set that to 0"
        else:
            due.append(name)
            continue
        logger.warning(
            f"no new {name} CA is created, and g{newest.generation} stays: {reason} to replace it"
        )
    return due


def announce(fleet: Fleet, foreseen: Outlook) -> None:
    """Create the planned new CA generations, which nothing trusts yet, and wait for all hosts."""
    names = sorted(foreseen.announces)
    sign_ca_directory(fleet.hosts[host.name])
    once_for_all(fleet, "TLS: create new CAs", announce_authorities, names)
    barrier(name="wait for all hosts: CAs are created", label="CAs are created")


def write_trust(fleet: Fleet, foreseen: Outlook, step: Step) -> None:
    """Add new CAs to this host's truststores and drop retired ones, then wait for all hosts."""
    _write(fleet, foreseen, step, f"truststores ({step})")
    barrier(
        name=f"wait for all hosts: truststores are written ({step})", label=f"truststores ({step})"
    )


def issue(fleet: Fleet, foreseen: Outlook) -> None:
    """Write new keys and certificates to this host's keystores that need them."""
    _write(fleet, foreseen, Step.ISSUE, f"keys and certificates of {host.name}")


def _write(fleet: Fleet, foreseen: Outlook, step: Step, what: str) -> None:
    certificates = fleet.hosts[host.name]
    key_and_trust_stores(
        name=f"TLS: {what}",
        certificates=certificates,
        read=lambda: _issuable(
            fleet, decided(certificates, look(certificates), fleet.renew_before())
        ),
        only_trust=step is not Step.ISSUE,
        foreseen=host.name in foreseen.changes[step],
        goes_on=True,
    )


def advance(fleet: Fleet, after: Step) -> None:
    """Move each CA that is ready to its next rotation stage. Call once all hosts have loaded their
    stores.
    """
    once_for_all(fleet, f"TLS: advance the CA rotation ({after})", advance_authorities)
    barrier(name=f"wait for all hosts: {after} is complete", label=f"{after} is complete")


def finish(fleet: Fleet) -> None:
    """Fail the run if the external signer left a CSR unsigned, or a client, host or the SIEM still
    needs an old CA.
    """
    all_are_signed(name="TLS: every certificate was signed", certificates=fleet.hosts[host.name])
    # Decided while the run is planned: by its end, a CA may have been replaced completely.
    replaces = bool(fleet.absent) and _replaces_ca(fleet)
    once_for_all(fleet, "TLS: check that nothing needs an old CA", nobody_waits, replaces)


def _replaces_ca(fleet: Fleet) -> bool:
    authorities, _ = load(fleet)
    is_under_way = any(map(authorities.replacing, authorities.generations))
    return is_under_way or fleet.settings.rotate is Rotate.CA


def once_for_all(fleet: Fleet, name: str, work: Callable[..., None], *more: object) -> None:
    """Add an operation for only one host that calls ``work(fleet, *more)`` on the operator's
    machine.
    """
    if host.name == min(fleet.hosts):
        on_this_machine(name=name, work=partial(work, fleet, *more))


def announce_authorities(fleet: Fleet, names: Sequence[AuthorityName]) -> None:
    """Create the next generation of the named CAs. If a key is lost, the hosts' trust anchors
    authenticate the directory.
    """
    lost, authorities = fleet.settings.lost_keys, load(fleet)[0]
    trusted = [
        certificate
        for host_certificates in (fleet.hosts.values() if lost else ())
        for _, host_anchors in trust_anchors.manifests(
            host_certificates, reading(host_certificates).seen.stores, authorities, now()
        )
        for certificate in host_anchors
    ]
    operations.announce_authorities(
        names, partial(load, fleet), fleet.first.settings, lost, trusted
    )


def replace_expired(fleet: Fleet) -> None:
    """Replace every expired CA, and warn if the SIEM must be given the new ``cluster`` CA."""
    expired = load(fleet)[0].expired(AuthorityName.CLUSTER, now())
    operations.replace_expired(partial(load, fleet), fleet.first.settings)
    if expired and forwards_to_siem(fleet.hosts):
        path = load(fleet)[0].generations[AuthorityName.CLUSTER][-1].path
        logger.warning(f"the SIEM (audit_siem) rejects all hosts until it trusts {path}")
    sign_retirements(fleet.first)


def advance_authorities(fleet: Fleet) -> None:
    """Advance the CAs that are ready, and remove the retired generations from the manifests'
    trusted entries.
    """
    operations.advance_authorities(
        fleet.hosts, partial(load, fleet), fleet.service, fleet.settings.siem_trusts
    )
    sign_retirements(fleet.first)


def nobody_waits(fleet: Fleet, replaces: bool = False) -> None:
    """Fail if a host, a client or the SIEM still relies on a CA that is being replaced."""
    operations.nobody_waits(
        fleet.hosts, partial(load, fleet), fleet.absent, fleet.settings.siem_trusts, replaces
    )
