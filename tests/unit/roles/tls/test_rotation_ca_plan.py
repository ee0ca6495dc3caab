"""CA rotation leaves no host or client untrusted, wherever a run is killed."""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field, replace
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import RotationStage
from strongbox.roles.tls.rotation.ca_plan import (
    CaRotationState,
    RotationParticipant,
    RotationStep,
    StoreRef,
    simulate_ca_rotation,
)
from strongbox.roles.tls.rotation.deploy import _forecast_each_ca
from strongbox.roles.tls.rotation.settings import RotateSettings
from strongbox.services.host.service_state import ServiceState
from strongbox.services.systemd_commands import STORES
from tests.support.execution.thorough import examples

FIRST = RotationParticipant(1, frozenset({1}))
PLACES = [(host, "internal") for host in ("kafka1", "kafka2", "kafka3")]


class Killed(Exception):
    pass


class Stopped(Exception):
    """The run stopped and named an unresponsive host."""


@dataclass
class World:
    """A model of a CA, the stores on disk and in memory, and the client certificates.

    The steps are those of `deploys/rotate_certs.py`; `ticks` counts the points of interruption.
    ``behind`` lists hosts that were down so long that others need not accept them. ``frozen``
    processes run but do not respond; ``weather`` says after how many ticks one freezes or resumes.
    ``spares``: the cluster tolerates the loss of one of them.
    """

    stages: dict[int, RotationStage]
    disk: dict[StoreRef, RotationParticipant]
    memory: dict[StoreRef, RotationParticipant]
    identities: dict[str, RotationParticipant]
    ticks: int = 10**6
    behind: Collection[StoreRef] = ()
    frozen: set[StoreRef] = field(default_factory=set)
    weather: dict[int, StoreRef] = field(default_factory=dict)
    spares: bool = True

    def succession(self):
        return CaRotationState(self.stages, self.disk, self.identities)

    def tick(self):
        self.everybody_is_trusted()
        self.weather = {after - 1: place for after, place in self.weather.items()}
        if 0 in self.weather:
            self.freeze_or_go_on(self.weather.pop(0))
        self.ticks -= 1
        if self.ticks < 0:
            raise Killed

    def freeze_or_go_on(self, place):
        self.frozen ^= {place}
        self.everybody_is_trusted()

    def everybody_is_trusted(self):
        """Check every pair of peers; a process may restart at any time and load what is on disk."""
        states = [
            (place, member)
            for place in self.disk
            if place not in self.behind
            for member in (
                self.disk[place],
                *(() if place in self.frozen else (self.memory[place],)),
            )
        ]
        for one, member in states:
            for other, peer in states:
                if one != other:
                    assert member.issued_by in peer.trusts, f"{other} refuses {one}"
            for name, identity in self.identities.items():
                assert identity.issued_by in member.trusts, f"{one} refuses {name}"
                assert member.issued_by in identity.trusts, f"{name} refuses {one}"

    def run(self, announce=False, renew=()):
        """Run a rotation, and return the stores that each step changed."""
        newest = max(self.stages)
        if announce and self.stages[newest] is RotationStage.ISSUING and not self.replaced():
            self.stages[newest + 1] = RotationStage.ANNOUNCED
            self.tick()
        changed = {RotationStep.TRUST: self.write_trust()}
        self.advance()
        changed[RotationStep.ISSUE] = set()
        for place, member in self.disk.items():
            now = self.succession()
            if place in renew or member.issued_by < now.issuing_generation:
                self.disk[place] = RotationParticipant(
                    now.issuing_generation, now.trusted_generations
                )
                changed[RotationStep.ISSUE].add(place)
                self.tick()
            self.use(place)
        self.advance()
        changed[RotationStep.DROP] = self.write_trust()
        self.advance()
        return changed

    def replaced(self):
        return sum(stage is RotationStage.ISSUING for stage in self.stages.values()) > 1

    def write_trust(self):
        changed = set()
        for place, member in self.disk.items():
            trusted = self.succession().trusted_generations
            if member.trusts != trusted:
                self.disk[place] = replace(member, trusts=trusted)
                changed.add(place)
                self.tick()
        for place in self.disk:
            self.use(place)
        return changed

    def service(self, place):
        has, lies = str(self.memory[place]), str(self.disk[place])
        return ServiceState(
            running=True, enabled=True, started_with={STORES: has}, stores=lies,
            silent=place in self.frozen,
        )  # fmt: skip

    def use(self, place):
        """Load the stores as `ensure_keystores_loaded` does: by a restart if a reload fails."""
        seen = self.service(place)
        due = not seen.has_current_keystores
        if seen.silent and not (due and self.spares):
            raise Stopped(place)
        if due:
            self.frozen.discard(place)
            self.memory[place] = self.disk[place]
            self.tick()

    def advance(self):
        if self.succession().next_stage_change():
            for place in self.disk:
                if not self.service(place).has_current_keystores:
                    raise Stopped(place)
        while change := self.succession().next_stage_change():
            number, stage = change
            self.stages[number] = stage
            self.tick()

    def hand_over(self, name):
        """`strongbox clients renew`."""
        now = self.succession()
        issuer = max(
            n for n, s in self.stages.items() if s in (RotationStage.ISSUING, RotationStage.OFFERED)
        )
        self.identities[name] = RotationParticipant(issuer, now.trusted_generations)
        self.everybody_is_trusted()

    def goes(self, place):
        """The host is down, and runs leave it out."""
        del self.disk[place], self.memory[place]

    def comes(self, place, member):
        self.disk[place] = self.memory[place] = member
        self.everybody_is_trusted()


def new_world(*identities):
    stores = dict.fromkeys(PLACES, FIRST)
    return World({1: RotationStage.ISSUING}, dict(stores), stores, dict.fromkeys(identities, FIRST))


def test_ca_without_clients_is_rotated_in_one_run():
    world = new_world()
    assert world.run(announce=True) == {step: set(PLACES) for step in RotationStep}
    assert world.stages == {1: RotationStage.RETIRED, 2: RotationStage.ISSUING}
    assert set(world.memory.values()) == {RotationParticipant(2, frozenset({2}))}
    assert world.run() == {step: set() for step in RotationStep}


def test_store_that_trusts_only_external_cas_skips_the_trust_steps():
    outside, _, other = PLACES
    stores = {outside: RotationParticipant(1, frozenset(), elsewhere=True), other: FIRST}
    now = CaRotationState({1: RotationStage.ISSUING}, stores, {})
    found = simulate_ca_rotation(now, renew=(), announce=True)
    assert found.steps == {
        RotationStep.TRUST: {other},
        RotationStep.ISSUE: {outside, other},
        RotationStep.DROP: {other},
    }
    # But it is updated for a new external CA.
    assert simulate_ca_rotation(now, (), False, forced_truststores={outside}).steps[
        RotationStep.TRUST
    ] == {outside}


def test_rotation_waits_until_all_clients_are_renewed():
    world = new_world("orders", "admin")
    world.run(announce=True)
    assert world.stages == {1: RotationStage.ISSUING, 2: RotationStage.OFFERED}
    assert world.succession().clients_blocking_rotation() == ["admin", "orders"]
    world.hand_over("orders")
    world.run()
    assert world.succession().clients_blocking_rotation() == ["admin"]
    assert {member.issued_by for member in world.disk.values()} == {1}
    world.hand_over("admin")
    world.run()
    assert world.stages == {1: RotationStage.RETIRED, 2: RotationStage.ISSUING}
    assert world.succession().clients_blocking_rotation() == []


def test_old_ca_is_not_retired_while_a_client_that_trusts_both_has_its_certificate():
    world = new_world("orders")
    world.stages[2] = RotationStage.ANNOUNCED
    world.hand_over("orders")
    assert world.identities["orders"] == RotationParticipant(1, frozenset({1, 2}))
    world.run()
    assert world.stages == {1: RotationStage.ISSUING, 2: RotationStage.ISSUING}
    assert world.succession().clients_blocking_rotation() == ["orders"]
    world.hand_over("orders")
    world.run()
    assert world.stages == {1: RotationStage.RETIRED, 2: RotationStage.ISSUING}


@pytest.mark.parametrize(
    ("stage", "following"),
    [
        (RotationStage.ANNOUNCED, RotationStage.OFFERED),
        (RotationStage.OFFERED, RotationStage.ISSUING),
    ],
)
def test_new_ca_advances_only_when_every_host_trusts_it(stage, following):
    stores = dict.fromkeys(PLACES, RotationParticipant(1, frozenset({1, 2})))
    ready = CaRotationState({1: RotationStage.ISSUING, 2: stage}, stores, {})
    assert ready.next_stage_change() == (2, following)
    assert replace(ready, stores=stores | {PLACES[1]: FIRST}).next_stage_change() is None


def test_host_that_was_down_during_a_rotation_catches_up():
    world = new_world()
    world.goes(PLACES[2])
    world.run(announce=True)
    assert world.stages == {1: RotationStage.RETIRED, 2: RotationStage.ISSUING}
    world.behind = PLACES[2:]
    world.comes(PLACES[2], FIRST)
    assert world.run() == {
        RotationStep.TRUST: {PLACES[2]}, RotationStep.ISSUE: {PLACES[2]}, RotationStep.DROP: set()
    }  # fmt: skip
    world.behind = ()
    world.everybody_is_trusted()
    assert set(world.memory.values()) == {RotationParticipant(2, frozenset({2}))}


def test_host_that_missed_a_ca_rotation_rejects_renewed_clients_until_it_catches_up():
    """Hosts keep certificates of the old CA until all clients are renewed."""
    world = new_world("orders")
    world.goes(PLACES[2])
    world.run(announce=True)
    world.comes(PLACES[2], FIRST)
    with pytest.raises(AssertionError, match=r"kafka3.* refuses orders"):
        world.hand_over("orders")
    world.behind = PLACES[2:]
    world.run()
    world.behind = ()
    world.run()
    assert set(world.memory.values()) == {RotationParticipant(2, frozenset({2}))}


@pytest.mark.parametrize("identities", [(), ("orders",)])
@pytest.mark.parametrize("moment", range(25))
def test_rotation_completes_if_a_host_is_rebuilt_midway(moment, identities):
    """Wherever the run was killed, `deploys/site.py` gives it the stores for the current stage."""
    world = new_world(*identities)
    world.ticks = moment
    with suppress(Killed):
        world.run(announce=True)
    world.ticks = 10**6
    now = world.succession()
    world.goes(PLACES[0])
    world.comes(PLACES[0], RotationParticipant(now.issuing_generation, now.trusted_generations))
    world.run()
    for name in identities:
        world.hand_over(name)
    world.run()
    assert set(world.memory.values()) == {RotationParticipant(2, frozenset({2}))}


def events():
    """Generate runs that are killed at some point, and client renewals in between."""
    return st.lists(
        st.tuples(st.just("run"), st.integers(0, 40))
        | st.tuples(st.just("replace"), st.integers(0, 40))
        | st.tuples(st.sampled_from(["orders", "admin"]), st.just(0)),
        max_size=12,
    )


@examples(100)
@given(events(), st.booleans())
def test_all_peers_trust_each_other_after_any_interruption_and_a_rerun_finishes_the_rotation(
    happened, outside
):
    world = new_world(*(["orders", "admin"] if outside else []))
    for what, moment in happened:
        if what in ("run", "replace"):
            world.ticks = moment
            try:
                world.run(announce=what == "replace", renew=PLACES[:1])
            except Killed:
                continue
        elif what in world.identities:
            world.hand_over(what)
    world.ticks = 10**6
    world.run()
    for name in world.identities:
        world.hand_over(name)
    world.run()
    newest = max(world.stages)
    assert world.succession().clients_blocking_rotation() == []
    assert set(world.memory.values()) == {RotationParticipant(newest, frozenset({newest}))}


def frozen_at_times():
    """Like `events`, with processes that freeze and resume within and between runs."""
    weather = st.dictionaries(st.integers(1, 40), st.sampled_from(PLACES), max_size=4)
    what = st.sampled_from(["run", "replace", "orders", "admin", "freeze or go on"])
    return st.lists(st.tuples(what, st.integers(0, 60), weather, st.booleans()), max_size=12)


@examples(100)
@given(frozen_at_times())
def test_frozen_host_trusts_every_peer_once_it_resumes(happened):
    """That includes old and new clients, unless the run stopped and named the host."""
    world = new_world("orders", "admin")
    for what, moment, weather, spares in happened:
        world.ticks, world.weather, world.spares = moment, weather, spares
        if what in world.identities:
            world.hand_over(what)
        elif what == "freeze or go on":
            world.freeze_or_go_on(PLACES[moment % len(PLACES)])
        else:
            with suppress(Killed, Stopped):
                world.run(announce=what == "replace", renew=PLACES[:1])
    world.ticks, world.weather = 10**6, {}
    for place in sorted(world.frozen):
        world.freeze_or_go_on(place)
    world.run()
    for name in world.identities:
        world.hand_over(name)
    world.run()
    assert world.succession().clients_blocking_rotation() == []


@examples(100)
@given(events(), st.booleans(), st.sets(st.sampled_from(PLACES)))
def test_simulated_rotation_matches_the_real_steps(happened, announce, renew):
    world = new_world("orders", "admin")
    for what, moment in happened:
        world.ticks = moment
        if what in ("run", "replace"):
            try:
                world.run(announce=what == "replace")
            except Killed:
                continue
        else:
            world.hand_over(what)
    world.ticks = 10**6
    announce = (
        announce
        and not world.replaced()
        and max(world.stages) == world.succession().issuing_generation
    )
    expected = simulate_ca_rotation(world.succession(), renew, announce)
    assert world.run(announce, renew) == expected.steps
    assert world.succession().clients_blocking_rotation() == list(expected.waits_for)


@pytest.mark.parametrize(
    "left_out",
    ["trust first", "identities before hosts", "old one until nobody has it", "silent is not down"],
)
def test_rotation_model_detects_a_skipped_step(left_out, monkeypatch):
    """Each rule is needed: without it, some peer is not trusted."""
    real = CaRotationState.next_stage_change

    def hasty(self):
        newest = max(self.stages)
        if left_out == "trust first" and self.stages[newest] is RotationStage.ANNOUNCED:
            return newest, RotationStage.ISSUING
        if left_out == "identities before hosts" and self.stages[newest] is RotationStage.OFFERED:
            return newest, RotationStage.ISSUING
        if left_out.startswith("old one") and self._superseded_generations():
            return self._superseded_generations()[0], RotationStage.RETIRED
        return real(self)

    monkeypatch.setattr(CaRotationState, "next_stage_change", hasty)
    world = new_world("orders")
    if left_out == "trust first":
        monkeypatch.setattr(World, "write_trust", lambda *_, **_more: set())
    if left_out == "silent is not down":
        seen = World.service

        def as_if_down(*where):
            return replace(seen(*where), running=not seen(*where).silent, silent=False)

        monkeypatch.setattr(World, "service", as_if_down)
        world.frozen = {PLACES[0]}
    with pytest.raises(AssertionError, match="refuses"):
        with suppress(Stopped):
            world.run(announce=True)
        world.frozen.clear()
        world.hand_over("orders")
        world.run()


def test_rotation_can_be_limited_to_one_ca():
    for what in ("ca", "leaf"):
        settings = RotateSettings.load({"rotate": what, "rotate_ca": "clients"})
        assert settings.ca == (CaName.CLIENTS,)
        assert "left alone" in settings.recent_certs_skipped_note
    assert RotateSettings.load({}).recent_certs_skipped_note == ""


def test_outdated_truststore_is_written_before_any_certificate_is_issued():
    """A Connect worker's has the cluster's CA, which stays, and an external one, which is new."""
    state = CaRotationState({1: RotationStage.ISSUING}, dict.fromkeys(PLACES, FIRST), {})
    decisions = {
        place: SimpleNamespace(
            issue=False, needs_immediate_reissue=False, is_truststore_outdated=place == PLACES[0]
        )
        for place in PLACES
    }
    (forecast,) = _forecast_each_ca({CaName.CLUSTER: state}, decisions, set()).values()
    assert forecast.steps[RotationStep.TRUST] == {PLACES[0]}
