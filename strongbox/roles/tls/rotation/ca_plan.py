"""Plans a CA rotation during which the CA's certificates keep working. Pure.

Each CA advances independently, and all use the same three steps over all hosts:

1. *trust*: truststores gain the new generation beside the old one. Hosts whose certificates are
   already rejected get new ones at the same time.
2. *issue*: one host at a time gets certificates from the new generation, which all now trust.
3. *drop*: truststores lose the old generation, once none of its certificates is in use.

The steps move the generations through the stages of `RotationStage` (see `next_stage_change`):

| When                               | New generation | Old generation            | Next step |
|------------------------------------|----------------|---------------------------|-----------|
| The rotation begins                | ANNOUNCED      | ISSUING                   | trust     |
| All hosts trust the new one        | OFFERED        | ISSUING                   |           |
| All clients trust it too           | ISSUING        | ISSUING, but issues none  | issue     |
| No certificate of the old is used  | ISSUING        | RETIRED                   | drop      |

Whether a step is complete is read from the hosts each time. So any later run finishes one that was
killed or missed a host, and no peer is ever presented a certificate that it does not trust.
Applications and operators renew their bundles between the first two steps, and the rotation waits
for those in the list of issued certificates.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Set
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import TypeVar

from strongbox.pki.cluster_cas import RotationStage

StoreRef = tuple[str, str]
"""A host, and the path without ending of one of its stores."""

M = TypeVar("M", str, StoreRef)


EXTERNAL_GENERATION = 2**31
"""Stands for the generation of a certificate that an authority outside has signed: the replacement
of ours does not touch it."""

SIEM = "the SIEM"
"""Among the identities: the receiver that verifies the audit forwarders' certificates."""

STILL_CONNECTED = "still connected: "
"""Begins the name of an identity that stands for the connections with a superseded certificate."""

COMPANY_ROOT = "the company's root"
"""Among the identities: the clients that trust only that root, and so only CAs with a chain."""


class RotationStep(StrEnum):
    TRUST = "trust"
    ISSUE = "issue"
    DROP = "drop"


@dataclass(frozen=True)
class RotationParticipant:
    """A host's keystore, a client or the SIEM, as far as the rotation of one CA affects it.

    CA generations (the CA's successive keys and certificates) are given by number. ``issued_by`` is
    the one that issued the participant's certificate, 0 if this CA did not. ``trusts`` are those
    that it accepts. ``elsewhere`` is whether it trusts external CAs instead of this one.
    ``is_connection`` marks a client's open connections with a superseded certificate.
    """

    issued_by: int
    trusts: frozenset[int]
    elsewhere: bool = False
    is_connection: bool = False


@dataclass(frozen=True)
class CaRotationState:
    """The progress of one CA's rotation: the stage of each CA generation, and the keystores and
    clients that rely on each.
    """

    stages: Mapping[int, RotationStage]
    stores: Mapping[StoreRef, RotationParticipant]
    identities: Mapping[str, RotationParticipant]
    expired: frozenset[int] = frozenset()

    @property
    def trusted_generations(self) -> frozenset[int]:
        """The numbers of the CA generations whose certificates every truststore must hold now."""
        return frozenset(
            number
            for number, stage in self.stages.items()
            if stage is not RotationStage.RETIRED and number not in self.expired
        )

    @property
    def issuing_generation(self) -> int:
        """The number of the CA generation that issues host certificates."""
        return max(
            number for number, stage in self.stages.items() if stage is RotationStage.ISSUING
        )

    def next_stage_change(self) -> tuple[int, RotationStage] | None:
        """Return the next CA generation that is ready for a later rotation stage, with that stage;
        None if none is ready.
        """
        newest = max(self.stages)
        is_trusted = all(item.elsewhere or newest in item.trusts for item in self.stores.values())
        match self.stages.get(newest):
            case RotationStage.ANNOUNCED if is_trusted:
                return newest, RotationStage.OFFERED
            case RotationStage.OFFERED if is_trusted and not self.clients_not_trusting_new_ca():
                return newest, RotationStage.ISSUING
        for number in self._superseded_generations():
            participants = (*self.stores.values(), *self.identities.values())
            if not any(member.issued_by == number for member in participants):
                return number, RotationStage.RETIRED
        return None

    def list_possible_stage_changes(self) -> Iterator[tuple[int, RotationStage]]:
        """Yield, in order, each CA generation and the rotation stage to which it can
        advance now.
        """
        state = self
        while change := state.next_stage_change():
            yield change
            state = replace(state, stages={**state.stages, change[0]: change[1]})

    def clients_not_trusting_new_ca(self) -> list[str]:
        """Return the clients that would reject a host certificate from the newest generation."""
        newest = max(self.stages)
        return sorted(
            name for name, member in self.identities.items() if newest not in member.trusts
        )

    def find_holders_of_old_ca_certs(self, members: Mapping[M, RotationParticipant]) -> list[M]:
        """Return the IDs of the keystores or clients in *members* that still have a certificate
        from the CA being replaced.
        """
        replaced = self._superseded_generations()
        return sorted(key for key, member in members.items() if member.issued_by in replaced)

    def clients_blocking_rotation(self) -> list[str]:
        """Return the clients that must be renewed before the CA rotation can continue."""
        if self.stages.get(max(self.stages)) is RotationStage.OFFERED:
            return self.clients_not_trusting_new_ca()
        return self.find_holders_of_old_ca_certs(self.identities)

    def _superseded_generations(self) -> list[int]:
        return sorted(
            item for item, stage in self.stages.items() if stage is RotationStage.ISSUING
        )[:-1]


@dataclass(frozen=True)
class CaRotationForecast:
    """The predicted effect of a rotation run on one CA.

    For each step (trust the new CA, issue certificates, drop the old CA), ``steps`` has the
    keystores and truststores that it writes, and ``trusted`` the CA generations in truststores
    afterwards. ``issuer`` is the CA generation that issues certificates. ``waits_for`` are the
    clients that must be renewed before the rotation can continue.
    """

    steps: Mapping[RotationStep, frozenset[StoreRef]]
    trusted: Mapping[RotationStep, frozenset[int]]
    issuer: int
    waits_for: tuple[str, ...]
    #: The CA generations that advance after each step, with the stages that they reach.
    advances: Mapping[RotationStep, Mapping[int, RotationStage]] = field(default_factory=dict)


def simulate_ca_rotation(
    now: CaRotationState,
    renew: Collection[StoreRef],
    announce: bool,
    forced_truststores: Set[StoreRef] = frozenset(),
) -> CaRotationForecast:
    """Simulate a rotation run for one CA without contacting a host: trust the new CA, issue
    certificates, drop the old CA.

    :param renew: keystores that get a new certificate regardless of their current issuer.
    :param forced_truststores: truststores that the first step writes in any case, such as
        those whose external CAs change.
    """
    if announce:
        now = replace(now, stages={**now.stages, max(now.stages) + 1: RotationStage.ANNOUNCED})
    steps, trusted, advances, issuer = {}, {}, {}, 0
    for step in RotationStep:
        trusted[step] = now.trusted_generations
        if step is RotationStep.ISSUE:
            issuer = now.issuing_generation
            # A store's truststore is rewritten together with its certificate.
            changed = {
                place: replace(member, issued_by=issuer, trusts=now.trusted_generations)
                for place, member in now.stores.items()
                if place in renew or member.issued_by < issuer
            }
        else:
            changed = {
                place: replace(member, trusts=now.trusted_generations)
                for place, member in now.stores.items()
                if not member.elsewhere and member.trusts != now.trusted_generations
            }
        steps[step] = frozenset(changed)
        now = replace(now, stores={**now.stores, **changed})
        advances[step] = dict(now.list_possible_stage_changes())
        now = replace(now, stages={**now.stages, **advances[step]})
    steps[RotationStep.TRUST] |= now.stores.keys() & forced_truststores
    return CaRotationForecast(
        steps, trusted, issuer, tuple(now.clients_blocking_rotation()), advances
    )
