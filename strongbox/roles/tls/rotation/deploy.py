"""The steps of a rotation, each called by every host; `deploys/rotate_certs.py` puts them in order.

What a run will do is foreseen while it is planned, without a host being changed; each step then
decides anew from what the hosts have. Authorities are made on the operator's machine, and advance
there.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from functools import partial

from pyinfra import host, logger

from strongbox.roles.common.operations import barrier, once
from strongbox.roles.tls import anchors, manifest
from strongbox.roles.tls.authority import Authorities, Stage
from strongbox.roles.tls.deploy import open_keys, refuse_answers, refuse_strangers
from strongbox.roles.tls.facts import look, served
from strongbox.roles.tls.leaf import AuthorityName
from strongbox.roles.tls.operations import key_and_trust_stores, loose
from strongbox.roles.tls.plan import Decision
from strongbox.roles.tls.reading import CertificateError, Reading, decided, now, reading
from strongbox.roles.tls.requests import all_are_signed
from strongbox.roles.tls.rotation import operations, table
from strongbox.roles.tls.rotation.members import Fleet, forwards_to_siem, load, successions
from strongbox.roles.tls.rotation.operations import on_this_machine
from strongbox.roles.tls.rotation.plan import Place, Step, foresee
from strongbox.roles.tls.rotation.settings import Rotate
from strongbox.roles.tls.signing import sign_ca_directory, sign_retirements


@dataclass(frozen=True)
class Outlook:
    """``changes`` and ``writes`` are the hosts on which a step changes anything, and those where it
    writes stores that the service uses."""

    announces: frozenset[AuthorityName]
    changes: Mapping[Step, Set[str]]
    writes: Mapping[Step, Set[str]]

    def changed_by(self, step: Step) -> Callable[[str], bool]:
        """Tells of each host whether that step writes stores there that its service uses."""
        return self.writes[step].__contains__


def outlook(fleet: Fleet) -> Outlook:
    """Reads all hosts, and shows once what will be done and what stands in its way."""
    # Each host reads its own at the same time as the others; then one puts them together.
    reading(fleet.hosts[host.name])
    foreseen = once("rotation", lambda: _outlook(fleet))
    if fleet.former(host.name):
        raise CertificateError(
            f"{host.name}: Kafka was started by an older strongbox release or with other "
            "settings, and would need a restart for new certificates: run deploys/site.py first, "
            "which does a rolling restart. Nothing was changed on any host"
        )
    return foreseen


def _outlook(fleet: Fleet) -> Outlook:
    authorities, issued = load(fleet)
    seen = {name: reading(item).seen.stores for name, item in fleet.hosts.items()}
    for name, item in fleet.hosts.items():
        refuse_strangers(item, seen[name])
        if not any(it.keystore for base, it in seen[name].items() if base not in item.pem):
            missing = f"no {item.settings.store_type} stores"
        elif missing := ", ".join(base for base in item.pem if not seen[name][base].keystore):
            missing = f"no {missing} yet"
        if missing:
            raise CertificateError(
                f"{name}: has {missing}: run deploys/site.py first, which creates the keystores. "
                "Nothing was changed on any host"
            )
    _refuse_cut_off(fleet)
    decisions: dict[Place, Decision] = {}
    for name, item in fleet.hosts.items():
        found = decided(item, reading(item).seen, fleet.renew_before()).decisions
        refuse_answers(item, found)
        decisions |= {(name, base): decision for base, decision in found.items()}
    renew = {place for place, decision in decisions.items() if decision.issue}
    teach = {
        place
        for place, decision in decisions.items()
        if decision.shut_out or (decision.trust_differs and decision.wanted.trusts_outside)
    }
    announces = frozenset(_to_replace(fleet, authorities))
    confirmed = fleet.settings.siem_trusts
    _refuse_unknown_generation(confirmed, authorities)
    present = successions(authorities, fleet.hosts, seen, issued, now(), confirmed)
    forecasts = {
        name: foresee(item, renew, name in announces, teach) for name, item in present.items()
    }
    table.show(decisions, authorities, announces, forecasts, fleet.settings.left_alone)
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
    # Files that have another owner or mode, and requests to an authority outside.
    changes[Step.TRUST] |= {
        name for name, item in fleet.hosts.items() if loose(reading(item).seen, item.owner)
    }
    changes[Step.ISSUE] |= {name for (name, _), it in decisions.items() if it.request}
    return Outlook(announces, changes, writes)


def _lost(fleet: Fleet, authorities: Authorities) -> set[str]:
    """Return the IDs of the generations whose keys this run, or an earlier one, declared lost."""
    known = [item.id for item in authorities.all() if item.name in fleet.settings.authority]
    if unknown := [item for item in fleet.settings.lost_keys if item not in known]:
        raise CertificateError(
            f"rotate_lost_keys: {unknown[0]} is not among the CAs that this run rotates: choose "
            f"from {', '.join(known)}. Nothing was changed on any host"
        )
    manifests = [manifest.read(authorities, name, now()) for name in authorities.generations]
    return {*fleet.settings.lost_keys, *(item.id for found in manifests for item in found.lost)}


def _issuable(fleet: Fleet, found: Reading) -> Reading:
    """Postpone the certificates that a lost key would have to sign until its successor issues."""
    authorities = load(fleet)[0]
    lost = _lost(fleet, authorities)

    def postponed(item: Decision) -> Decision:
        issuer = authorities.newest(item.wanted.spec.authority, Stage.ISSUING)
        return (
            replace(item, issue=False) if issuer.id in lost and not item.wanted.external else item
        )

    return replace(found, decisions={base: postponed(it) for base, it in found.decisions.items()})


def _refuse_unknown_generation(confirmed: str, authorities: Authorities) -> None:
    """:raises CertificateError: if the SIEM is said to trust a CA that does not exist yet."""
    known = [f"cluster-g{it.generation}" for it in authorities.generations[AuthorityName.CLUSTER]]
    if confirmed and confirmed not in known:
        raise CertificateError(
            f"rotate_siem_trusts: the CA {confirmed} does not exist; the newest is {known[-1]}: "
            "run without this setting to see which CA file the SIEM must trust. "
            "Nothing was changed on any host"
        )


def _refuse_cut_off(fleet: Fleet) -> None:
    """:raises CertificateError: when a host that is left out serves: nobody would trust it then."""
    for name, item in fleet.absent.items():
        if any(port.leaf for port in served(item, asker=host.name).values()):
            raise CertificateError(
                f"{name}: is skipped (rotate_without), but its service is running and might be "
                "cut off when the other hosts change CAs: stop the service, or make the host "
                "reachable over SSH. Nothing was changed on any host"
            )


def _to_replace(fleet: Fleet, authorities: Authorities) -> Sequence[AuthorityName]:
    """Authorities that get a new generation now; not those that are being replaced already."""
    if fleet.settings.rotate is not Rotate.CA:
        return []
    names = [name for name in fleet.settings.authority if name in authorities.generations]
    if not names:
        raise CertificateError(
            f"{fleet.settings.as_written('rotate_ca')}: {fleet.first.cluster} has no CA named "
            f"{' or '.join(fleet.settings.authority)}: choose from "
            f"{', '.join(authorities.generations)}"
        )
    fresh = now() - fleet.settings.fresh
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
            why = "this run continues the rotation to it; run again afterwards"
        elif authorities.replaced_since(name, fresh):
            why = "it is more recent than rotate_again_after_minutes; set that to 0"
        else:
            due.append(name)
            continue
        logger.warning(
            f"no new {name} CA is created, and g{newest.generation} stays: {why} to replace it"
        )
    return due


def announce(fleet: Fleet, foreseen: Outlook) -> None:
    """Makes the new generations, which nobody trusts yet."""
    names = sorted(foreseen.announces)
    sign_ca_directory(fleet.hosts[host.name])
    once_for_all(fleet, "TLS: create new CAs", announce_authorities, names)
    barrier(name="wait for all hosts: CAs are created", label="CAs are created")


def write_trust(fleet: Fleet, foreseen: Outlook, step: Step) -> None:
    """Truststores get whom they lack, and lose whom nobody needs."""
    _write(fleet, foreseen, step, f"truststores ({step})")
    barrier(
        name=f"wait for all hosts: truststores are written ({step})", label=f"truststores ({step})"
    )


def issue(fleet: Fleet, foreseen: Outlook) -> None:
    """This host gets the certificates that it needs anew."""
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
    """Called when all hosts use what is on their disks: authorities reach their next stage."""
    once_for_all(fleet, f"TLS: advance the CA rotation ({after})", advance_authorities)
    barrier(name=f"wait for all hosts: {after} is complete", label=f"{after} is complete")


def finish(fleet: Fleet) -> None:
    """Refuses to call an authority replaced while somebody outside still relies on the old one, and
    certificates renewed that a signer has not signed."""
    all_are_signed(name="TLS: every certificate was signed", certificates=fleet.hosts[host.name])
    # Decided while the run is planned: by its end, a CA may have been replaced completely.
    replaces = bool(fleet.absent) and _replaces_ca(fleet)
    once_for_all(fleet, "TLS: check that nothing needs an old CA", nobody_waits, replaces)


def _replaces_ca(fleet: Fleet) -> bool:
    authorities, _ = load(fleet)
    is_under_way = any(map(authorities.replacing, authorities.generations))
    return is_under_way or fleet.settings.rotate is Rotate.CA


def once_for_all(fleet: Fleet, name: str, work: Callable[..., None], *more: object) -> None:
    """`on_this_machine` in the turn of one host; ``work`` is told of the fleet first."""
    if host.name == min(fleet.hosts):
        on_this_machine(name=name, work=partial(work, fleet, *more))


def announce_authorities(fleet: Fleet, names: Sequence[AuthorityName]) -> None:
    lost, authorities = fleet.settings.lost_keys, load(fleet)[0]
    trusted = [
        certificate
        for item in (fleet.hosts.values() if lost else ())
        for _, own in anchors.manifests(item, reading(item).seen.stores, authorities, now())
        for certificate in own
    ]
    operations.announce_authorities(
        names, partial(load, fleet), fleet.first.settings, lost, trusted
    )


def replace_expired(fleet: Fleet) -> None:
    expired = load(fleet)[0].expired(AuthorityName.CLUSTER, now())
    operations.replace_expired(partial(load, fleet), fleet.first.settings)
    if expired and forwards_to_siem(fleet.hosts):
        path = load(fleet)[0].generations[AuthorityName.CLUSTER][-1].path
        logger.warning(f"the SIEM (audit_siem) rejects all hosts until it trusts {path}")
    sign_retirements(fleet.first)


def advance_authorities(fleet: Fleet) -> None:
    operations.advance_authorities(
        fleet.hosts, partial(load, fleet), fleet.service, fleet.settings.siem_trusts
    )
    sign_retirements(fleet.first)


def nobody_waits(fleet: Fleet, replaces: bool = False) -> None:
    operations.nobody_waits(
        fleet.hosts, partial(load, fleet), fleet.absent, fleet.settings.siem_trusts, replaces
    )
